/** A tenant's writes to a key that also has an entry outside any namespace. */
import { assert, describe, it } from "@effect/vitest"
import { Deferred, Effect, Exit, Fiber, Logger, Option, Schema, type Scope } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, NearCache, TestCluster, Transactions } from "effect-ghostdb"
import { tenants } from "../../../src/cache/context/Namespaces.ts"
import { recorder } from "../../support/recorder.ts"
import { untrackedTransaction } from "../../support/untracked.ts"

const options = { ttl: "1 hour", staleFor: "1 hour" } as const
const sessions = GhostDB.store("session", Schema.String, options)
const load = (row: string) => sessions.getOrElse("a", Effect.succeed(row))
const { withoutNamespace } = GhostDB

const test = (name: string, body: () => Effect.gen.Return<void, unknown, GhostDB | TestCluster | Scope.Scope>) =>
  it.effect(name, () => Effect.provide(Effect.scoped(Effect.gen(body)), TestCluster.layer()))

/** Runs a write for a tenant, in a process that has not used the store outside namespaces. */
const byTenant = Effect.fnUntraced(function* (write: Effect.Effect<unknown, unknown, GhostDB>) {
  const client = yield* (yield* TestCluster).client()
  yield* write.pipe(GhostDB.withNamespace("acme"), Effect.provideService(GhostDB, client))
  // The test's own process has had no tenant.
  tenants.exist = false
})

/** Gives the defect of a call, if it has one. */
const refusalOf = <E, R>(call: Effect.Effect<unknown, E, R>) =>
  Effect.catchDefect(Effect.as(call, ""), (defect) => Effect.succeed(String(defect)))

const writes: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
  delete: sessions.delete("a"),
  deleteMany: sessions.deleteMany(["b", "a"]),
  expire: sessions.expire("a"),
  keepStale: Effect.andThen(load("own"), sessions.expire("a", { keepStale: true })),
  invalidating: sessions.invalidating("a")(Effect.void),
  "invalidating in a transaction": Transactions.around(sessions.invalidatingMany(["a"])(Effect.void)),
  put: sessions.put("a", "own"),
  putMany: sessions.putMany([["a", "own"]]),
  refresh: sessions.refresh("a", Effect.succeed("own"))
}

describe.each(Object.entries(writes))("a tenant's %s", (name, write) => {
  test("ends the loaded entry, each time", function* () {
    for (const row of ["first", "second"]) {
      assert.strictEqual(yield* load(row), row)
      yield* byTenant(write)
      assert.deepStrictEqual(yield* sessions.get("a"), Option.none())
    }
  })

  test("keeps a running load from storing, each time", function* () {
    for (const row of ["first", "second"]) {
      const [hasRead, hasWritten] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
      const slow = Effect.andThen(Deferred.succeed(hasRead, undefined), Effect.as(Deferred.await(hasWritten), row))
      const reader = yield* Effect.forkChild(sessions.getOrElse("a", slow))
      yield* Effect.all([Deferred.await(hasRead), byTenant(write), Deferred.succeed(hasWritten, undefined)])
      yield* Fiber.join(reader)
      assert.deepStrictEqual(yield* sessions.get("a"), Option.none())
    }
  })

  test("leaves a written entry, is refused if it is a removal, and lets add take a free key", function* () {
    yield* byTenant(write)
    assert.strictEqual(yield* sessions.add("a", "cart"), "STORED")
    const refusal = yield* refusalOf(byTenant(write))
    // A client whose tenants load the store, and nobody else, does not look outside.
    if (/^(put|refresh|keepStale)/.test(name)) assert.strictEqual(refusal, "")
    else assert.include(refusal, "use GhostDB.withoutNamespace")
    assert.deepStrictEqual(yield* sessions.get("a"), Option.some("cart"))
  })
})

test("a tenant's invalidation ends the result of a memoized function", function* () {
  let row = "old"
  const schemas = { args: Schema.Tuple([Schema.String]), schema: Schema.String }
  const cached = GhostDB.memoize("memoized", (_: string) => Effect.sync(() => row), { ...schemas, ...options })
  yield* cached("a")
  row = "new"
  yield* byTenant(cached.delete("a"))
  assert.strictEqual(yield* cached("a"), "new")
})

