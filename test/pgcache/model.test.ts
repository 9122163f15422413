/** Two programs of the model of `PgCache`. The second has a shared tier and hung loads, and loses notes. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { make } from "../lab/model/pgcache/model.ts"
import { isInstalled } from "../support/postgres.ts"

for (const seed of [1, 6]) {
  it.live.skipIf(!isInstalled)(
    `the model of PgCache finds no old value, no needless load and no worse fate in seed ${seed}`,
    () =>
      Effect.gen(function* () {
        const { generate, run } = yield* make
        const { counts, excusesOfHits, findings } = yield* Effect.promise(() => run(generate(seed)))
        assert.deepStrictEqual(findings.slice(0, 5), [])
        assert.strictEqual(counts["shared hits"]! > 0, seed === 6, "whether a process has used another's load")
        assert.isTrue(excusesOfHits().includes(undefined), "whether a miss in place of some hit would be a finding")
      })
  )
}
