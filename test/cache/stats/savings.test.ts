/** The statistics by which users judge what their stores gain. */
import { expect, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache } from "effect-ghostdb"
import * as TestClock from "../../support/TestClock.ts"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags: ["prices"] })
const stats = Effect.map(GhostDB.storeStats, ([first]) => first!)

it.effect("a hit is no longer credited with an overload that has passed, and the total only grows", () =>
  Effect.gen(function* () {
    const read = (key: string, millis: number) => prices.getOrElse(key, Effect.as(TestClock.adjust(millis), 1))
    yield* Effect.all([read("tea", 3000), read("tea", 0)])
    expect((yield* stats).savedMillis).toBe(3000)

    for (let key = 0; key < 10; key++) yield* read(`${key}`, 2)
    yield* read("tea", 0)
    expect(yield* stats).toMatchObject({ savedMillis: 3002, loadMillis: 3020 })
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("each hit is credited with the mean time of one key, whatever the sizes of the batches", () =>
  Effect.gen(function* () {
    const read = (keys: ReadonlyArray<string>, millis: number) =>
      prices.getOrElseMany(keys, () => Effect.as(TestClock.adjust(millis), new Map(keys.map((key) => [key, 1]))))
    yield* Effect.all([read(["tea", "coffee", "milk"], 30), read(["juice"], 50), read(["tea", "juice"], 0)])
    expect(yield* stats).toMatchObject({ loads: 4, loadMillis: 80, hits: 2, savedMillis: 40 })
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("a hit is not credited with the time of a load that has failed", () =>
  Effect.gen(function* () {
    const read = prices.getOrElse("tea", Effect.as(TestClock.adjust(10), 1))
    const failing = prices.getOrElse("coffee", Effect.andThen(TestClock.adjust(2000), Effect.fail("timed out")))
    yield* Effect.all([read, Effect.flip(failing), read])
    expect(yield* stats).toMatchObject({ savedMillis: 10, loadMillis: 2010 })
  }).pipe(Effect.provide(GhostDBTest))
)

const clients: Record<string, Layer.Layer<GhostDB>> = {
  "a client": GhostDBTest,
  "a near cache": Layer.provide(NearCache.layer({ capacity: 100, consistent: true, shareValues: true }), GhostDBTest)
}

it.effect.each(Object.entries(clients))("%s counts the invalidations that changed no value", ([, client]) =>
  Effect.gen(function* () {
    const counts = yield* Effect.forEach([1, 2, 2, 3, 3], (price) =>
      Effect.gen(function* () {
        const read = prices.getOrElse("tea", Effect.succeed(price))
        yield* Effect.all([prices.expireTags("prices"), read, read])
        return (yield* stats).unchangedAfterInvalidation
      })
    )
    expect(counts).toEqual([undefined, undefined, 1, 1, 2])
    expect(yield* stats).toMatchObject({ reloads: 0, unchanged: 0 })
  }).pipe(Effect.provide(client))
)
