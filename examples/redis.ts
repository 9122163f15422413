/**
 * A cached function on Redis or Valkey, behind a near cache that Redis tells of other processes' writes. Name your
 * server in `REDIS_URL`: `REDIS_URL=redis://localhost:6379 node redis.ts`. Its keys begin with `shop:`.
 */
import { Config, Console, Effect, Layer, Schema } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"

/** This stands for your database. */
const rows = new Map([["tea", 4]])
const findPrice = (product: string) => Effect.as(Console.log("  asks the database"), rows.get(product) ?? 0)

const priceOf = GhostDB.memoize("price", findPrice, {
  args: Schema.Tuple([Schema.String]),
  schema: Schema.Number,
  ttl: "1 hour"
})

const setPrice = (product: string, price: number) =>
  Effect.sync(() => rows.set(product, price)).pipe(priceOf.invalidating(product))

const program = Effect.gen(function* () {
  yield* setPrice("tea", 4)
  yield* Console.log(`tea costs ${yield* priceOf("tea")}`)
  yield* Console.log(`tea costs ${yield* priceOf("tea")}, from the cache`)
  yield* setPrice("tea", 5)
  yield* Console.log(`tea costs ${yield* priceOf("tea")} after the write`)
})

// Only this layer knows of Redis.
const Cache = Layer.provide(
  NearCache.layer({ capacity: 100_000, maxBytes: 16_000_000 }),
  Redis.layerConfig({ url: Config.Redacted("REDIS_URL"), prefix: Config.succeed("shop:") })
)

await Effect.runPromise(Effect.provide(program, Cache))
