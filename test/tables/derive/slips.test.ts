/** [The checker](../../lab/derived/README.md) finds an old value if any rule is taken out. */
import { assert } from "@effect/vitest"
import { check } from "../../lab/derived/check.ts"
import { type Slip, slips, withSlip } from "../../lab/mutants/slips.ts"
import { suite } from "./support.ts"

suite("the checker finds an old value", (test) => {
  for (const [name, slip] of Object.entries<Slip>(slips)) {
    test(`if ${name}`, function* () {
      const make = yield* withSlip(slip)
      for (let seed = 1; seed <= 30; seed++)
        if ((yield* check({ seed, queries: 100, rounds: 0, make, only: slip[3] })).old.length > 0) return
      assert.fail("no seed has shown one")
    })
  }
})