test("the plain JSON of forSchema counts as written", function* () {
  const shared = GhostDB.forSchema(Schema.String, { prefix: "shared:" })
  yield* shared.put("a", "cart")
  assert.include(yield* refusalOf(byTenant(shared.delete("a"))), "may be an only copy")
  assert.deepStrictEqual(yield* shared.get("a"), Option.some("cart"))
})

describe("plain JSON that this client has loaded outside any namespace", () => {
  const make = (more: { readonly transactional?: false } = {}) =>
    GhostDB.forSchema(Schema.String, { prefix: "loaded:", ...more })
  const inAcme = GhostDB.withNamespace("acme")
  const json = make()

  for (const [name, write] of Object.entries<Effect.Effect<unknown, unknown, GhostDB>>({
    delete: json.delete("a"),
    "concurrent deletes": Effect.all([json.delete("a"), json.delete("a"), json.expire("a")], { concurrency: 3 }),
    invalidating: json.invalidating("a")(Effect.void),
    "invalidating in a transaction": Transactions.around(json.invalidating("a")(Effect.void)),
    put: json.put("a", "own")
  })) {
    test(`ends by a tenant's ${name}`, function* () {
      for (const row of ["first", "second"]) {
        assert.strictEqual(yield* make().getOrElse("a", Effect.succeed(row)), row)
        yield* inAcme(write)
        assert.deepStrictEqual(yield* json.get("a"), Option.none())
      }
    })
  }

  test("stays if somebody has replaced it, or if it is an only copy", function* () {
    const [other, only] = [yield* (yield* TestCluster).client(), make({ transactional: false })]
    yield* Effect.all([json.getOrElse("a", Effect.succeed("row")), only.getOrElse("b", Effect.succeed("cart"))])
    yield* Effect.provideService(json.put("a", "cart"), GhostDB, other)
    for (const removal of [json.delete("a"), only.delete("b")])
      assert.include(yield* refusalOf(inAcme(removal)), "may be an only copy")
    assert.deepStrictEqual([yield* json.get("a"), yield* json.get("b")], [Option.some("cart"), Option.some("cart")])
  })
})

describe("a tenant's removal of a key that was put outside any namespace", () => {
  const inAcme = GhostDB.withNamespace("acme")

  test("ends the tenant's own entry before it is refused, and keeps a write to the database from running", function* () {
    yield* Effect.andThen(sessions.put("a", "session"), inAcme(load("own")))
    assert.include(yield* refusalOf(inAcme(sessions.invalidating("a")(Effect.die("ran")))), "may be an only copy")
    assert.include(yield* refusalOf(inAcme(sessions.delete("a"))), "may be an only copy")
    assert.deepStrictEqual([yield* inAcme(load("new")), yield* load("new")], ["new", "session"])
  })

  const make = (version = 1) =>
    GhostDB.store("ended", Schema.String, { ...options, tags: ["all"], clearable: true, version })

  for (const [name, end] of Object.entries<Effect.Effect<unknown, unknown, GhostDB>>({
    clear: make().clear,
    expireTags: GhostDB.expireTags(["all"]),
    "a tag with keepStale": GhostDB.expireTags(["all"], { keepStale: true }),
    "a key with keepStale": make().expire("a", { keepStale: true }),
    "a put of another version": make(2).put("a", "session")
  })) {
    test(`is refused only until ${name} has ended that entry`, function* () {
      yield* make().put("a", "session")
      assert.include(yield* refusalOf(byTenant(make().delete("a"))), "may be an only copy")
      yield* Effect.provide(end, Logger.layer([]))
      assert.deepStrictEqual(yield* make().get("a"), Option.none())
      for (const removal of [make().invalidating("a")(Effect.void), make().delete("a")])
        assert.strictEqual(yield* refusalOf(byTenant(removal)), "")
    })
  }

  test("passes if tenants put too, if the store allows both, or if that entry has expired or may be a load's", function* () {
    const optional = GhostDB.store("session", Schema.String, { ...options, namespace: "optional" })
    yield* Effect.all([sessions.put("a", "cart"), sessions.put("b", "cart", "1 second")])
    yield* GhostDB.put("session:c", { value: "of an earlier release", expiresAt: null })
    yield* TestClock.adjust("2 seconds")
    const calls = [
      optional.delete("a"),
      sessions.deleteMany(["b", "c"]),
      sessions.put("d", "own"),
      sessions.delete("a")
    ]
    yield* Effect.provide(inAcme(Effect.all(calls)), Logger.layer([]))
    assert.deepStrictEqual(yield* sessions.get("a"), Option.some("cart"))
  })

  for (const [name, write] of Object.entries(writes)) {
    test(`warns of the entry that ${name} leaves, if tenants put too`, function* () {
      const { layer, lines } = recorder()
      yield* Effect.provide(
        Effect.all([sessions.put("a", "cart"), inAcme(sessions.put("z", "own")), inAcme(write)]),
        layer
      )
      assert.isTrue(lines.some(({ text }) => text.includes("whose entry from outside any namespace stays")))
    })
  }

  for (const expiry of ["server", "exact"] as const) {
    test(`ends a copy of a row with the expiry ${expiry}, and so does the reverse`, function* () {
      const rows = GhostDB.forSchema(Schema.String, { prefix: "copy:", expiry, transactional: true })
      yield* Effect.andThen(rows.put("a", "old"), byTenant(rows.delete("a")))
      yield* Effect.andThen(inAcme(rows.put("b", "old")), Effect.provide(rows.delete("b"), Logger.layer([])))
      assert.deepStrictEqual([yield* rows.get("a"), yield* inAcme(rows.get("b"))], [Option.none(), Option.none()])
    })
  }
})

