/** Requests over 4 MiB from a client whose `maxRequestBytes` is raised. */
import { assert, describe } from "@effect/vitest"
import { Array as Arr, Effect, Option, Schedule, Stream } from "effect"
import { patient } from "../../support/patient.ts"
import * as RealCluster from "./RealCluster.ts"
import { clientOf, load, scenario } from "./support.ts"

const large = "x".repeat(6_000_000)

for (const { server } of RealCluster.servers) {
  describe(`requests over 4 MiB to ${server} servers`, () => {
    scenario("count against no node, and fail none of the small requests beside them", () =>
      Effect.gen(function* () {
        const nodes = yield* RealCluster.make(server, 1)
        const strict = { failureThreshold: 1, retry: Schedule.recurs(0) }
        const db = yield* clientOf(nodes, { ...patient, ...strict, maxRequestBytes: 16_000_000 })
        const { stop } = yield* load((key) => db.put(key, key), 8)
        const answers = yield* Effect.forEach(Arr.range(1, 8), (at) => db.put(`large:${at}`, large), { concurrency: 4 })
        assert.deepStrictEqual(answers, Arr.replicate("NOT_STORED", 8))
        assert.deepStrictEqual(
          (yield* stop).filter(({ error }) => error !== undefined),
          []
        )
        assert.deepStrictEqual(Option.getOrThrow(yield* Stream.runHead(db.topology)).dead, [])
      })
    )
  })
}
