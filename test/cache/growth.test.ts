/** A call's cost does not grow with the number of other loads in flight. Each test compares CPU times of one run. */
import { expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { settle } from "../support/cache.ts"

const numbers = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 600 })
const keysOf = (length: number) => Array.from({ length }, (_, at) => `${at}`)
const nothing = () => Effect.succeed([])

const cpuTimeOf = <E, R>(work: Effect.Effect<unknown, E, R>) =>
  Effect.suspend(() => {
    const before = process.cpuUsage()
    return Effect.map(work, () => process.cpuUsage(before).user)
  })

it.effect(
  "a caller who joins many loads adds little to their cost, if they end one after the other",
  () =>
    Effect.gen(function* () {
      const keys = keysOf(6000)
      const ending = Effect.fnUntraced(function* (joins: boolean) {
        const gates = yield* Effect.forEach(keys, () => Latch.make(false))
        let begun = 0
        const load = (at: number) => Effect.suspend(() => gates[at]!.whenOpen(Effect.succeed(begun++)))
        const loads = yield* Effect.forEach(keys, (key, at) =>
          Effect.forkChild(numbers.getOrElse(key, load(at), { ttl: 0 }))
        )
        while (begun < keys.length) yield* settle
        const many = yield* Effect.forkChild(numbers.getOrElseMany(joins ? keys : [], nothing))
        yield* settle
        const inTurn = Effect.forEach(loads, (fiber, at) => Effect.andThen(gates[at]!.open, Fiber.join(fiber)))
        const time = yield* cpuTimeOf(inTurn)
        expect((yield* Fiber.join(many)).size).toBe(joins ? keys.length : 0)
        return time
      })
      const [alone, joined] = [yield* ending(false), yield* ending(true)]
      // A caller who looks through all loads after each makes it about ten times as much.
      expect(joined / alone).toBeLessThan(5)
    }).pipe(Effect.provide(GhostDBTest)),
  600_000
)

it.effect("lookups inside the loader of a large batch cost what they do inside a small one", () =>
  Effect.gen(function* () {
    yield* numbers.put("hot", 1)
    const lookups = Effect.forEach(keysOf(40_000), () => numbers.getOrElse("hot", Effect.succeed(1)), { discard: true })
    const inside = Effect.fnUntraced(function* (size: number) {
      let time = 0
      const measured = Effect.map(cpuTimeOf(lookups), (took) => {
        time = took
        return []
      })
      yield* numbers.getOrElseMany(keysOf(size), () => measured)
      return time
    })
    const [small, large] = [yield* inside(1), yield* inside(40_000)]
    // A lookup that passes all earlier ones of its key makes it about eight times as much.
    expect(large / small).toBeLessThan(4)
  }).pipe(Effect.provide(GhostDBTest))
)
