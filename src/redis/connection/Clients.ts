/** The clients of `ioredis` that the options describe. */
import type { ConnectionOptions } from "node:tls"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import { type RedisOptions as ClientOptions, Cluster, type ClusterOptions, Redis } from "ioredis"
import type { Settings } from "../../model/GhostDBConfig.js"
import * as Pem from "../../model/Pem.js"
import { type RedisOptions, type Renewed, type Text, urlsOf } from "../RedisOptions.js"
import * as ServerUrl from "../ServerUrl.js"
import type { Connect, Refused } from "./Connection.js"
import { isDemoted } from "./Faults.js"
import * as Login from "./Login.js"
import { isCluster } from "./Sender.js"
import * as Sentinels from "./Sentinels.js"

/** `ioredis` 6 speaks RESP3 by default, whose replies have other types. Version 5 ignores these options. */
const replies = { protocol: 2, replyMapping: "legacy" } as const

/**
 * These options keep `ioredis` from queueing or resending a command, which could then arrive after its deadline.
 * Without a connection a command fails at once, and `commands/Retries.ts` decides on a retry.
 */
const common = (refused: Refused) =>
  ({
    ...replies,
    // `Silence.ts` takes the place of these timeouts, which would also run while this process is blocked.
    connectTimeout: 0,
    socketTimeout: undefined,
    commandTimeout: undefined,
    // A copied client may be one that reads from replicas, or that watches the server instead of sending commands.
    role: "master",
    monitor: false,
    enableOfflineQueue: false,
    lazyConnect: true,
    autoResendUnfulfilledCommands: false,
    // An automatic pipeline would send ASKING after its command, with a promise that nobody can handle.
    enableAutoPipelining: false,
    maxRetriesPerRequest: 0,
    retryStrategy: (times) => Math.min(20 * 2 ** times, 1000),
    // A copied client may give up, or wait for long.
    sentinelRetryStrategy: (times) => Math.min(10 * times, 1000),
    maxLoadingRetryTime: 1000,
    stringNumbers: false,
    reconnectOnError: (error) => {
      refused(error)
      return isDemoted(error)
    }
  }) satisfies ClientOptions

/** These options do the same for a Cluster, which has its own queue and retries. */
const ofCluster = ({ deadline }: Settings): ClusterOptions => ({
  lazyConnect: true,
  enableOfflineQueue: false,
  // The ready check needs the offline queue.
  enableReadyCheck: false,
  // A replica may lack what was written a moment ago.
  scaleReads: "master",
  // The cache subscribes to no channel, and these subscribers would be connections without a guard.
  shardedSubscribers: false,
  // A copied client may give up, and would then stay without a connection.
  clusterRetryStrategy: (times) => Math.min(100 + 2 * times, 1000),
  retryDelayOnFailover: 0,
  retryDelayOnClusterDown: 0,
  slotsRefreshInterval: 5000,
  // `ioredis` closes all connections when this timeout passes, so it must not be short.
  slotsRefreshTimeout: deadline
})

const tlsOf = ({ tls: { ca, cert, key, rejectUnauthorized, servername } }: Settings): ConnectionOptions => ({
  ...(ca === undefined ? {} : { ca: typeof ca === "string" ? ca : [...ca] }),
  ...(cert === undefined ? {} : { cert }),
  ...(key === undefined ? {} : { key: Redacted.value(key) }),
  ...(servername === undefined ? {} : { servername }),
  ...(rejectUnauthorized === undefined ? {} : { rejectUnauthorized })
})

/** With an empty `ca`, Node.js would trust the system's authorities instead. */
const certificateProblem = ({ tls: { ca = [], cert, key } }: Settings): string | undefined => {
  const problems = (option: string, texts: string | ReadonlyArray<string>, kind: Pem.Kind) =>
    [texts]
      .flat()
      .flatMap((text) => Pem.incompleteness(text, kind) ?? [])
      .map((problem) => `tls.${option} ${problem}`)
  return [
    ...problems("ca", ca, "certificate"),
    ...problems("cert", cert ?? [], "certificate"),
    ...problems("key", key === undefined ? [] : Redacted.value(key), "private key")
  ][0]
}

