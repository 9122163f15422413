/**
 * Cache-aside on ioredis: a `GET`, a `SET` after a miss, and one `DEL` of the entries that a write has changed. Nothing
 * guards against a write during a load.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { Redis } from "ioredis"
import { host, type Place } from "../../calls/Place.ts"
import { type Cache, ignored, ttlMillis } from "../app/Cache.ts"
import { database } from "./none.ts"

export const make = (place: Place): Cache => {
  const redis = new Redis({ host, port: place.redis, enableAutoPipelining: true })
  const closing = Layer.effectDiscard(Effect.addFinalizer(() => Effect.promise(() => redis.quit())))
  return {
    layer: Layer.merge(database(place), closing),
    store: (name, schema) => {
      const [decode, encode] = [Schema.decodeUnknownSync(schema), Schema.encodeSync(schema)]
      return (key, load) =>
        Effect.flatMap(
          Effect.promise(() => redis.get(`${name}:${key}`)),
          (text) =>
            text !== null
              ? Effect.succeed(decode(JSON.parse(text)))
              : Effect.map(load, (rows) => {
                  // The request need not wait for this, since later commands follow it on the same connection.
                  void redis.set(`${name}:${key}`, JSON.stringify(encode(rows)), "PX", ttlMillis)
                  return rows
                })
        )
    },
    reads: ignored,
    remove: (entries) =>
      Effect.flatMap(entries, (all) => Effect.promise(() => redis.del(all.map((entry) => entry.join(":")))))
  }
}
