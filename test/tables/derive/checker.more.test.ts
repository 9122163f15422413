/** A long run of [the checker](../../lab/derived/README.md). */
import { assert } from "@effect/vitest"
import { check } from "../../lab/derived/check.ts"
import { seeds } from "../../support/seeds.ts"
import { suite } from "./support.ts"

suite("random queries on a random schema", (test) => {
  for (const seed of seeds(40)) {
    test(`give no old value for the seed ${seed + 100}`, function* () {
      const { old, refused } = yield* check({ seed: seed + 100, queries: 100, rounds: 10 })
      assert.deepStrictEqual([old, refused], [[], []])
    })
  }
})