/** Runs an Effect of the options. */
export type Run = <A>(effect: Effect.Effect<A, unknown>) => Promise<A>

const isRenewed = (given: Text | Renewed | undefined): given is Renewed =>
  Effect.isEffect(given) || Predicate.isFunction(given)

const textOf = (text: Text | undefined) => (Redacted.isRedacted(text) ? Redacted.value(text) : text)

/** Gives the current user name or password. */
const current = (given: Text | Renewed | undefined, run: Run): Promise<string | undefined> =>
  run(
    isRenewed(given)
      ? Effect.map(
          Effect.isEffect(given) ? given : Effect.tryPromise({ try: async () => given(), catch: (error) => error }),
          textOf
        )
      : Effect.succeed(textOf(given))
  )

/** Copies the program's client. The copy reads that client's current credentials before each connection. */
const like = (client: Redis | Cluster, settings: Settings, refused: Refused): Redis | Cluster => {
  const own = common(refused)
  const copy = isCluster(client)
    ? client.duplicate([], { ...ofCluster(settings), redisOptions: { ...client.options.redisOptions, ...own } })
    : client.duplicate(own)
  Login.connect(copy, settings, async () => {
    const { password, username } = (isCluster(client) ? client.options.redisOptions : client.options) ?? {}
    return { username, password }
  })
  return copy
}

/**
 * A function that connects, or what is wrong with the options in one line, which shows no URL: it may hold a password.
 */
export const resolve = (options: RedisOptions, settings: Settings): Either.Either<(run: Run) => Connect, string> => {
  const { client, cluster = false, sentinel, url } = options
  if (client !== undefined) {
    if (url !== undefined) return Either.left("client and url exclude each other")
    return Either.right(
      () =>
        (refused = () => {}) =>
          like(client, settings, refused)
    )
  }
  return Either.flatMap(Either.all(urlsOf(options)), (urls): Either.Either<(run: Run) => Connect, string> => {
    const [first] = urls
    if (first === undefined) return Either.left(ServerUrl.expected)
    if (cluster && sentinel !== undefined) return Either.left("cluster and sentinel exclude each other")
    if (cluster && urls.some(({ db }) => db !== 0)) return Either.left("a Cluster has no other database than 0")
    if (urls.length > 1 && !cluster && sentinel === undefined) {
      return Either.left("several URLs need cluster: true, or sentinel with the name of the servers")
    }
    const { db, host, isEncrypted, port } = first
    const problem = isEncrypted || options.sentinelTls === true ? certificateProblem(settings) : undefined
    if (problem !== undefined) return Either.left(problem)
    const { password = first.password, username = first.username } = options
    const addresses = urls.map(({ host, port }) => ({ host, port }))
    // A certificate names the host, so the Cluster must connect by name and not by the resolved address.
    const named: ClusterOptions = isEncrypted ? { dnsLookup: (name, found) => found(null, name) } : {}
    return Either.right((run) => (refused = () => {}) => {
      const all = {
        ...common(refused),
        // `CLIENT SETINFO` would swallow the error of a server that has too many clients.
        disableClientInfo: true,
        ...(isEncrypted ? { tls: tlsOf(settings) } : {})
      }
      const made = cluster
        ? new Cluster(addresses, { ...ofCluster(settings), ...named, redisOptions: all })
        : new Redis({
            ...all,
            db,
            ...(sentinel === undefined
              ? { host, port }
              : { sentinels: addresses, name: sentinel, enableTLSForSentinelMode: isEncrypted })
          })
      if (sentinel !== undefined && !isCluster(made)) Sentinels.follow(made, first, options, tlsOf(settings))
      Login.connect(made, settings, async () => ({
        username: await current(username, run),
        password: await current(password, run)
      }))
      return made
    })
  })
}
