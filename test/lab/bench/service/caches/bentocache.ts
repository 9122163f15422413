/** Bentocache with its memory tier and its bus. Writes delete the entries that they change, which is cheaper than tags. */
import { BentoCache, bentostore } from "bentocache"
import { memoryDriver } from "bentocache/drivers/memory"
import { redisBusDriver, redisDriver } from "bentocache/drivers/redis"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { host, type Place } from "../../calls/Place.ts"
import { type Cache, capacity, ignored, ttlMillis } from "../app/Cache.ts"
import { database } from "./none.ts"

export const make = (place: Place): Cache => {
  const connection = { host, port: place.redis }
  // Its memory tier keeps text. With `serialize: false`, version 1.6 throws on an entry that has come from Redis.
  const store = bentostore()
    .useL1Layer(memoryDriver({ maxItems: capacity }))
    .useL2Layer(redisDriver({ connection: { ...connection, enableAutoPipelining: true } }))
    .useBus(redisBusDriver({ connection }))
  const cache = new BentoCache({ default: "store", stores: { store }, ttl: ttlMillis })
  const closing = Layer.effectDiscard(Effect.addFinalizer(() => Effect.promise(() => cache.disconnectAll())))
  return {
    layer: Layer.merge(database(place), closing),
    store: (name, schema) => {
      const [decode, encode] = [Schema.decodeUnknownSync(schema), Schema.encodeSync(schema)]
      return (key, load) =>
        Effect.promise(async () => {
          const factory = async () => encode(await Effect.runPromise(load))
          return decode(await cache.getOrSet({ key: `${name}:${key}`, factory }))
        })
    },
    reads: ignored,
    remove: (entries) =>
      Effect.flatMap(entries, (all) =>
        Effect.promise(() => cache.deleteMany({ keys: all.map((entry) => entry.join(":")) }))
      )
  }
}
