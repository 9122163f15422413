/** A value that is put in an untracked transaction: a read with a load gets it only once the transaction has committed. */
import { assert, describe, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Layer, Logger, Option, Request, RequestResolver, Schema, Scope } from "effect"
import { GhostDB, NearCache, Resolver, Transactions } from "effect-ghostdb"
import { untrackedTransaction } from "../../support/untracked.ts"

type Act<A = unknown> = Effect.Effect<A, unknown, GhostDB>

/** Runs an effect with another client, in no transaction. */
type Elsewhere = <A>(effect: Act<A>) => Act<A>

const options = { ttl: "1 hour", clearable: true, namespace: "optional", readTimeout: "1 minute" } as const
const rows = GhostDB.store("row", Schema.String, { ...options, tags: ["all"], staleFor: "1 hour" })
const pages = GhostDB.store("page", Schema.String, options)
const plain = GhostDB.forSchema(Schema.String, { prefix: "plain:", ttl: "1 hour", readTimeout: "1 minute" })
const exact = GhostDB.forSchema(Schema.String, { prefix: "exact:", expiry: "exact", ...options })
const row = Effect.succeed("row")
const rollback = Effect.fail("rollback")

/** Runs a write in a transaction that rolls back. */
const rolledBack = (write: Act) => Effect.exit(untrackedTransaction()(Effect.andThen(write, rollback)))

class RowOf extends Request.Class<{ readonly id: string }, string> {}

const resolver = Resolver.cached(
  RequestResolver.fromFunction<RowOf>(() => "row"),
  { store: rows, key: ({ id }) => id }
)

const writes: Record<string, Act> = {
  put: rows.put("a", "put"),
  putMany: rows.putMany([["a", "put"]]),
  add: rows.add("a", "put"),
  addMany: rows.addMany([["a", "put"]]),
  "an add in place of an invalidated entry": Effect.all([
    Transactions.outside(Effect.andThen(rows.getOrElse("a", row), GhostDB.expireTags(["all"]))),
    rows.add("a", "put")
  ])
}

const reads: Record<string, Act<string | undefined>> = {
  getOrElse: rows.getOrElse("a", row),
  "a load that builds on the previous value": rows.getOrElse("a", (previous) =>
    Effect.succeed(Option.getOrElse(previous, () => "row"))
  ),
  "a load under a lock": rows.getOrElse("a", row, { lock: true }),
  "a load with a timeout": rows.getOrElse("a", row, { timeout: { hard: "1 minute" } }),
  getOrElseMany: Effect.map(
    rows.getOrElseMany(["a", "b"], (ids) => Effect.succeed(new Map(ids.map((id) => [id, "row"])))),
    (all) => all.get("a")
  ),
  lookup: Effect.map(rows.lookup("a", row), ({ value }) => value),
  "a cached resolver": Effect.request(new RowOf({ id: "a" }), resolver),
  "an outer load": pages.getOrElse("a", rows.getOrElse("a", row))
}

const ends: Record<string, (write: Act) => Act> = {
  "a failure": rolledBack,
  "a defect": (write) => Effect.exit(untrackedTransaction()(Effect.andThen(write, Effect.die("defect")))),
  "an interruption": Effect.fnUntraced(function* (write) {
    const hasWritten = yield* Deferred.make<void>()
    const body = Effect.all([write, Deferred.succeed(hasWritten, undefined), Effect.never])
    const fiber = yield* Effect.forkChild(untrackedTransaction()(body))
    yield* Effect.andThen(Deferred.await(hasWritten), Fiber.interrupt(fiber))
  }),
  "a COMMIT that fails": (write) => Effect.exit(untrackedTransaction(Effect.die("deferred constraint"))(write)),
  "a savepoint that rolls back in a transaction that commits": (write) => {
    const transaction = untrackedTransaction()
    return transaction(Effect.all([rows.put("a", "first"), Effect.exit(transaction(Effect.andThen(write, rollback)))]))
  },
  "a savepoint that is released in a transaction that rolls back": (write) => {
    const transaction = untrackedTransaction()
    return Effect.exit(transaction(Effect.andThen(transaction(write), rollback)))
  },
  "the rollback of an outer transaction on another database": (write) => rolledBack(untrackedTransaction()(write)),
  "the rollback of an inner transaction on another database": (write) => untrackedTransaction()(rolledBack(write))
}

