/** `ghostdb serve --store`: a node that answers from Redis or Valkey. */
import { rootCertificates } from "node:tls"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Gateway from "../../../Gateway.js"
import type { GhostDBService } from "../../../model/GhostDBService.js"
import type { RedisOptions } from "../../../redis/Redis.js"
import { problemIn } from "../../../server/production/Certificates.js"
import { UsageError } from "../../exit.js"
import { readText } from "../../readText.js"
import { credentialsOf, type ServeOptions, secretOf } from "./settings.js"
import { renewing } from "./signals.js"

/** What only a node with entries of its own has. */
const ofEntries = ["nodes", "data", "snapshotInterval", "memory", "entries", "connections"] as const

const needsPackage = new UsageError({
  message: "--store needs the package ioredis beside this one: npm install ioredis"
})

/** The options of the service. One authority may have signed the certificates of clients and that of the store. */
const redisOptions = (options: ServeOptions, url: string) =>
  Effect.gen(function* () {
    const urls = (yield* secretOf("--store", url)).split(/[\s,]+(?=rediss?:)/)
    const isEncrypted = urls.some((url) => url.startsWith("rediss:"))
    const ca =
      isEncrypted || Option.isNone(options.cert)
        ? yield* Effect.transposeMapOption(options.ca, (file) => readText("--ca", file))
        : Option.none()
    const message = Option.isSome(ca) ? problemIn("--ca", ca.value, "certificate") : undefined
    if (message !== undefined) return yield* new UsageError({ message })
    return {
      url: urls.map((url) => Redacted.make(url)),
      ...(Option.isSome(options.prefix) ? { prefix: options.prefix.value } : {}),
      ...(Option.isSome(options.sentinel) ? { sentinel: options.sentinel.value } : {}),
      ...(Option.isSome(ca) ? { tls: { ca: [ca.value, ...rootCertificates] } } : {})
    } satisfies RedisOptions
  })

/** Returns the node's address. */
export const gateway = (options: ServeOptions, url: string, reload: Effect.Effect<void>) =>
  Effect.gen(function* () {
    const { dialect, healthOfStore, host, port } = options
    if (dialect !== "v2" || ofEntries.some((name) => Option.isSome<unknown>(options[name]))) {
      return yield* new UsageError({
        message:
          "--store is one node that speaks v2 and holds no entries: besides it, there are --host, --port, --token and --cert"
      })
    }
    const store = yield* redisOptions(options, url)
    const Redis = yield* Effect.tryPromise({ try: () => import("../../../redis/Redis.js"), catch: () => needsPackage })
    const problem = Redis.problemOf({ ...store, cluster: store.url.length > 1 && store.sentinel === undefined })
    if (problem !== undefined) return yield* new UsageError({ message: `--store: ${problem}` })
    // With a certificate of this node, the authority is that of its clients.
    const own = Option.isNone(options.cert) ? { ...options, ca: Option.none() } : options
    const { tls, tokens } = yield* credentialsOf(own)
    let db: GhostDBService | undefined
    const found = yield* Deferred.make<GhostDBService>()
    const isCluster =
      store.sentinel !== undefined
        ? Effect.succeed(false)
        : store.url.length > 1
          ? Effect.succeed(true)
          : Redis.belongsToCluster(store)
    yield* isCluster.pipe(
      Effect.raceFirst(Effect.zipRight(Effect.delay(notThere, "1 second"), Effect.never)),
      Effect.flatMap((cluster) => Redis.make({ ...store, cluster })),
      Effect.flatMap((made) => {
        db = made
        return Deferred.succeed(found, made)
      }),
      Effect.forkScoped
    )
    const awaited = Effect.timeout(Deferred.await(found), "1 second")
    const service = Effect.suspend(() => (db === undefined ? awaited : Effect.succeed(db)))
    const node = yield* Gateway.serve(service, {
      host,
      port,
      tls,
      healthOfStore,
      ...(tokens.length === 0 ? {} : { token: tokens })
    })
    yield* renewing([node], own, { tls, tokens }, reload)
    return [node.address]
  })

const notThere = Effect.logWarning("the store does not answer yet")
