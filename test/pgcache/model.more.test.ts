/** The judges of the model of `PgCache` notice each planted fault. */
import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import { faults } from "../lab/model/pgcache/faults.ts"
import { make } from "../lab/model/pgcache/model.ts"
import { isInstalled } from "../support/postgres.ts"

/** A run does not replay, so a fault gets many. Those with an even seed have a shared tier. */
const seeds = Array.from({ length: 40 }, (_, at) => at + 1)

describe.skipIf(!isInstalled)("the model of PgCache", { timeout: 1_800_000 }, () => {
  for (const [name, { planted, rule }] of Object.entries(faults)) {
    it.live(`finds ${rule} if ${name}`, () =>
      Effect.gen(function* () {
        const { generate, run } = yield* Effect.andThen(planted, make)
        for (const seed of seeds) {
          const { findings } = yield* Effect.promise(() => run(generate(seed)))
          if (findings.some((found) => found.rule === rule)) return
        }
        assert.fail("no run has shown the fault")
      })
    )
  }
})
