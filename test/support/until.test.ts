/** The waits that the tests share. They run on the test clock here, which nobody moves. */
import { afterEach, expect, it, vi } from "@effect/vitest"
import { Effect } from "effect"
import { defectOf } from "./exits.ts"
import { poll, until } from "./until.ts"

afterEach(() => void vi.restoreAllMocks())

it.effect("a wait ends when its condition holds", () =>
  Effect.gen(function* () {
    let attempts = 0
    const next = Effect.sync(() => ++attempts)
    yield* until(() => ++attempts === 3)
    yield* until(Effect.map(next, (count) => count === 5))
    expect(yield* poll(next, (count) => count > 6)).toBe(7)
  })
)

const isServing = Effect.succeed(false)

const inVain: ReadonlyArray<readonly [says: string, wait: Effect.Effect<unknown>]> = [
  ["seconds: the node serves", until("the node serves", () => false)],
  ["until(isServing)", until(isServing)],
  ["rows > 3; the last result was 2", poll(Effect.succeed(2), (rows) => rows > 3)]
]

for (const [says, wait] of inVain) {
  it.effect(`a wait that is in vain says "${says}"`, () =>
    Effect.gen(function* () {
      let now = performance.now()
      vi.spyOn(performance, "now").mockImplementation(() => (now += 100_000))
      expect(defectOf(yield* Effect.exit(wait))).toContain(says)
    })
  )
}
