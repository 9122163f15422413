/** How each library makes the call of a row. A process loads only the library that it measures. */
import { setTimeout } from "node:timers/promises"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { type Caller, withEffect, withPromises } from "./loops.ts"
import { host, optionsOfRedis } from "./Place.ts"
import type { Library, Row } from "./rows.ts"
import { type Shape, shapes } from "./values.ts"

/** One call. `load` stands for the database. */
export interface Call {
  readonly key: string
  readonly tags: Array<string>
  readonly value: unknown
  readonly load: () => unknown
  /** The reads of a request that begins with this call. */
  readonly five: () => ReadonlyArray<Call>
}

export interface Setup {
  readonly row: Row
  /** The port of Redis, or of the row's node. */
  readonly port: number
  /** All tags of the calls. Each is expired once beforehand, as in an application that has run for a while. */
  readonly tags: Array<string>
  readonly calls: ReadonlyArray<Call>
}

const ttl = 600_000
const capacity = 10_000

/** No call reaches the limit, and no count ends during the run. */
const limiting = async () => {
  const { RateLimiter } = await import("./limiters.ts")
  return Effect.map(
    RateLimiter,
    ({ consume }) =>
      ({ key }: Call) =>
        consume({ key, limit: 1_000_000, window: "100000 hours" })
  )
}

/** The client of a row, with its near cache. */
const clientOf = async ({ port, row }: Setup) => {
  const { Client, Invalidations, NearCache, SocketTransport } = await import("effect-ghostdb")
  const Redis = await import("effect-ghostdb/Redis")
  const { url, ...timeouts } = optionsOfRedis(port)
  const client = row.isOnNode
    ? Client.layer({ nodes: [`${host}:${port}`], ...timeouts }).pipe(Layer.provide(SocketTransport.layer), Layer.orDie)
    : Redis.layer({ url, ...timeouts })
  const options = { capacity, ttl: `${ttl} millis`, shareValues: row.sharesValues } as const
  if (row.call === "near") return Layer.provide(NearCache.layer({ ...options, consistent: false }), client)
  if (row.nearCache === undefined) return client
  const invalidations = row.isOnNode ? Invalidations.throughNodes : Redis.invalidations({ url, ...timeouts })
  return Layer.provide(
    NearCache.layer({ ...options, invalidations, consistent: row.nearCache === "consistent" }),
    client
  )
}

const ghostdb = async (setup: Setup): Promise<Caller<Call>> => {
  const { calls, row, tags } = setup
  const { GhostDB, NearCache } = await import("effect-ghostdb")
  const client = await clientOf(setup)
  if (row.call === "limit") {
    const { layer } = await import("effect-ghostdb/RateLimiter")
    return withEffect(Layer.provide(layer(), client), await limiting())
  }
  if (row.call === "get") {
    const getOrFill = Effect.map(
      GhostDB,
      ({ get, put }) =>
        ({ key, load }: Call) =>
          Effect.flatMap(
            get(key),
            (found): Effect.Effect<unknown, unknown> =>
              Option.isSome(found) ? Effect.succeed(found.value) : put(key, String(load()))
          )
    )
    return withEffect(client, getOrFill)
  }
  const { schema }: Shape = shapes[row.shape]
  const store = GhostDB.store("orders", schema, { ttl: `${ttl} millis` })
  if (row.hasTags) {
    const read = ({ key, load, tags }: Call) => store.getOrElse(key, Effect.sync(load), { tags })
    return withEffect(client, Effect.as(store.expireTags(tags), read))
  }
  if (row.call === "write")
    return withEffect(
      client,
      Effect.succeed(({ key, value }: Call) => store.put(key, value))
    )
  if (row.call === "delete")
    return withEffect(
      client,
      Effect.succeed(({ key }: Call) => store.delete(key))
    )
  const read = ({ key, load }: Call) => store.getOrElse(key, Effect.sync(load))
  if (row.nestedBatch !== undefined) {
    const inner = GhostDB.store("inner", schema, { ttl: `${ttl} millis` })
    const values = new Map(calls.map(({ key, value }) => [key, value]))
    for (let at = values.size; at < row.nestedBatch; at++) values.set(`${calls[0]?.key}:${at}`, calls[0]?.value)
    const batch = store.getOrElseMany(values.keys(), (keys) => inner.getOrElseMany(keys, () => Effect.succeed(values)))
    // The batch is so large that the store warns of it.
    return withEffect(client, Effect.as(Effect.provide(batch, Logger.layer([])), read))
  }
  if (!row.readsFive) return withEffect(client, Effect.succeed(read))
  const readFive = ({ five }: Call) => Effect.map(Effect.forEach(five(), read), ([first]) => first)
  return withEffect(
    client,
    Effect.succeed(row.nearCache === "consistent" ? (call: Call) => NearCache.together(readFive(call)) : readFive)
  )
}

/**
 * Gives a library without schemas the checks that a store makes: a loaded value is encoded before it is stored, and
 * what the library answers is decoded.
 */
const withSchema = ({ shape }: Row, read: (call: Call, load: () => unknown) => Promise<unknown>): Caller<Call> => {
  const { schema }: Shape = shapes[shape]
  const [encode, decode] = [Schema.encodeSync(schema), Schema.decodeUnknownSync(schema)]
  return withPromises(async (call) => decode(await read(call, () => encode(call.load()))))
}

const cacheManager = async ({ port, row }: Setup): Promise<Caller<Call>> => {
  const { createCache } = await import("cache-manager")
  const { createKeyv, Keyv } = await import("@keyv/redis")
  const redis = createKeyv(`redis://${host}:${port}`, { namespace: "cache-manager" })
  const cache = createCache({ stores: row.call === "near" ? [new Keyv(), redis] : [redis], ttl })
  return withSchema(row, ({ key }, load) => cache.wrap(key, load))
}

const bentocache = async ({ port, row, tags }: Setup): Promise<Caller<Call>> => {
  const { BentoCache, bentostore } = await import("bentocache")
  const { memoryDriver } = await import("bentocache/drivers/memory")
  const { redisDriver } = await import("bentocache/drivers/redis")
  const first = row.call === "near" ? bentostore().useL1Layer(memoryDriver({ maxItems: capacity })) : bentostore()
  const store = first.useL2Layer(redisDriver({ connection: { host, port, enableAutoPipelining: true } }))
  const cache = new BentoCache({ default: "store", stores: { store }, ttl })
  if (!row.hasTags) return withSchema(row, ({ key }, factory) => cache.getOrSet({ key, factory }))
  await cache.deleteByTag({ tags })
  // It takes an entry of the same millisecond for an invalidated one.
  await setTimeout(5)
  return withSchema(row, ({ key, tags }, factory) => cache.getOrSet({ key, factory, tags }))
}

/** Effect's own store on Redis for a rate limit, and otherwise its `Cache`, which is for one process only. */
const effect = async ({ port, row }: Setup): Promise<Caller<Call>> => {
  if (row.call === "limit") {
    const { onRedis } = await import("./limiters.ts")
    return withEffect(onRedis(host, port), await limiting())
  }
  const Cache = await import("effect/Cache")
  let current: Call
  const lookup = (_: string) => Effect.sync(current.load)
  return withEffect(
    Layer.empty,
    Effect.map(Cache.make({ capacity, timeToLive: ttl, lookup }), (cache) => (call: Call) => {
      current = call
      return Cache.get(cache, call.key)
    })
  )
}

export const libraries: Readonly<Record<Library, (setup: Setup) => Promise<Caller<Call>>>> = {
  "effect-ghostdb": ghostdb,
  "cache-manager": cacheManager,
  bentocache,
  Effect: effect
}
