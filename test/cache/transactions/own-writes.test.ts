/** An invalidation works in an untracked transaction, with a row as its key, and for the reads inside its write. */
import { assert, describe, it } from "@effect/vitest"
import { Cause, Deferred, Effect, Exit, Fiber, Logger, Option, Schema } from "effect"
import { GhostDB, GhostDBTest, Transactions } from "../../../src/index.ts"
import { untrackedTransaction } from "../../support/untracked.ts"

type Act<A = unknown> = Effect.Effect<A, unknown, GhostDB>
type Around = <A>(write: Act<A>) => Act<A>

const test = (name: string, body: () => Generator<Act, void, never>) =>
  it.effect(name, () => Effect.gen(body).pipe(Effect.provide(GhostDBTest), Effect.provide(Logger.layer([]))))

const defectOf = (effect: Act) =>
  Effect.map(Effect.exit(effect), (exit) =>
    Exit.isFailure(exit) && Cause.hasDies(exit.cause) ? String(Cause.squash(exit.cause)) : "no defect"
  )

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags: ["prices"], clearable: true })
const plain = GhostDB.forSchema(Schema.Number, { prefix: "plain:", ttl: "1 hour" })
const price = (row: number) => prices.getOrElse("tea", Effect.succeed(row))

describe("in an untracked transaction", () => {
  const removals: Record<string, Act> = {
    invalidating: Effect.void.pipe(prices.invalidating("tea")),
    delete: prices.delete("tea"),
    expire: prices.expire("tea", { keepStale: true }),
    refresh: prices.refresh("tea", Effect.succeed(120))
  }
  const nestings: Record<string, (transaction: Around) => Around> = {
    "at its top": () => (body) => body,
    "in a savepoint": (transaction) => transaction,
    "in another client's transaction": () => untrackedTransaction(),
    "in a tracked transaction": () => Transactions.around
  }
  describe.each(Object.entries(removals))("%s", (_, removal) => {
    for (const [where, nest] of Object.entries(nestings)) {
      test(`${where} ends the old row that another caller has cached before the commit`, function* () {
        const transaction = untrackedTransaction()
        const inside = yield* transaction(
          Effect.all([nest(transaction)(removal), Transactions.outside(price(100)), price(120)])
        )
        assert.deepStrictEqual([inside[1], inside[2], yield* price(120)], [100, 120, 120])
      })
    }
  })

  test("the result of a cached function ends too", function* () {
    let row = 100
    const priceOf = GhostDB.memoize("priceOf", (_: string) => Effect.sync(() => row), {
      args: Schema.String,
      schema: Schema.Number,
      ttl: "1 hour"
    })
    yield* untrackedTransaction()(Effect.andThen(priceOf.delete("tea"), Transactions.outside(priceOf("tea"))))
    row = 120
    assert.strictEqual(yield* priceOf("tea"), 120)
  })

  test("a read gets no loaded value of a tag that the transaction has expired", function* () {
    const reads = Effect.all([GhostDB.expireTags(["prices"]), Transactions.outside(price(100)), price(120)])
    assert.strictEqual((yield* untrackedTransaction()(reads))[2], 120)
  })

  test("a rollback leaves no uncommitted row, and the next transaction has its hits", function* () {
    const transaction = untrackedTransaction()
    yield* Effect.flip(transaction(Effect.all([prices.delete("tea"), price(120), Effect.fail("rolled back")])))
    assert.strictEqual(yield* price(100), 100)
    assert.strictEqual(yield* transaction(price(0)), 100)
  })
})

