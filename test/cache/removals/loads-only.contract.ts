/** The invalidations that end loaded entries and leave written ones: after an untracked commit, and across a tenant's border. */
import { assert, describe, it } from "@effect/vitest"
import { Clock, Deferred, Effect, Fiber, Logger, Option, Schema, type Scope } from "effect"
import { GhostDB, Transactions } from "effect-ghostdb"
import { untrackedTransaction } from "../../support/untracked.ts"

type Act<A = unknown> = Effect.Effect<A, unknown, GhostDB>

/** Runs an effect in another process, which is in no transaction. */
type Elsewhere = <A>(effect: Act<A>) => Act<A>

const options = { ttl: "1 hour", clearable: true, namespace: "optional", readTimeout: "1 minute" } as const
const tagged = GhostDB.store("tagged", Schema.String, { ...options, tags: ["all"] })
const declaring = GhostDB.store("declaring", Schema.String, options)
const plain = GhostDB.forSchema(Schema.String, { prefix: "plain:", ttl: "1 hour" })
const [inAcme, inGlobex] = [GhostDB.withNamespace("acme"), GhostDB.withNamespace("globex")]

const ofTag = (row: Effect.Effect<string>) => tagged.getOrElse("a", row)
const byTags: Record<string, readonly [removal: Act, read: (row: Effect.Effect<string>) => Act<string>]> = {
  expireTags: [GhostDB.expireTags(["all"]), ofTag],
  keepStale: [GhostDB.expireTags(["all"], { keepStale: true }), ofTag],
  invalidatingTags: [Effect.void.pipe(tagged.invalidatingTags(["all"])), ofTag],
  clear: [tagged.clear, ofTag],
  "a declared tag": [
    GhostDB.expireTags(["all"]),
    (row) => declaring.getOrElse("a", Effect.andThen(GhostDB.dependsOn(["all"]), row))
  ],
  "an inherited tag": [GhostDB.expireTags(["all"]), (row) => declaring.getOrElse("a", ofTag(row))]
}
const ofPlain = (row: Effect.Effect<string>) => plain.getOrElse("a", row)
const byPlainKeys: typeof byTags = {
  "invalidating of plain JSON": [Effect.void.pipe(plain.invalidating("a")), ofPlain],
  "two deletes of plain JSON": [Effect.andThen(plain.delete("a"), plain.delete("a")), ofPlain],
  "a plain delete": [GhostDB.delete("plain:a"), ofPlain]
}

/** Starts a read, and gives the effect that lets its load end with the old row. */
const held = Effect.fnUntraced(function* (read: (row: Effect.Effect<string>) => Act<string>) {
  const [hasRead, mayEnd] = [yield* Deferred.make<void>(), yield* Deferred.make<string>()]
  const reader = yield* Effect.forkDetach(
    read(Effect.andThen(Deferred.succeed(hasRead, undefined), Deferred.await(mayEnd)))
  )
  yield* Deferred.await(hasRead)
  return Effect.andThen(Deferred.succeed(mayEnd, "old"), Fiber.join(reader))
})