/** `clients` gives two clients of an empty cache. */
export const uncommittedPutsContract = (
  clients: Effect.Effect<readonly [GhostDB["Service"], GhostDB["Service"]], unknown, Scope.Scope>
) => {
  const test = (
    name: string,
    body: (elsewhere: Elsewhere) => Effect.gen.Return<void, unknown, GhostDB | Scope.Scope>
  ) =>
    it.live(name, () =>
      Effect.flatMap(clients, ([own, other]) =>
        Effect.gen(() => body((effect) => Transactions.outside(Effect.provideService(effect, GhostDB, other)))).pipe(
          Effect.provideService(GhostDB, own)
        )
      ).pipe(Effect.scoped, Effect.provide(Logger.layer([])))
    )
  const read = rows.getOrElse("a", row)
  const both = <A>(elsewhere: Elsewhere, effect: Act<A>) => Effect.all([effect, elsewhere(effect)])
  const assertWithheld = Effect.fnUntraced(function* (elsewhere: Elsewhere) {
    assert.deepStrictEqual(yield* both(elsewhere, read), ["row", "row"])
    assert.deepStrictEqual(yield* both(elsewhere, rows.get("a")), [Option.some("put"), Option.some("put")])
  })

  describe.each(Object.entries(writes))("%s", (_, write) => {
    test("is withheld from loads after a rollback, and stays", function* (elsewhere) {
      yield* Effect.andThen(rolledBack(write), assertWithheld(elsewhere))
    })

    test("is served after the commit, and not before", function* (elsewhere) {
      yield* untrackedTransaction()(Effect.andThen(write, Transactions.outside(assertWithheld(elsewhere))))
      assert.deepStrictEqual(yield* both(elsewhere, read), ["put", "put"])
    })
  })

  describe.each(Object.entries(reads))("%s", (_, read) => {
    test("neither serves nor overwrites a value that was rolled back", function* (elsewhere) {
      yield* rolledBack(rows.put("a", "put"))
      assert.deepStrictEqual(yield* both(elsewhere, read), ["row", "row"])
      yield* assertWithheld(elsewhere)
    })

    test("keeps nothing from before the commit", function* (elsewhere) {
      const before = yield* untrackedTransaction()(Effect.andThen(rows.put("a", "put"), elsewhere(read)))
      assert.deepStrictEqual([before, ...(yield* both(elsewhere, read))], ["row", "put", "put"])
    })
  })

  for (const [name, end] of Object.entries(ends)) {
    test(`a put is withheld after ${name}`, function* (elsewhere) {
      yield* Effect.andThen(end(rows.put("a", "put")), assertWithheld(elsewhere))
    })
  }

  test("a put is served after its savepoint and the transactions of two databases have committed", function* (elsewhere) {
    const transaction = untrackedTransaction()
    yield* untrackedTransaction()(transaction(transaction(rows.put("a", "put"))))
    assert.deepStrictEqual(yield* both(elsewhere, read), ["put", "put"])
  })

  test("a transaction reads its own put, unless a savepoint has taken that back", function* () {
    const transaction = untrackedTransaction()
    const undone = Effect.exit(transaction(Effect.andThen(rows.put("a", "undone"), rollback)))
    const body = Effect.all([rows.put("a", "put"), read, transaction(read), undone, read, rows.put("a", "put")])
    const seen = yield* Effect.flip(transaction(Effect.flatMap(body, Effect.fail)))
    // The next transaction has the same connection.
    const next = yield* transaction(read)
    assert.deepStrictEqual([Object(seen)[1], Object(seen)[2], Object(seen)[4], next], ["put", "put", "row", "row"])
  })

  test("refresh stores nothing", function* (elsewhere) {
    yield* rolledBack(rows.refresh("a", Effect.succeed("put")))
    assert.deepStrictEqual(yield* both(elsewhere, read), ["row", "row"])
  })

  for (const [name, get] of Object.entries({ get: rows.get("a"), request: rows.request("a") })) {
    test(`an outer load does not keep what its ${name} has found before a rollback`, function* (elsewhere) {
      const page = pages.getOrElse("a", pages.getOrElse("b", Effect.map(get, Option.getOrThrow)))
      yield* rolledBack(Effect.andThen(rows.put("a", "put"), elsewhere(page)))
      for (const key of ["a", "b"]) assert.strictEqual(yield* pages.getOrElse(key, row), "row")
    })
  }

  test("a load does not keep what it has put and read in a transaction that it rolls back", function* () {
    const body = Effect.flatMap(Effect.andThen(rows.put("a", "put"), read), Effect.fail)
    assert.strictEqual(
      yield* pages.getOrElse("a", Effect.map(Effect.flip(untrackedTransaction()(body)), String)),
      "put"
    )
    assert.strictEqual(yield* pages.getOrElse("a", row), "row")
  })

  const invalidations: Record<string, Act> = {
    delete: rows.delete("a"),
    expireTags: GhostDB.expireTags(["all"]),
    clear: rows.clear,
    "expire with keepStale": rows.expire("a", { keepStale: true }),
    "expireTags with keepStale": GhostDB.expireTags(["all"], { keepStale: true }),
    refresh: rows.refresh("a", row)
  }
  for (const [name, invalidation] of Object.entries(invalidations)) {
    test(`${name} brings the hits back, and leaves no stale or previous value`, function* (elsewhere) {
      yield* Effect.andThen(rolledBack(rows.put("a", "put")), elsewhere(invalidation))
      assert.strictEqual(yield* rows.getOrElse("a", (old) => Effect.succeed(Option.getOrElse(old, () => "row"))), "row")
      assert.strictEqual(yield* rows.getOrElse("a", Effect.succeed("miss")), "row")
    })
  }

  const laterWrites: Record<string, readonly [write: Act, found: Option.Option<string>, read: string]> = {
    put: [rows.put("a", "later"), Option.some("later"), "later"],
    delete: [rows.delete("a"), Option.none(), "row"],
    expireTags: [GhostDB.expireTags(["all"]), Option.none(), "row"],
    "put that rolls back": [rolledBack(rows.put("a", "later")), Option.some("later"), "row"]
  }
  for (const [name, [write, found, value]] of Object.entries(laterWrites)) {
    test(`the commit leaves another's later ${name} as it is`, function* (elsewhere) {
      // A fiber without the transaction's context, as in another process.
      const later = Effect.promise(() => Effect.runPromise(elsewhere(write) as Effect.Effect<unknown>))
      yield* untrackedTransaction()(Effect.andThen(rows.put("a", "put"), later))
      assert.deepStrictEqual([yield* rows.get("a"), yield* read], [found, value])
    })
  }

  test("a put after the transaction's own removal is served after the commit", function* (elsewhere) {
    yield* untrackedTransaction()(Effect.all([rows.delete("a"), GhostDB.expireTags(["all"]), rows.put("a", "put")]))
    assert.deepStrictEqual(yield* both(elsewhere, read), ["put", "put"])
  })

  test("a counter goes on through rollbacks", function* () {
    const count = Effect.flatMap(rows.get("a"), (old) => rows.put("a", `${Option.getOrElse(old, () => "")}x`))
    for (const _ of [1, 2, 3]) yield* Effect.andThen(rolledBack(count), read)
    assert.deepStrictEqual([yield* rows.add("a", "other"), yield* rows.get("a")], ["NOT_STORED", Option.some("xxx")])
  })

  test("transactional: false and Transactions.outside put for good", function* (elsewhere) {
    const counters = GhostDB.store("counter", Schema.String, { ...options, transactional: false })
    yield* rolledBack(Effect.all([counters.put("a", "put"), Transactions.outside(rows.put("a", "put"))]))
    assert.deepStrictEqual(yield* elsewhere(Effect.all([counters.getOrElse("a", row), read])), ["put", "put"])
  })

  test("each tenant's put has the fate of its own transaction", function* (elsewhere) {
    const [inAcme, inGlobex] = [GhostDB.withNamespace("acme"), GhostDB.withNamespace("globex")]
    yield* rolledBack(inAcme(rows.put("a", "put")))
    yield* untrackedTransaction()(inGlobex(rows.put("a", "put")))
    yield* inAcme(assertWithheld(elsewhere))
    assert.deepStrictEqual(yield* inGlobex(both(elsewhere, read)), ["put", "put"])
  })

  test("a store without a version has the same rule", function* (elsewhere) {
    yield* Effect.all([rolledBack(exact.put("a", "put")), untrackedTransaction()(exact.put("b", "put"))])
    const all = Effect.forEach(["a", "b"], (key) => exact.getOrElse(key, row))
    assert.deepStrictEqual(yield* elsewhere(all), ["row", "put"])
  })

  test("a store with another automatic version has the same rule", function* (elsewhere) {
    const wider = GhostDB.store("row", Schema.NullOr(Schema.String), options)
    yield* Effect.all([rolledBack(rows.put("a", "put")), untrackedTransaction()(rows.put("b", "put"))])
    const all = Effect.forEach(["a", "b"], (key) => wider.getOrElse(key, row))
    assert.deepStrictEqual(yield* elsewhere(all), ["row", "put"])
    yield* assertWithheld(elsewhere)
  })

  test("a near cache withholds the value too, and sees the commit", function* (elsewhere) {
    const near = yield* elsewhere(
      Effect.provideService(Layer.build(NearCache.layer({ capacity: 100 })), Scope.Scope, yield* Effect.scope)
    )
    const twice = Transactions.outside(Effect.provide(Effect.all([rows.get("a"), read, read]), near))
    const before = yield* untrackedTransaction()(Effect.andThen(rows.put("a", "put"), twice))
    assert.deepStrictEqual(before, [Option.some("put"), "row", "row"])
    assert.deepStrictEqual(yield* twice, [Option.some("put"), "put", "put"])
  })

  describe("plain JSON, for the client that has put it,", () => {
    const read = plain.getOrElse("a", row)

    test("is withheld after a rollback, and stays", function* () {
      yield* rolledBack(Effect.andThen(plain.put("a", "put"), plain.add("a", "refused")))
      assert.deepStrictEqual([yield* read, yield* read, yield* plain.get("a")], ["row", "row", Option.some("put")])
    })

    test("is served after a commit, also if an equal value was rolled back", function* () {
      const page = Transactions.outside(pages.getOrElse("a", read))
      yield* rolledBack(plain.put("a", "put"))
      const before = yield* untrackedTransaction()(Effect.andThen(plain.put("a", "put"), page))
      assert.deepStrictEqual([before, yield* read, yield* page], ["row", "put", "put"])
    })

    test("is not hidden by an add that is refused", function* () {
      yield* Effect.andThen(plain.put("a", "put"), rolledBack(plain.add("a", "put")))
      assert.strictEqual(yield* read, "put")
    })

    test("hides no later put, and no equal value that is loaded after an invalidation", function* (elsewhere) {
      const later: ReadonlyArray<readonly [Act, string]> = [
        [elsewhere(plain.put("a", "later")), "later"],
        [plain.put("a", "put"), "put"],
        [Effect.andThen(elsewhere(plain.delete("a")), plain.getOrElse("a", Effect.succeed("put"))), "put"]
      ]
      for (const [write, value] of later) {
        yield* Effect.andThen(rolledBack(plain.put("a", "put")), write)
        assert.strictEqual(yield* read, value)
      }
    })
  })
}
