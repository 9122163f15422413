/** Rate limits during a deploy: 0.1.0 counts with `add` and `get`, and later releases have the server count. */
import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import { isInstalled } from "../redis/programs.ts"
import { inProcess } from "../support/clusters.ts"
import { algorithms, built, passed } from "../support/limits.ts"
import * as TestClock from "../support/TestClock.ts"
import { codeSince, nodesOf, type Place, type Release, redis, sources } from "./releases.ts"

const limiterOf = (place: Place, release: Release) =>
  Effect.flatMap(place.join(release), (db) => inProcess(db)(built(release.RateLimiter.layer())))

const meetings = (await codeSince("0.1.0-7e3bb5f")).flatMap(({ name, release }) => [
  { name: `${name}, on nodes of the sources`, before: release, make: nodesOf(sources) },
  { name: `${name}, on its nodes`, before: release, make: nodesOf(release) },
  { name: `${name}, on Redis`, before: release, make: redis }
])

for (const { before, make, name } of meetings) {
  describe.skipIf(make === redis && !isInstalled)(name, () => {
    it.effect("a limit holds however the two releases take turns", () =>
      Effect.gen(function* () {
        // Redis has another time than the processes.
        yield* TestClock.setTime(1_700_000_000_000)
        const place = yield* make
        const limiters = [yield* limiterOf(place, before), yield* limiterOf(place, sources)]
        for (const algorithm of algorithms) {
          for (const turns of ["01", "001", "0001", "10", "100", "1100", "0110"]) {
            const call = { algorithm, key: turns, limit: 7, window: "7000 days" } as const
            const counts = yield* Effect.forEach(turns.repeat(5).slice(0, 9), (by) =>
              passed(limiters[Number(by)]!, call, 1)
            )
            assert.strictEqual(counts.join(""), "111111100", `${algorithm} ${turns}`)
          }
        }
      })
    )
  })
}