/** `clients` gives two clients of an empty cache. */
export const loadsOnlyContract = (
  clients: Effect.Effect<readonly [GhostDB["Service"], GhostDB["Service"]], unknown, Scope.Scope>
) => {
  const test = (name: string, body: (elsewhere: Elsewhere) => Effect.gen.Return<void, unknown, GhostDB>) =>
    it.live(name, () =>
      Effect.flatMap(clients, ([own, other]) =>
        Effect.gen(() => body((effect) => Transactions.outside(Effect.provideService(effect, GhostDB, other)))).pipe(
          Effect.provideService(GhostDB, own)
        )
      ).pipe(Effect.scoped, Effect.provide(Logger.layer([])))
    )

  describe.each(Object.entries({ ...byTags, ...byPlainKeys }))(
    "%s in an untracked transaction",
    (_, [removal, read]) => {
      test("ends what another process loads before the commit, and lets hits return", function* (elsewhere) {
        for (const row of ["first", "second"]) {
          yield* untrackedTransaction()(Effect.andThen(removal, elsewhere(read(Effect.succeed("old")))))
          assert.deepStrictEqual([yield* read(Effect.succeed(row)), yield* read(Effect.succeed("miss"))], [row, row])
        }
      })

      test("ends a load that outlasts the commit", function* (elsewhere) {
        yield* Effect.flatten(
          untrackedTransaction()(
            Effect.andThen(
              removal,
              held((row) => elsewhere(read(row)))
            )
          )
        )
        assert.strictEqual(yield* read(Effect.succeed("new")), "new")
      })

      test("spares what another process writes before the commit", function* (elsewhere) {
        const writes = Effect.all([tagged.put("a", "session"), plain.add("a", "lock")])
        yield* untrackedTransaction()(Effect.andThen(removal, elsewhere(writes)))
        assert.deepStrictEqual(
          [yield* tagged.get("a"), yield* plain.get("a")],
          [Option.some("session"), Option.some("lock")]
        )
      })
    }
  )

  describe.each<readonly [string, Act]>([
    ["refresh", plain.refresh("a", Effect.succeed("old"))],
    ["delete", plain.delete("a")],
    ["transaction", untrackedTransaction()(plain.delete("a"))]
  ])("plain JSON with another caller's %s before the commit", (_, between) => {
    test("does not keep the old row", function* (elsewhere) {
      const others = elsewhere(Effect.andThen(between, ofPlain(Effect.succeed("old"))))
      yield* untrackedTransaction()(Effect.andThen(plain.delete("a"), others))
      assert.strictEqual(yield* ofPlain(Effect.succeed("new")), "new")
    })
  })

  describe("readers that fill a store with transactional: true by get and put", () => {
    const rows = GhostDB.store("copy", Schema.String, { ...options, tags: ["all"], transactional: true })
    const json = GhostDB.forSchema(Schema.String, { prefix: "copy-json:", transactional: true })
    const cases = [
      ["a key", rows, rows.delete("a")],
      ["a tag", rows, GhostDB.expireTags(["all"])],
      ["clear", rows, rows.clear],
      ["plain JSON", json, json.delete("a")]
    ] as const
    for (const [name, store, removal] of cases) {
      const [get, put]: [Act<Option.Option<string>>, (row: string) => Act] = [
        store.get("a"),
        (row) => store.put("a", row)
      ]
      test(`leave no old row after an untracked commit, by ${name}`, function* (elsewhere) {
        for (const row of ["first", "second"]) {
          const own = yield* untrackedTransaction()(Effect.all([removal, elsewhere(put("old")), get]))
          assert.deepStrictEqual([own[2], yield* get], [Option.none(), Option.none()])
          assert.deepStrictEqual(yield* Effect.andThen(put(row), get), Option.some(row))
        }
        yield* Effect.flip(untrackedTransaction()(Effect.andThen(put("uncommitted"), Effect.fail("rollback"))))
        assert.deepStrictEqual(yield* get, Option.none())
      })
    }
  })

  describe("a delete says REMOVED only for a value", () => {
    const usual = GhostDB.store("usual", Schema.String, { ttl: "1 hour", readTimeout: "1 minute" })
    type Store = Record<"delete", (key: string) => Act> & Record<"put", (key: string, value: string) => Act>
    const stores: ReadonlyArray<readonly [string, Store]> = Object.entries({ usual, plain, GhostDB })

    for (const [name, store] of stores) {
      test(`of ${name}, in and after untracked transactions`, function* (elsewhere) {
        const remove = store.delete("a")
        yield* store.put("a", "token")
        const during = yield* untrackedTransaction()(Effect.all([remove, elsewhere(untrackedTransaction()(remove))]))
        assert.deepStrictEqual([...during, yield* remove], ["REMOVED", "NOT_FOUND", "NOT_FOUND"])
      })
    }

    test("on both sides of a tenant's border, also behind a wrapper", function* () {
      const db = yield* GhostDB
      const remove = usual.delete("a")
      const load = usual.getOrElse("a", Effect.succeed("row"))
      const all = Effect.all([
        Effect.andThen(load, inAcme(remove)),
        remove,
        inAcme(remove),
        Effect.andThen(inAcme(load), remove),
        Effect.andThen(inAcme(usual.put("a", "token")), GhostDB.withoutNamespace(remove))
      ])
      for (const client of [db, { ...db, get: (key: string) => db.get(key) }]) {
        assert.deepStrictEqual(new Set(yield* Effect.provideService(all, GhostDB, client)), new Set(["NOT_FOUND"]))
        assert.strictEqual(yield* inAcme(remove), "REMOVED")
        // The token's marker would refuse the next removal outside.
        yield* db.flush
      }
    })

    test("and not for a running load", function* (elsewhere) {
      const end = yield* held((row) => elsewhere(usual.getOrElse("a", row)))
      assert.strictEqual(yield* Effect.tap(usual.delete("a"), end), "NOT_FOUND")
    })
  })

  describe.each(Object.entries(byTags))("a tenant's %s", (_, [removal, read]) => {
    test("ends the entry that was loaded outside namespaces, each time", function* (elsewhere) {
      for (const row of ["first", "second", "third"]) {
        assert.deepStrictEqual([yield* read(Effect.succeed(row)), yield* read(Effect.succeed("miss"))], [row, row])
        yield* elsewhere(inAcme(row === "first" ? removal : Transactions.around(removal)))
      }
    })

    test("ends a running load outside namespaces, each time", function* (elsewhere) {
      for (let round = 0; round < 2; round++) {
        const end = yield* held(read)
        yield* Effect.andThen(elsewhere(inAcme(removal)), end)
      }
      assert.strictEqual(yield* read(Effect.succeed("new")), "new")
    })

    test("leaves written entries, and those of other tenants", function* (elsewhere) {
      yield* Effect.all([tagged.put("cart", "tea"), inGlobex(tagged.put("cart", "milk"))])
      yield* inGlobex(read(Effect.succeed("theirs")))
      yield* Effect.all([elsewhere(inAcme(removal)), read(Effect.succeed("own")), elsewhere(inAcme(removal))])
      assert.deepStrictEqual(
        yield* Effect.all([tagged.get("cart"), inGlobex(tagged.get("cart")), inGlobex(read(Effect.succeed("miss")))]),
        [Option.some("tea"), Option.some("milk"), "theirs"]
      )
    })
  })

  test("tags that are declared one after the other, before the query, cost no second load", function* (elsewhere) {
    yield* elsewhere(GhostDB.expireTags(["second"]))
    const expiredAt = yield* Clock.currentTimeMillis
    yield* Effect.repeat(Effect.andThen(Effect.yieldNow, Clock.currentTimeMillis), { until: (now) => now > expiredAt })
    const declared = Effect.andThen(GhostDB.dependsOn(["first"]), GhostDB.dependsOn(["second"]))
    const read = (row: string) => declaring.getOrElse("a", Effect.as(declared, row))
    assert.deepStrictEqual([yield* read("row"), yield* read("miss")], ["row", "row"])
  })

  test("a tag of the value costs a second load only for the first key with its version", function* (elsewhere) {
    const members = GhostDB.store("member", Schema.String, { ...options, tags: (team) => [team] })
    const twice = (key: string, team: string) =>
      Effect.forEach([team, "miss"], (row) => members.getOrElse(key, Effect.succeed(row)))
    yield* elsewhere(GhostDB.expireTags(["red"]))
    yield* Effect.all([twice("a", "red"), twice("b", "blue"), twice("c", "green")])
    assert.deepStrictEqual(yield* twice("d", "red"), ["red", "red"])
    const overtaken = Effect.as(elsewhere(GhostDB.expireTags(["blue"])), "blue")
    yield* members.getOrElse("e", overtaken)
    assert.deepStrictEqual(yield* members.get("e"), Option.none())
  })

  test("a tenant's tag ends its page that is made of an entry outside namespaces", function* () {
    const page = (row: string) => inAcme(declaring.getOrElse("a", GhostDB.withoutNamespace(ofTag(Effect.succeed(row)))))
    for (const row of ["first", "second"]) {
      assert.deepStrictEqual([yield* page(row), yield* page("miss")], [row, row])
      yield* inAcme(GhostDB.expireTags(["all"]))
    }
  })

  describe.each([
    ["a tenant's removal", (removal: Act, between: Act) => Effect.andThen(between, inAcme(removal))],
    ["an untracked commit", (removal: Act, between: Act) => untrackedTransaction()(Effect.andThen(removal, between))]
  ] as const)("%s", (_, remove) => {
    test("ends a loaded version, and leaves the written one beside it", function* (elsewhere) {
      const ofVersion = (version: number) => GhostDB.store("session", Schema.String, { ...options, version })
      const [written, loaded] = [ofVersion(1), ofVersion(2)]
      const both = Effect.andThen(written.put("a", "cart"), loaded.getOrElse("a", Effect.succeed("old")))
      yield* remove(loaded.delete("a"), elsewhere(both))
      assert.deepStrictEqual([yield* written.get("a"), yield* loaded.get("a")], [Option.some("cart"), Option.none()])
    })
  })
}
