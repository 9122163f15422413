/** The limiter answers seeded sequences of calls as Effect's own store does. */
import { strictEqual } from "node:assert/strict"
import { Effect, Layer } from "effect"
import { RateLimiter } from "effect/persistence"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as FastCheck from "fast-check"
import { anotherProcess } from "../support/clusters.ts"
import { algorithms, built, type Call, limiterOn } from "../support/limits.ts"
import * as TestClock from "../support/TestClock.ts"

const steps = FastCheck.record({
  by: FastCheck.nat(2),
  key: FastCheck.constantFrom("a", "a", "a:head0"),
  // Several calls are made at once, so that they share a request.
  tokens: FastCheck.array(FastCheck.constantFrom(1, 1, 1, 2, 5, 6, 0.5, 0), { minLength: 1, maxLength: 3 }),
  onExceeded: FastCheck.constantFrom("fail" as const, "fail" as const, "delay" as const),
  pause: FastCheck.constantFrom(0, 0, 0, 130, 400, 1700, 2900)
})

/** For each of three processes, whether the node counts for it. */
const ways = {
  "the node counts": [true, true, true],
  "clients count": [false, false, false],
  "the node and a client count in turn": [true, true, false]
}

const compare = (algorithm: (typeof algorithms)[number], onServer: ReadonlyArray<boolean>, seed: number) =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const model = yield* built(Layer.provide(RateLimiter.layer, RateLimiter.layerStoreMemory))
    const limiters = yield* Effect.forEach(onServer, (isOnServer) => limiterOn(isOnServer ? db : anotherProcess(db)))
    for (const { by, pause, tokens, ...step } of yield* Effect.promise(() =>
      FastCheck.sample(steps, { seed, numRuns: 120 })
    )) {
      const calls = tokens.map((tokens): Call => ({ ...step, tokens, algorithm, limit: 5, window: "2 seconds" }))
      const answersOf = ({ consume }: RateLimiter.RateLimiter) =>
        Effect.map(
          Effect.forEach(calls, (call) => Effect.result(consume(call)), { concurrency: "unbounded" }),
          (answers) => JSON.stringify({ calls, answers })
        )
      strictEqual(yield* answersOf(limiters[by]!), yield* answersOf(model))
      if (pause > 0) yield* TestClock.adjust(pause)
    }
  }).pipe(Effect.provide(TestCluster.layer({ nodes: 2 })))

export const cases = algorithms.flatMap((algorithm) =>
  Object.entries(ways).map(([way, onServer], seed) => ({
    name: `${algorithm}: processes get the answers of Effect's store in memory when ${way}`,
    check: compare(algorithm, onServer, seed)
  }))
)
