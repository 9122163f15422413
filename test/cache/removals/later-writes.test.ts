/** A removal that is sent again ends what was loaded, and what was written before it, but not what was written after it. */
import { assert, describe, it } from "@effect/vitest"
import { Effect, Logger, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, GhostDBMemory, GhostDBTest, TestCluster, Transactions } from "../../../src/index.ts"
import { untrackedTransaction } from "../../support/untracked.ts"

const options = { ttl: "1 hour", tags: ["all"], clearable: true } as const
const sessions = GhostDB.store("session", Schema.String, options)
const plain = GhostDB.forSchema(Schema.String, { prefix: "plain:", ttl: "1 hour" })
const quiet = Effect.provide(Logger.layer([]))

type Act = Effect.Effect<unknown, unknown, GhostDB>

const removals: Record<string, Act> = {
  "a key": sessions.delete("a"),
  "a tag": GhostDB.expireTags(["all"]),
  "a store": sessions.clear
}

/** Each sends a removal, runs `between`, and has the removal repeated. */
const repeats: Record<string, (removal: Act, between: Act) => Act> = {
  "the second removal after a failure": (removal, between) =>
    Effect.all([
      Effect.ignore(Transactions.around(Effect.andThen(removal, Effect.fail("conflict")))),
      between,
      TestClock.adjust("6 seconds")
    ]),
  "the removal after an untracked commit": (removal, between) =>
    untrackedTransaction()(Effect.andThen(removal, Transactions.outside(between)))
}

describe.each([
  ["nodes", GhostDBTest],
  ["memory", GhostDBMemory()]
] as const)("on %s", (_, layer) => {
  const test = (name: string, body: () => Generator<Act, void, never>) =>
    it.effect(name, () => Effect.gen(body).pipe(Effect.provide(layer), quiet))

  describe.each(Object.entries(repeats))("%s", (_, repeat) => {
    describe.each(Object.entries(removals))("of %s", (_, removal) => {
      test("spares a later put", function* () {
        yield* repeat(removal, sessions.put("a", "new"))
        assert.deepStrictEqual(yield* sessions.get("a"), Option.some("new"))
      })

      test("ends an earlier put", function* () {
        yield* sessions.put("a", "old")
        yield* repeat(removal, Effect.void)
        assert.deepStrictEqual(yield* sessions.get("a"), Option.none())
      })

      test("ends a later load", function* () {
        yield* repeat(removal, sessions.getOrElse("a", Effect.succeed("old")))
        assert.strictEqual(yield* sessions.getOrElse("a", Effect.succeed("new")), "new")
      })

      test("brings back no put that another removal has ended", function* () {
        yield* repeat(removal, Effect.andThen(sessions.put("a", "new"), removal))
        assert.deepStrictEqual(yield* sessions.get("a"), Option.none())
      })
    })

    test("spares the client's own put of plain JSON, and ends a load of it", function* () {
      yield* repeat(
        plain.deleteMany(["put", "loaded"]),
        Effect.all([plain.put("put", "new"), plain.getOrElse("loaded", Effect.succeed("old"))])
      )
      assert.deepStrictEqual(yield* plain.getSomes(["put", "loaded"]), new Map([["put", "new"]]))
    })
  })

  test("a session outlives the second removals of many failed attempts", function* () {
    const failed = Effect.ignore(Effect.fail("conflict").pipe(sessions.invalidatingTags(["all"])))
    yield* Effect.replicateEffect(failed, 12)
    yield* sessions.put("a", "new")
    yield* TestClock.adjust("6 seconds")
    assert.deepStrictEqual(yield* sessions.get("a"), Option.some("new"))
  })

  test("a plain put outlives the repeat of a plain delete after a tracked transaction", function* () {
    yield* Transactions.around(Effect.andThen(GhostDB.delete("token"), GhostDB.put("token", "new")))
    assert.deepStrictEqual(yield* GhostDB.get("token"), Option.some("new"))
  })
})

describe.each(Object.entries(removals))("the retry for %s", (_, removal) => {
  const afterRetry = (between: (other: GhostDB["Service"]) => Act) =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const other = yield* cluster.client()
      yield* sessions.put("a", "old")
      for (const node of cluster.nodes)
        yield* cluster.inject(node, { reply: "", status: 429 }, { command: ["put", "delete"] })
      yield* Effect.flip(removal)
      yield* cluster.heal()
      yield* between(other)
      yield* TestClock.adjust("5 seconds")
      return yield* sessions.get("a")
    }).pipe(Effect.scoped, Effect.provide(TestCluster.layer({ nodes: 1 })), quiet)

  it.effect("spares another client's later put", () =>
    Effect.map(
      afterRetry((other) => Effect.provideService(sessions.put("a", "new"), GhostDB, other)),
      (found) => assert.deepStrictEqual(found, Option.some("new"))
    )
  )

  it.effect("spares its own client's later put", () =>
    Effect.map(
      afterRetry(() => sessions.put("a", "new")),
      (found) => assert.deepStrictEqual(found, Option.some("new"))
    )
  )

  it.effect("ends an earlier put", () =>
    Effect.map(
      afterRetry(() => Effect.void),
      (found) => assert.deepStrictEqual(found, Option.none())
    )
  )
})
