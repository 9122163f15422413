/** Nothing removes a version with its entry, so even the versions of an entry without a TTL must end. */
import { assert, describe, it } from "@effect/vitest"
import { Duration, Effect, Logger, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, TestCluster } from "effect-ghostdb"

type Act = Effect.Effect<unknown, unknown, GhostDB>

const orders = GhostDB.store("order", Schema.String, { ttl: "1 minute", tags: ["orders"] })
const load = Effect.andThen(GhostDB.dependsOn(["late"]), orders.getOrElse("1", Effect.succeed("Tea")))

const endless = { ttl: -1, tags: ["boards"] } as const
const boards = GhostDB.store("board", Schema.String, endless)
const rows = GhostDB.store("board", Schema.String, { ...endless, transactional: true })

const loads: Record<string, Act> = {
  getOrElse: boards.getOrElse("a", load),
  "a TTL by value": boards.getOrElse("a", load, { ttl: () => Duration.infinity }),
  getOrElseMany: boards.getOrElseMany(["a", "b"], (keys) =>
    Effect.map(load, (value) => new Map(Array.from(keys, (key) => [key, value])))
  ),
  refresh: boards.refresh("a", load)
}

const aMonth = Effect.andThen(GhostDB.awaitIdle, TestClock.adjust("31 days"))

const test = (name: string, body: () => Effect.gen.Return<void, unknown, GhostDB | TestCluster>) =>
  it.effect(name, () => Effect.provide(Effect.gen(body), [TestCluster.layer(), Logger.layer([])]))

const leavesNothing = (name: string, store: Act, as: (act: Act) => Act) =>
  test(`${name} leaves no key for good`, function* () {
    const cluster = yield* TestCluster
    const entries = Effect.forEach(cluster.nodes, (name) => Effect.flatMap(cluster.node(name), (node) => node.entries))
    const keys = Effect.map(entries, (all) => all.flat().map(({ key }) => key))
    yield* as(Effect.andThen(store, boards.deleteMany(["a", "b"])))
    assert.isNotEmpty(yield* keys)
    yield* aMonth
    assert.deepStrictEqual(yield* keys, [])
  })

const ofAcme = GhostDB.withNamespace("acme")

describe.each(Object.entries({ "without a tenant": GhostDB.withoutNamespace, "of a tenant": ofAcme }))(
  "%s",
  (_, as) => {
    for (const [name, store] of Object.entries(loads)) leavesNothing(name, store, as)

    test("a written value outlasts those versions", function* () {
      yield* Effect.andThen(as(boards.put("a", "own")), aMonth)
      assert.deepStrictEqual(yield* as(boards.get("a")), Option.some("own"))
    })
  }
)

leavesNothing("a tenant's put of a row", rows.put("a", "row"), ofAcme)
leavesNothing("a tenant's add of a row", rows.add("a", "row"), ofAcme)
