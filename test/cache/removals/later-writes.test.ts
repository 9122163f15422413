/** A removal that is sent again ends what was loaded, and what was written before it, but not what was written after it. */
import { assert, describe, it } from "@effect/vitest"
import { Effect, Logger, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, GhostDBMemory, GhostDBTest, TestCluster, Transactions } from "../../../src/index.ts"
import { afterGet, tapped } from "../../support/tapped.ts"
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

/** Sends a removal in a write that fails, runs `between`, and waits for the second removal. */
const afterFailure = (removal: Act, between: Act): Act =>
  Effect.all([
    Effect.ignore(Transactions.around(Effect.andThen(removal, Effect.fail("conflict")))),
    between,
    TestClock.adjust("6 seconds")
  ])

/** Sends a removal in an untracked transaction, and runs `between` before the commit. */
const afterCommit = (removal: Act, between: Act): Act =>
  untrackedTransaction()(Effect.andThen(removal, Transactions.outside(between)))

describe.each([
  ["nodes", GhostDBTest],
  ["memory", GhostDBMemory()]
] as const)("on %s", (_, layer) => {
  const test = (name: string, body: () => Generator<Act, void, never>) =>
    it.effect(name, () => Effect.gen(body).pipe(Effect.provide(layer), quiet))

  describe.each([
    ["the second removal after a failure", afterFailure],
    ["an untracked commit", afterCommit]
  ])("%s", (_, repeat) => {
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
  })

  test("a second removal spares the client's own put of plain JSON, and ends a load of it", function* () {
    yield* afterFailure(
      plain.deleteMany(["put", "loaded"]),
      Effect.all([plain.put("put", "new"), plain.getOrElse("loaded", Effect.succeed("old"))])
    )
    assert.deepStrictEqual(yield* plain.getSomes(["put", "loaded"]), new Map([["put", "new"]]))
  })

  describe("an untracked commit", () => {
    test("spares an entry without marks, as release 0.12.0 puts it", function* () {
      const exact = GhostDB.forSchema(Schema.String, { prefix: "exact:", ttl: "1 hour", expiry: "exact" })
      yield* afterCommit(exact.delete("a"), GhostDB.put("exact:a", { value: "new", expiresAt: null }))
      assert.deepStrictEqual(yield* exact.get("a"), Option.some("new"))
    })

    test("leaves the versions of tags, by which release 0.12.0 judges a later put", function* () {
      for (const removal of [GhostDB.expireTags(["all"]), sessions.clear]) {
        const recorded = Effect.andThen(sessions.put("a", "new"), GhostDB.get("session:a")).pipe(
          Effect.map((entry) => /"seen":\[.*?\]/.exec(JSON.stringify(entry))?.[0])
        )
        const inside = yield* untrackedTransaction()(Effect.andThen(removal, recorded))
        assert.isString(inside)
        assert.strictEqual(yield* recorded, inside)
      }
    })

    test("spares many plain values", function* () {
      const keys = Array.from({ length: 10_100 }, (_, at) => `k${at}`)
      yield* afterCommit(GhostDB.deleteMany(keys), GhostDB.putMany(keys.map((key) => [key, 1])))
      assert.deepStrictEqual(yield* GhostDB.get("k0"), Option.some(1))
    })
  })

  test("a session outlives the second removals of many failed attempts", function* () {
    const failed = Effect.ignore(Effect.fail("conflict").pipe(sessions.invalidatingTags(["all"])))
    yield* Effect.replicateEffect(failed, 12)
    yield* sessions.put("a", "new")
    yield* TestClock.adjust("6 seconds")
    assert.deepStrictEqual(yield* sessions.get("a"), Option.some("new"))
  })

  describe.each([
    ["a tag", GhostDB.expireTags(["all"])],
    ["a store", sessions.clear]
  ])("a tracked transaction's removal of %s", (_, removal) => {
    const apart = GhostDB.store("session", Schema.String, { ...options, transactional: false })
    for (const [how, login] of Object.entries({
      "a store with transactional: false": apart.put("new", "ann"),
      "Transactions.outside in a savepoint": Transactions.around(Transactions.outside(sessions.add("new", "ann")))
    })) {
      test(`spares a later write through ${how}, and ends earlier puts and later loads`, function* () {
        const load = apart.getOrElse("loaded", Effect.succeed("old"))
        yield* Transactions.around(Effect.all([apart.put("old", "ann"), removal, login, load]))
        assert.deepStrictEqual(yield* sessions.getSomes(["old", "new", "loaded"]), new Map([["new", "ann"]]))
      })

      test(`ends a write through ${how} if it is made again afterwards`, function* () {
        yield* Transactions.around(Effect.all([removal, login, removal]))
        assert.deepStrictEqual(yield* sessions.get("new"), Option.none())
      })
    }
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

it.effect.each([
  ["a plain delete", GhostDB.delete("plain:lock")],
  ["the delete of a store with plain JSON", plain.delete("lock")]
] as const)("after %s, an untracked commit spares the lock that another client has taken", ([, release]) =>
  Effect.gen(function* () {
    const other = yield* (yield* TestCluster).client()
    yield* plain.add("lock", "mine")
    yield* afterCommit(release, Effect.provideService(plain.add("lock", "theirs"), GhostDB, other))
    assert.deepStrictEqual(yield* plain.get("lock"), Option.some("theirs"))
  }).pipe(Effect.scoped, Effect.provide(TestCluster.layer({ nodes: 1 })), quiet)
)

it.effect("without fences, a repeat that has found its key empty spares a put that comes before its next step", () =>
  Effect.gen(function* () {
    const other = yield* sessions.bound
    const login = yield* Effect.cached(other.put("a", "new"))
    const client = yield* tapped(afterGet(() => login))
    yield* Effect.provideService(afterFailure(sessions.delete("a"), Effect.void), GhostDB, client)
    assert.deepStrictEqual(yield* sessions.get("a"), Option.some("new"))
  }).pipe(Effect.scoped, Effect.provide(TestCluster.layer({ nodes: 1, emulateQuirks: true })), quiet)
)
