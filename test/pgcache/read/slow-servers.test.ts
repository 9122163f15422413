/** What a slow or dead server costs the reads of `layerShared`, on the test clock. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Fiber, Latch, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { timed } from "../../support/inTime.ts"
import { isInstalled } from "../../support/postgres.ts"
import { tapped } from "../../support/tapped.ts"
import { until } from "../../support/until.ts"
import { isolated, serverLayer, users } from "../support.ts"

/** The loads take no time, so a read's time is that of its cache. */
const store = GhostDB.store("id", Schema.Number, { key: Schema.Number, ttl: "1 hour" })
const query = PgCache.query("id", (id: number) => Effect.succeed(id), {
  args: Schema.Number,
  schema: Schema.Number,
  ttl: "1 hour",
  reads: (id) => [users.where({ id })]
})

const confirmations = Effect.map(PgCache.stats, (stats) => stats.confirmations)

/** The value of a read and its milliseconds. The clock stands still until PostgreSQL has answered. */
const timedQuery = (id: number) =>
  Effect.gen(function* () {
    const before = yield* confirmations
    const reading = yield* Effect.forkChild(query(id))
    yield* until(Effect.map(confirmations, (count) => count > before))
    return yield* timed(Fiber.join(reading))
  })

const faults = {
  "refuses connections": "refuse",
  hangs: "hang",
  "is ten seconds late": { latency: "10 seconds" }
} as const

const ids = [1, 2, 3, 4, 5, 6]

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer)("under layerShared", (it) => {
    for (const [name, fault] of Object.entries(faults)) {
      const injected = Effect.flatMap(TestCluster, (cluster) => cluster.inject(cluster.nodes[0]!, fault))

      it.effect(`a server that ${name} costs misses no more than those of a store, and hits nothing`, () =>
        Effect.gen(function* () {
          const ofStore = yield* Effect.forEach(ids, (id) => timed(store.getOrElse(id, Effect.succeed(id)))).pipe(
            (reads) => Effect.andThen(injected, reads),
            Effect.provide(TestCluster.layer({ nodes: 1 }))
          )
          yield* Effect.gen(function* () {
            yield* Effect.all([query(0), GhostDB.awaitIdle, injected])
            for (const [id, limit] of ofStore) {
              const [value, millis] = yield* timedQuery(id)
              assert.strictEqual(value, id)
              assert.isAtMost(millis, limit)
              // The clock stands still, so a read that waited for the server would never end.
              assert.deepStrictEqual(yield* Effect.all([query(0), query(id)]), [0, id])
            }
            assert.include(yield* PgCache.stats, { loads: 1 + ids.length, hits: 2 * ids.length })
          }).pipe(
            Effect.provide(PgCache.layerShared([users], { release: "1" })),
            Effect.provide(TestCluster.layer({ nodes: 1 }))
          )
        }).pipe(isolated)
      )
    }

    it.effect("no caller waits for a put", () =>
      Effect.gen(function* () {
        const [isSent, mayEnd] = [yield* Latch.make(), yield* Latch.make()]
        const client = yield* tapped((command, _, send) =>
          command === "put" ? Effect.andThen(Effect.andThen(isSent.open, mayEnd.await), send) : send
        )
        yield* Effect.gen(function* () {
          assert.deepStrictEqual(yield* Effect.all([query(1), query(1)], { concurrency: 2 }), [1, 1])
          yield* isSent.await
          assert.strictEqual(yield* query(1), 1)
          assert.include(yield* PgCache.stats, { loads: 1 })
          yield* mayEnd.open
        }).pipe(Effect.provide(PgCache.layerShared([users], { release: "1" })), Effect.provideService(GhostDB, client))
      }).pipe(Effect.scoped, Effect.provide(TestCluster.layer({ nodes: 1 })), isolated)
    )
  })
})