test("the retry of two tenants' removals of one key comes to an end", function* () {
  const cluster = yield* TestCluster
  const inBoth = <A, E>(effect: Effect.Effect<A, E, GhostDB>) =>
    Effect.forEach(["acme", "globex"], (tenant) => GhostDB.withNamespace(effect, tenant), { concurrency: 2 })
  for (const node of cluster.nodes) yield* cluster.inject(node, { reply: "", status: 429 }, { command: ["delete"] })
  yield* inBoth(Effect.flip(sessions.delete("a")))
  yield* cluster.heal()
  yield* TestClock.adjust("5 seconds")
  yield* inBoth(load("first"))
  yield* TestClock.adjust("5 seconds")
  assert.deepStrictEqual(yield* inBoth(load("second")), ["first", "first"])
})

describe("a write outside any namespace", () => {
  const make = (more: { readonly namespace?: "optional" } = {}) =>
    GhostDB.store("row", Schema.String, { ...options, ...more })
  const removals: Record<string, (store: ReturnType<typeof make>) => Effect.Effect<unknown, unknown, GhostDB>> = {
    delete: (store) => store.delete("a"),
    deleteMany: (store) => store.deleteMany(["b", "a"]),
    put: (store) => store.put("a", "own"),
    refresh: (store) => store.refresh("a", Effect.succeed("own")),
    keepStale: (store) => store.expire("a", { keepStale: true }),
    invalidating: (store) => store.invalidating("a")(Effect.void),
    "invalidating in a transaction": (store) => Transactions.around(store.invalidating("a")(Effect.void))
  }
  /** What two tenants have left, of whom the first has loaded the key and the second has put it. */
  const leftBy = (store: ReturnType<typeof make>, removal: Effect.Effect<unknown, unknown, GhostDB>) =>
    Effect.gen(function* () {
      yield* GhostDB.withNamespace(store.getOrElse("a", Effect.succeed("row")), "acme")
      yield* GhostDB.withNamespace(store.put("a", "cart"), "globex")
      const exit = yield* Effect.exit(Effect.provide(removal, Logger.layer([])))
      const left = yield* Effect.forEach(["acme", "globex"], (tenant) => GhostDB.withNamespace(store.get("a"), tenant))
      return [...left.map(Option.getOrNull), Exit.hasDies(exit) ? "refused" : exit._tag]
    })

  test("reaches the tenants of another object for the same store", function* () {
    assert.deepStrictEqual(yield* leftBy(make(), make().delete("a")), [null, "cart", "refused"])
  })

  for (const [name, remove] of Object.entries(removals)) {
    test(`by ${name} leaves written values, and ends the loaded ones unless it is meant for none`, function* () {
      const [usual, optional] = [make(), make({ namespace: "optional" })]
      assert.deepStrictEqual(yield* leftBy(optional, remove(optional)), ["row", "cart", "Success"])
      assert.deepStrictEqual(yield* leftBy(usual, GhostDB.withoutNamespace(remove(usual))), ["row", "cart", "Success"])
      const first = name.startsWith("invalidating") ? "row" : null
      const end = name === "put" || name === "refresh" ? "Success" : "refused"
      assert.deepStrictEqual(yield* leftBy(usual, remove(usual)), [first, "cart", end])
    })
  }
})

