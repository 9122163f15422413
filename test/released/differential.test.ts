/** The differential test notices how releases 0.6.0 and 0.7.0 harm the database. The short run has the same seeds. */
import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Laboratory from "../lab/differential/Laboratory.ts"

/** In these programs an event sets off the harm, so that it does not depend on a race. */
const harms = [
  {
    seed: 2717,
    harm: "a connection that drops while its write waits ends the process",
    found: /^uncaught: .*terminat/
  },
  { seed: 473, harm: "end() overtakes a write", found: /^failure: .*Client was closed/s },
  // Its callers would wait for an hour, so any patience gives the same verdict.
  { seed: 54, harm: "a cache that hangs starves the pool", found: /^starved: /, patience: 2 },
  {
    seed: 12,
    harm: "a layer without a connection starves the pool",
    found: /^starved: /,
    patience: 2,
    against: "0.7.0-78c141e"
  },
  {
    seed: 22,
    harm: "a library does not recognize its client",
    found: /^failure: .*not named this client/s,
    against: "0.7.0-78c141e"
  }
]

describe.skipIf(!Laboratory.isInstalled).concurrent("the differential test finds", { timeout: 600_000 }, () => {
  for (const { against = "0.6.0-f53ebfb", found, harm, patience, seed } of harms) {
    it.live(`in ${against} that ${harm}`, () =>
      Effect.gen(function* () {
        const { findings } = yield* Laboratory.attempt(seed)
        const lines = findings.map(({ detail, rule }) => `${rule}: ${detail}`)
        assert.isTrue(
          lines.some((line) => found.test(line)),
          lines.join("\n")
        )
      }).pipe(Effect.provide(Laboratory.layer({ against, patience })))
    )
  }
})
