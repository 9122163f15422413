/** [The checker](../../lab/derived/README.md) finds an old value if any rule is taken out. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import { check } from "../../lab/derived/check.ts"
import { type Slip, slips, withSlip } from "../../lab/mutants/slips.ts"
import { bare } from "../../pgcache/log/world.ts"
import { suite } from "./support.ts"

const serverVersion = Effect.flatMap(bare, ({ sql }) =>
  Effect.map(sql.value("current_setting('server_version_num')"), Number)
)

suite("the checker finds an old value", (test) => {
  for (const [name, slip] of Object.entries<Slip>(slips)) {
    test(`if ${name}`, function* () {
      const make = yield* withSlip(slip)
      // From PostgreSQL 17 on, this slip is the truth.
      if (name === "a plan prints the test of a subquery" && (yield* serverVersion) >= 170_000)
        return assert.isEmpty((yield* check({ seed: 1, queries: 100, rounds: 0, make, only: slip[3] })).old)
      for (let seed = 1; seed <= 30; seed++)
        if ((yield* check({ seed, queries: 100, rounds: 0, make, only: slip[3] })).old.length > 0) return
      assert.fail("no seed has shown one")
    })
  }
})