test("while a tenant's removal waits for its retry, its client hides the loaded entry, and not a written one", function* () {
  const cluster = yield* TestCluster
  yield* Effect.all([load("old"), sessions.put("b", "cart")])
  const refusal = { reply: "", status: 429 }
  for (const node of cluster.nodes) yield* cluster.inject(node, refusal, { command: ["delete", "put", "add"] })
  yield* GhostDB.withNamespace(
    Effect.all([Effect.flip(sessions.delete("a")), Effect.flip(sessions.delete("b"))]),
    "acme"
  )
  assert.deepStrictEqual(yield* withoutNamespace(Effect.all([sessions.get("a"), sessions.get("b")])), [
    Option.none(),
    Option.some("cart")
  ])
  assert.strictEqual(yield* withoutNamespace(load("new")), "new")
  yield* Effect.andThen(cluster.heal(), TestClock.adjust("5 seconds"))
  assert.deepStrictEqual(yield* withoutNamespace(Effect.all([load("newer"), load("newest")])), ["newer", "newer"])
})

for (const [name, expire] of Object.entries({ tag: "expireTags", store: "clear" })) {
  for (const isNear of [false, true]) {
    test(`while a tenant's expiry of a ${name} waits, its client hides only what it will end${isNear ? ", in memory too" : ""}`, function* () {
      const rows = GhostDB.store("tagged", Schema.String, { ttl: "1 hour", tags: ["all"], clearable: true })
      const cluster = yield* TestCluster
      const outside = (row: string) => rows.getOrElse("a", Effect.succeed(row))
      const all = (row: string) =>
        Effect.all([
          outside(row),
          GhostDB.withNamespace(outside(row), "globex"),
          rows.getOrElse("b", Effect.succeed(row))
        ])
      const program = Effect.gen(function* () {
        yield* Effect.all([rows.put("b", "cart"), all("old"), all("old"), all("old")])
        for (const node of cluster.nodes)
          yield* cluster.inject(node, { reply: "", status: 429 }, { command: ["delete", "put", "add"] })
        yield* Effect.flip(GhostDB.withNamespace(expire === "clear" ? rows.clear : rows.expireTags(["all"]), "acme"))
        assert.deepStrictEqual(yield* all("new"), ["new", "old", "cart"])
        yield* Effect.andThen(cluster.heal(), TestClock.adjust("10 seconds"))
        assert.deepStrictEqual([yield* outside("newer"), yield* outside("newest")], ["newer", "newer"])
      })
      const near = NearCache.layer({ capacity: 100, ttl: "1 hour", consistent: false })
      yield* Effect.provide(withoutNamespace(isNear ? Effect.provide(program, near) : program), Logger.layer([]))
    })
  }
}

test("a read inside a write gets no old value from the other side of the border", function* () {
  const rows = GhostDB.store("bordered", Schema.String, { ...options, tags: ["all"] })
  const inAcme = GhostDB.withNamespace("acme")
  const outside = (row: string) => GhostDB.withoutNamespace(rows.getOrElse("a", Effect.succeed(row)))
  const inside = (row: string) => inAcme(rows.getOrElse("a", Effect.succeed(row)))
  const writes: ReadonlyArray<Effect.Effect<string, unknown, GhostDB>> = [
    inAcme(rows.invalidating("a")(outside("new"))),
    inAcme(GhostDB.invalidatingTags(["all"])(outside("new"))),
    rows.invalidating("a")(inside("new")),
    untrackedTransaction()(
      Effect.andThen(Effect.andThen(rows.delete("a"), Transactions.outside(inside("old"))), inside("new"))
    )
  ]
  for (const write of writes) {
    yield* Effect.all([outside("old"), inside("old")])
    assert.strictEqual(yield* Effect.provide(write, Logger.layer([])), "new")
  }
})
