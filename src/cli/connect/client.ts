/** Makes the client for the commands that work on both GhostDB nodes and Redis. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import { isRedisUrl } from "../../core/model/NodeAddress.ts"
import { GhostDB } from "../../GhostDB.ts"
import { defaultPrefix, warnings } from "../../redis/RedisOptions.ts"
import { prefixVariable } from "../line/values.ts"
import { UsageError } from "../terminal/exit.ts"
import { withCliOptionNames } from "../terminal/faults.ts"
import { printNote, toJson } from "../terminal/output.ts"
import { type ConnectionOptions, readCertificates, withKeyedClient, withKeylessClient } from "./nodeClient.ts"
import * as Redis from "./redisClient.ts"
import type { WarningRole } from "./ringNotes.ts"

export interface CacheOptions extends ConnectionOptions, Redis.StoreOptions {}

/** The option's text that names the Redis servers, or undefined if the cache is on nodes. */
export const redisUrlsOf = ({ nodes, store }: CacheOptions): string | undefined =>
  Option.getOrElse(store, () => (isRedisUrl(nodes) ? nodes : undefined))

const namesOf = (options: Readonly<Record<string, boolean>>): ReadonlyArray<string> =>
  Object.entries(options).flatMap(([name, isGiven]) => (isGiven ? `--${name}` : []))

/** Fails if an option for Redis is given for nodes, since its user may believe that the command reaches Redis. */
export const refuseRedisOptions = ({ prefix, sentinel }: CacheOptions): Effect.Effect<void, UsageError> => {
  const [name] = namesOf({ prefix: Option.isSome(prefix), sentinel: Option.isSome(sentinel) })
  return name === undefined ? Effect.void : new UsageError({ message: `${name} is for Redis, and needs --store URL` })
}

const tlsOf = Effect.fnUntraced(function* (options: CacheOptions, urls: ReadonlyArray<string>) {
  if (!Redis.isEncrypted(urls)) {
    // TLS options are refused without a `rediss:` URL, except `--ca`: it may come from the environment, where it is
    // meant for nodes.
    const [name] = namesOf({ tls: options.tls, insecure: options.insecure, cert: Option.isSome(options.cert) })
    if (name === undefined) return {}
    return yield* new UsageError({ message: `${name} does not encrypt on Redis: begin the URL with rediss://` })
  }
  const { ca, cert, key } = yield* readCertificates(options)
  return {
    ...(yield* Redis.trusting(ca)),
    ...(Option.isSome(cert) && Option.isSome(key) ? { cert: cert.value, key: Redacted.make(key.value) } : {}),
    ...(options.insecure ? { rejectUnauthorized: false } : {})
  }
})

export const withRedis = Effect.fnUntraced(function* <A, E, R>(
  options: CacheOptions,
  store: string,
  self: Effect.Effect<A, E, R | GhostDB>
) {
  const { header, port, replicas, timeout } = options
  const urls = yield* Redis.urlsIn(store)
  const prepared = yield* Redis.prepare(options, urls, yield* tlsOf(options, urls))
  const unused = namesOf({
    port: Option.isSome(port),
    replicas: Option.isSome(replicas),
    header: Option.isSome(header)
  })
  for (const note of [...unused.map((name) => `${name} has no effect on Redis`), ...warnings(prepared.options)]) {
    yield* printNote(`ghostdb: ${withCliOptionNames(note)}`)
  }
  return yield* Effect.provideService(self, GhostDB, yield* Redis.connect(prepared, timeout))
}, Effect.scoped)

/**
 * Runs an effect with a client of Redis or of nodes, as the options say. `keyless` is for commands that name no key.
 * They may be given only some of the nodes, so their hash ring is not compared with that of running programs. For other
 * commands, `role` gets the differences that this comparison finds.
 */
export const withClient = Effect.fnUntraced(function* <A, E, R>(
  options: CacheOptions,
  self: Effect.Effect<A, E, R | GhostDB>,
  { keyless = false, role }: { readonly keyless?: boolean; readonly role?: WarningRole } = {}
) {
  const store = redisUrlsOf(options)
  if (store !== undefined) return yield* withRedis(options, store, self)
  yield* refuseRedisOptions(options)
  return yield* keyless ? withKeylessClient(options, self) : withKeyedClient(options, self, { role })
})

/**
 * Words that name the prefix, to append to a message that nothing was found on Redis, where a wrong prefix is the usual
 * cause. They are empty on nodes.
 */
export const underPrefix = (options: CacheOptions): Effect.Effect<string> =>
  redisUrlsOf(options) === undefined
    ? Effect.succeed("")
    : Effect.map(
        Redis.prefixOf(options),
        Option.match({
          onNone: () => ` under the prefix ${toJson(defaultPrefix)} (--prefix or $${prefixVariable} gives another)`,
          onSome: (prefix) => ` under the prefix ${toJson(prefix)}`
        })
      )
