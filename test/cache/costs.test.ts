/** How many requests the promise about old values takes. */
import { expect, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"

const total = Effect.gen(function* () {
  const cluster = yield* TestCluster
  const node = yield* cluster.node(cluster.nodes[0]!)
  return Object.values(yield* node.commandCounts).reduce((sum, count) => sum + count)
})

const requestsOf = <A, E, R>(command: Effect.Effect<A, E, R>) =>
  Effect.zipWith(
    Effect.tap(total, () => command),
    total,
    (before, after) => after - before
  )

for (const [name, tags, expected] of [
  ["only the commands themselves", [], { first: 2, miss: 2, hit: 1, put: 1, delete: 1 }],
  [
    "one more for the version of its tag, and at first one that makes it",
    ["tag"],
    { first: 4, miss: 3, hit: 2, put: 2, delete: 1 }
  ]
] as const) {
  it.effect(`a store sends ${name}`, () =>
    Effect.gen(function* () {
      const store = GhostDB.forSchema(Schema.Number, { prefix: "", ttl: 60, expiry: "exact", tags })
      const lookup = requestsOf(store.getOrElse("a", Effect.succeed(1)))
      yield* GhostDB.get("after the first ping")
      const [put, remove] = [requestsOf(store.put("a", 2)), requestsOf(store.delete("a"))]
      expect(yield* Effect.all({ first: lookup, put, delete: remove, miss: lookup, hit: lookup })).toEqual(expected)
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 1 })))
  )
}