describe("a read inside invalidating", () => {
  const writes: Record<string, Around> = {
    "of its key": prices.invalidating("tea"),
    "of its tag": GhostDB.invalidatingTags(["prices"]),
    "inside another invalidating": (write) => write.pipe(prices.invalidating("milk"), prices.invalidating("tea"))
  }
  describe.each(Object.entries(writes))("%s", (_, invalidating) => {
    test("gets the new row", function* () {
      yield* price(100)
      const many = prices.getOrElseMany(["tea"], () => Effect.succeed(new Map([["tea", 120]])))
      assert.deepStrictEqual(
        yield* invalidating(Effect.all([price(120), many, prices.get("tea"), prices.request("tea")])),
        [120, new Map([["tea", 120]]), Option.none(), Option.none()]
      )
    })

    test("joins no earlier load", function* () {
      const [began, slow] = [yield* Deferred.make<void>(), yield* Deferred.make<number>()]
      const load = Effect.andThen(Deferred.succeed(began, undefined), Deferred.await(slow))
      const earlier = yield* Effect.forkChild(prices.getOrElse("tea", load))
      yield* Deferred.await(began)
      assert.strictEqual(yield* invalidating(price(120)), 120)
      yield* Fiber.interrupt(earlier)
    })

    test("gets a written value, which may have no other source", function* () {
      yield* prices.put("tea", 100)
      assert.strictEqual(yield* invalidating(price(0)), 100)
    })
  })

  test("gets plain JSON, which another process may have written", function* () {
    yield* GhostDB.put("plain:cart", 3)
    assert.strictEqual(yield* plain.getOrElse("cart", Effect.succeed(0)).pipe(plain.invalidating("cart")), 3)
  })

  describe("of plain JSON", () => {
    const storeWith = (options: { readonly transactional?: boolean } = {}) =>
      GhostDB.forSchema(Schema.Number, { prefix: "plain:", ttl: "1 hour", ...options })
    const readBack = (store: typeof plain) =>
      store.getOrElse("tea", Effect.succeed(120)).pipe(store.invalidating("tea"))

    test("gets the new row if the process only loads the store's values", function* () {
      const store = storeWith()
      yield* store.getOrElse("tea", Effect.succeed(100))
      assert.strictEqual(yield* readBack(store), 120)
    })

    test("gets the stored value if the process also puts some", function* () {
      const store = storeWith()
      yield* Effect.all([store.getOrElse("tea", Effect.succeed(0)), store.put("tea", 100)])
      assert.strictEqual(yield* readBack(store), 100)
    })

    test("goes by the option transactional", function* () {
      const [rows, carts] = [storeWith({ transactional: true }), storeWith({ transactional: false })]
      assert.strictEqual(yield* Effect.andThen(rows.put("tea", 100), readBack(rows)), 120)
      assert.strictEqual(yield* Effect.andThen(carts.getOrElse("tea", Effect.succeed(100)), readBack(carts)), 100)
    })
  })

  test("stores and hits other keys", function* () {
    const write = prices.invalidating("milk")
    assert.deepStrictEqual([yield* write(price(100)), yield* write(price(0))], [100, 100])
  })
})

describe("a whole row as the key", () => {
  const Member = Schema.Struct({ team: Schema.Number, user: Schema.Number })
  const roles = GhostDB.store("role", Schema.String, { key: Member, ttl: "1 hour" })
  const row = { team: 1, user: 7, role: "guest" }
  const removals: Record<string, Act> = {
    invalidating: Effect.void.pipe(roles.invalidating(row)),
    invalidatingMany: Effect.void.pipe(roles.invalidatingMany([row])),
    delete: roles.delete(row),
    deleteMany: roles.deleteMany([row]),
    expire: roles.expire(row, { keepStale: true })
  }
  for (const [name, removal] of Object.entries(removals)) {
    test(`ends the entry by ${name}`, function* () {
      const role = (is: string) => roles.getOrElse({ team: 1, user: 7 }, Effect.succeed(is))
      yield* Effect.all([role("admin"), removal])
      assert.strictEqual(yield* role("guest"), "guest")
    })
  }

  const Team = Schema.Struct({ team: Schema.Number })
  const either = GhostDB.store("either", Schema.String, { key: Schema.Union([Team, Member]), ttl: "1 hour" })
  const unfit: Record<string, Around> = {
    "a member of another type": roles.invalidating({ team: "1", user: 7 } as never),
    "a row that has two keys of a union": either.invalidating(row),
    "a row for a store without a key schema": prices.invalidating(row as never),
    "a number for a plain store": plain.invalidating(7 as never)
  }
  for (const [name, invalidating] of Object.entries(unfit)) {
    test(`${name} is refused before the write runs`, function* () {
      let hasRun = false
      assert.match(yield* defectOf(invalidating(Effect.sync(() => (hasRun = true)))), /key/)
      assert.isFalse(hasRun)
    })
  }
})

describe("in a tracked transaction", () => {
  const writes: Record<string, Act> = {
    put: prices.put("tea", 1),
    add: prices.add("tea", 1),
    putMany: prices.putMany([["tea", 1]]),
    addMany: plain.addMany([["tea", 1]])
  }
  for (const [name, write] of Object.entries(writes)) {
    test(`${name} is a defect that names the choice`, function* () {
      assert.match(yield* defectOf(Transactions.around(write)), /transactional: false.*transactional: true/)
    })
  }
})
