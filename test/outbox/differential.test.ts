/** The short run of the differential test, which `lab/differential/README.md` describes. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import { generate } from "../lab/differential/generate.ts"
import * as Laboratory from "../lab/differential/Laboratory.ts"
import { report, titleOf } from "../lab/differential/report.ts"

/** These have each driver and set-up, PgBouncer, tracked clients, and a layer without a connection. */
const seeds = [3, 12, 13, 20, 21, 22, 50, 54, 60, 65, 79, 473, 2717]

describe.skipIf(!Laboratory.isInstalled).concurrent("random SQL under faults", { timeout: 600_000 }, () => {
  layer(Laboratory.layer(), { excludeTestServices: true })("is as on the bare driver", (it) => {
    for (const program of seeds.map(generate)) {
      it.effect(titleOf(program), () =>
        Effect.map(Laboratory.attempt(program.seed), (verdict) => {
          assert.isTrue(verdict.findings.length === 0, report(program, verdict))
          assert.isAbove(verdict.whole, 0)
          assert.isAbove(verdict.troubles, 0)
        })
      )
    }
  })
})
