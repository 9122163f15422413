import { assert } from "@effect/vitest"
import { Context, Effect, Layer, Option, Schedule } from "effect"
import { GhostDB, Invalidations, NearCache } from "effect-ghostdb"
import * as RealCluster from "./RealCluster.ts"
import { clientOf, scenario } from "./support.ts"

for (const { server } of RealCluster.servers) {
  scenario(`near caches on ${server} servers hear of each other's writes, all at once`, () =>
    Effect.gen(function* () {
      const nodes = yield* RealCluster.make(server, 1)
      const near = NearCache.layer({
        capacity: 100,
        ttl: "1 hour",
        invalidations: Invalidations.throughNodes,
        consistent: false
      })
      const processes = yield* Effect.replicateEffect(
        Effect.flatMap(clientOf(nodes), (db) => Layer.build(Layer.provide(near, Layer.succeed(GhostDB, db)))),
        8
      )
      const all = processes.map((context) => Context.get(context, GhostDB))
      for (let round = 0; round < 5; round++) {
        yield* Effect.forEach(all, (db, i) => db.put(`key ${i}`, round), { concurrency: "unbounded" })
        yield* Effect.sleep("1 second")
        for (const db of all) {
          for (const i of all.keys()) assert.deepStrictEqual(yield* db.get(`key ${i}`), Option.some(round))
        }
      }
      for (const context of processes) {
        const stats = Effect.andThen(Context.get(context, GhostDB).get("key 0"), Context.get(context, NearCache).stats)
        yield* Effect.repeat(stats, { until: ({ hits }) => hits > 0, schedule: Schedule.spaced(10) })
      }
    })
  )
}
