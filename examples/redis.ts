/**
 * The same cache on Redis or Valkey: only the Layer is another. Near caches learn at once of what others write. Start a
 * server (`redis-server`), or name yours in `REDIS_URL`; without one, the program goes on without its cache.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Config, Console, Effect, Layer, Schema } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags: ["prices"] })

const url = Config.string("REDIS_URL").pipe(Config.withDefault("redis://localhost:6379"))

const Cache = Layer.unwrapScoped(
  Effect.gen(function* () {
    const servers = { url: yield* url, prefix: "shop:", failOpen: true }
    const invalidations = yield* Redis.invalidations(servers)
    const near = NearCache.layer({ capacity: 10_000, ttl: "1 hour", invalidations })
    return Layer.provide(near, Redis.layer(servers))
  })
)

const program = Effect.gen(function* () {
  const price = prices.getOrElse("tea", Effect.as(Console.log("looked up"), 4))
  yield* Console.log(`tea costs ${yield* price}`)
  yield* Console.log(`tea costs ${yield* price}, from this process`)
  yield* GhostDB.expireTags(["prices"])
  yield* Console.log(`tea costs ${yield* price}, looked up again`)
})

program.pipe(Effect.provide(Cache), NodeRuntime.runMain)
