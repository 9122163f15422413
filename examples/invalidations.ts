/**
 * Near caches that are not consistent tell each other what they have written, over a channel of your own. Here it is an
 * Effect `PubSub`. A message broker is wrapped in the same way, with messages as JSON.
 */
import { Console, Effect, Layer, PubSub, Schedule, Schema, Stream } from "effect"
import { GhostDB, GhostDBTest, type Invalidation, type Invalidations, NearCache } from "effect-ghostdb"

/** Turns a channel of texts, as brokers have them, into one of invalidations. */
const overTexts = (channel: PubSub.PubSub<string>): Invalidations.Invalidations => ({
  publish: (invalidation) => Effect.asVoid(PubSub.publish(channel, JSON.stringify(invalidation))),
  // This package only publishes valid invalidations. If others write to the channel, check the messages with a schema.
  stream: Stream.map(Stream.fromPubSub(channel), (text): Invalidation => JSON.parse(text))
})

/** This stands for your database. */
const row = { price: 4 }

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })

const readPrice = prices.getOrElse(
  "tea",
  Effect.sync(() => row.price)
)

const setPrice = (price: number) => Effect.sync(() => (row.price = price)).pipe(prices.invalidating("tea"))

const program = Effect.gen(function* () {
  const invalidations = overTexts(yield* PubSub.unbounded<string>())
  // These two stand for processes: each has its own near cache in front of the shared nodes.
  const shop = yield* Layer.build(
    NearCache.layer({ capacity: 1000, maxBytes: 1_000_000, ttl: "5 minutes", invalidations, consistent: false })
  )
  const warehouse = yield* Layer.build(
    NearCache.layer({ capacity: 1000, maxBytes: 1_000_000, ttl: "5 minutes", invalidations, consistent: false })
  )

  yield* Effect.gen(function* () {
    for (let i = 0; i < 1000; i++) yield* readPrice
    const { hits } = yield* (yield* NearCache).stats
    yield* Console.log(`the shop has read the price ${row.price} a thousand times, ${hits} times from its own memory`)
  }).pipe(Effect.provide(shop))

  yield* setPrice(5).pipe(Effect.provide(warehouse))
  yield* Console.log("the warehouse has changed it")

  // Until the message arrives, the shop's near cache still answers with the old price.
  const changed = Effect.repeat(readPrice, { until: (price) => price !== 4, schedule: Schedule.spaced("1 milli") })
  yield* Effect.gen(function* () {
    yield* changed
    yield* Console.log(`the shop has been told, and reads ${yield* readPrice}`)
  }).pipe(Effect.provide(shop))
})

await Effect.runPromise(program.pipe(Effect.scoped, Effect.provide(GhostDBTest)))
