/** Makes tests of the model. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { faults } from "./faults.js"
import { make } from "./model.js"

export type Fault = keyof typeof faults

const runner = Effect.map(make, (model) => (seed: number) => Effect.promise(() => model.run(model.generate(seed))))

export const findsNothing = (seeds: ReadonlyArray<number>): void => {
  it.scopedLive(`finds no old value and no needless load with the seeds ${seeds.join(", ")}`, () =>
    Effect.gen(function* () {
      const verdicts = yield* Effect.forEach(seeds, yield* runner)
      assert.deepStrictEqual(verdicts.flatMap(({ findings }) => findings).slice(0, 5), [])
      assert.isTrue(
        verdicts.some(({ counts }) => counts["shared hits"]! > 0),
        "a process has used another's load"
      )
      assert.include(
        verdicts.flatMap(({ excusesOfHits }) => excusesOfHits()),
        undefined,
        "a hit was required"
      )
    })
  )
}

/** A run does not replay, so a fault gets many. Their seeds are even, and so have a shared tier. */
const seeds = Array.from({ length: 20 }, (_, at) => 2 * at + 2)

export const findsFaults = (names: ReadonlyArray<Fault>): void => {
  for (const name of names) {
    const { planted, rule } = faults[name]
    it.scopedLive(`finds ${rule} if ${name}`, () =>
      Effect.gen(function* () {
        const run = yield* Effect.zipRight(planted, runner)
        for (const seed of seeds) if ((yield* run(seed)).findings.some((found) => found.rule === rule)) return
        assert.fail("no run has shown the fault")
      })
    )
  }
}
