/** Two programs of the model of `PgCache`. The second has a shared tier and hung loads, skips misses, and loses notes. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { make } from "../lab/model/pgcache/model.ts"
import { isInstalled } from "../support/postgres.ts"

/** A run does not replay, and may show too little. The next one is then judged too. */
const mostRuns = 20

for (const seed of [1, 6]) {
  it.live.skipIf(!isInstalled)(
    `the model of PgCache finds no old value, no needless load and no worse fate in seed ${seed}`,
    () =>
      Effect.gen(function* () {
        const { generate, run } = yield* make
        for (let runs = 0; runs < mostRuns; runs++) {
          const { counts, excusesOfHits, findings } = yield* Effect.promise(() => run(generate(seed)))
          assert.deepStrictEqual(findings.slice(0, 5), [])
          if (counts["shared hits"]! > 0 === (seed === 6) && excusesOfHits().includes(undefined)) return
        }
        assert.fail(
          "no run had a hit in whose place a miss would be a finding, and shared hits just if it has a shared tier"
        )
      })
  )
}
