/** Bentocache with its memory tier and its bus. Writes delete the entries that they change, which is cheaper than tags. */
import { BentoCache, bentostore } from "bentocache"
import { memoryDriver } from "bentocache/drivers/memory"
import { redisBusDriver, redisDriver } from "bentocache/drivers/redis"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { host, type Place } from "../../calls/Place.js"
import { type Cache, capacity, ignored, ttlMillis } from "../app/Cache.js"
import { database } from "./none.js"

export const make = (place: Place): Cache => {
  const connection = { host, port: place.redis }
  const store = bentostore()
    .useL1Layer(memoryDriver({ maxItems: capacity, serialize: false }))
    .useL2Layer(redisDriver({ connection: { ...connection, enableAutoPipelining: true } }))
    .useBus(redisBusDriver({ connection }))
  const cache = new BentoCache({ default: "store", stores: { store }, ttl: ttlMillis })
  const closing = Layer.scopedDiscard(Effect.addFinalizer(() => Effect.promise(() => cache.disconnectAll())))
  return {
    layer: Layer.merge(database(place), closing),
    store: (name, schema) => {
      const [decode, encode] = [Schema.decodeUnknownSync(schema), Schema.encodeSync(schema)]
      // The memory tier gives every caller the same JSON, which is decoded once, as with this package's `shareValues`.
      const decoded = new WeakMap<object, ReturnType<typeof decode>>()
      return (key, load) =>
        Effect.promise(async () => {
          const factory = async () => encode(await Effect.runPromise(load)) as object
          const json = await cache.getOrSet({ key: `${name}:${key}`, factory })
          if (!decoded.has(json)) decoded.set(json, decode(json))
          return decoded.get(json)!
        })
    },
    reads: ignored,
    remove: (entries) =>
      Effect.flatMap(entries, (all) =>
        Effect.promise(() => cache.deleteMany({ keys: all.map((entry) => entry.join(":")) }))
      )
  }
}
