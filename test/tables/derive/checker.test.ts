/** A short run of [the checker](../../lab/derived/README.md). */
import { assert, it } from "@effect/vitest"
import { check } from "../../lab/derived/check.ts"
import { slips, sourceOf, withSlip } from "../../lab/mutants/slips.ts"
import { suite } from "./support.ts"

it.each(Object.entries(slips))("the slip that %s has one place in the source", (_, [file, from]) =>
  assert.lengthOf(sourceOf(file).split(from), 2)
)

suite("random queries on a random schema", (test) => {
  for (const seed of [1, 2]) {
    test(`give no old value for the seed ${seed}`, function* () {
      const { compared, narrowed, old, refused, updated } = yield* check({ seed, queries: 30, rounds: 4 })
      assert.deepStrictEqual([old, refused], [[], []])
      assert.isAbove(narrowed, 0)
      assert.isAbove(compared, 0)
      assert.isAbove(updated, 0)
    })
  }

  test("give one if a rule is taken out", function* () {
    const make = yield* withSlip(slips["the result gives values for any join"])
    assert.isNotEmpty((yield* check({ seed: 1, queries: 200, rounds: 0, make })).old)
  })
})
