/** What `GhostDB.store` and `GhostDB.memoize` do differently from `forSchema`, and `lookup`. */
import { describe, expect, it } from "@effect/vitest"
import { Duration, Effect, Fiber, Option, Schema } from "effect"
import { GhostDB, type LookupResult, TestCluster, Transactions } from "effect-ghostdb"
import { all, settle } from "../../support/cache.ts"
import { pass, refuse, test } from "../../support/logged.ts"

const ttl = "1 minute"
const User = Schema.Struct({ name: Schema.String, nick: Schema.optional(Schema.String) })
const users = GhostDB.store("user", User, { ttl })
const texts = GhostDB.store("text", Schema.String, { ttl })
const text = (key: string, row: string) => texts.getOrElse(key, Effect.succeed(row))

it("untyped code is told what is missing", () => {
  expect(() => GhostDB.store("user", User, {} as never)).toThrow(/ttl is required/)
  expect(() => GhostDB.store(User as never, { ttl } as never, undefined as never)).toThrow(/first argument is a name/)
  expect(() => GhostDB.memoize("f", () => Effect.succeed(1), { ttl } as never)).toThrow(/args is the Schema/)
})

describe("a load gives what a hit would", () => {
  const row = { name: "Ann", password: "secret" }
  const load = Effect.succeed(row)
  const calls: Record<string, Effect.Effect<unknown, unknown, GhostDB | TestCluster>> = {
    getOrElse: users.getOrElse("1", load),
    getOrElseMany: Effect.map(
      users.getOrElseMany(["1"], () => Effect.succeed({ 1: row })),
      (found) => found.get("1")
    ),
    refresh: users.refresh("1", load),
    "a load with a timeout": users.getOrElse("1", load, { timeout: { hard: "1 second" } }),
    "a transaction": Transactions.around(users.getOrElse("1", load)),
    "an outage": Effect.andThen(refuse("get"), users.getOrElse("1", load)),
    memoize: GhostDB.memoize("find", (_: number) => load, { args: Schema.Tuple([Schema.Number]), schema: User, ttl })(1)
  }
  for (const [name, call] of Object.entries(calls))
    test(`in ${name}`, () => Effect.map(call, (user) => expect(user).toStrictEqual({ name: "Ann" })))

  test("for a member that is undefined", () =>
    Effect.gen(function* () {
      const read = users.getOrElse("1", Effect.succeed({ name: "Ann", nick: undefined }))
      expect(yield* read).toStrictEqual(yield* read)
    }))

  test("for a value that cannot be stored", () =>
    Effect.gen(function* () {
      expect(yield* users.getOrElse("1", Effect.succeed({ ...row, name: "\ud83d" }))).toStrictEqual({ name: "\ud83d" })
    }))
})

describe("a read does not fail", () => {
  test("for any string as its key, each of which has its own entry", () =>
    Effect.gen(function* () {
      const keys = ["", '""', "\ud800", "\ud801", "\ufffd", "\u0001tag:a", '\u0002"\\ud800"']
      for (const [at, key] of keys.entries()) yield* text(key, `${at}`)
      for (const [at, key] of keys.entries()) expect(yield* text(key, "loaded")).toBe(`${at}`)
    }))

  test("for keys that do not fit their schema, which share no entry", (logged) =>
    Effect.gen(function* () {
      const lists = GhostDB.store("list", Schema.Number, { ttl, key: Schema.Struct({ page: Schema.Int }) })
      const keys = [{ page: 1.5 }, { page: 2.5 }, { page: 3 }]
      const found = yield* lists.getOrElseMany(keys, {
        rows: (keys) => Effect.succeed(keys.map(({ page }) => page)),
        key: (page) => ({ page })
      })
      expect([...found.values()]).toEqual([1.5, 2.5, 3])
      expect(yield* lists.getOrElse({ page: 1.5 }, Effect.succeed(7))).toBe(7)
      expect(yield* lists.get({ page: 1.5 })).toEqual(Option.none())
      const half = GhostDB.memoize("half", (n: number) => Effect.succeed(n / 2), {
        args: Schema.Tuple([Schema.Int]),
        schema: Schema.Number,
        ttl
      })
      expect([yield* half(0.5), yield* half(1.5)]).toEqual([0.25, 0.75])
      expect(logged("because of its key")).toHaveLength(2)
    }))

  test("for a value that does not fit its schema, or an entry that another program wrote", () =>
    Effect.gen(function* () {
      const counts = GhostDB.store("count", Schema.Int, { ttl })
      const read = counts.getOrElse("1", Effect.succeed(0.5))
      expect(yield* Effect.all([read, read], all)).toEqual([0.5, 0.5])
      yield* GhostDB.put("text:1", { other: "program" })
      expect([yield* text("1", "a"), yield* text("1", "b")]).toEqual(["a", "a"])
    }))

  test("in an outage, unless the store asks for that", () =>
    Effect.gen(function* () {
      yield* refuse("get")
      expect([yield* texts.get("1"), yield* texts.request("1")]).toEqual([Option.none(), Option.none()])
      const strict = GhostDB.store("text", Schema.String, { ttl, onOutage: "fail" })
      expect((yield* Effect.flip(strict.get("1")))._tag).toBe("NoMoreServers")
    }))
})

test("a store of forSchema with the same prefix ends its entries, as during a deploy", () =>
  Effect.gen(function* () {
    const keys = ["7", "", "null", '{"page":1}']
    yield* texts.putMany(keys.map((key) => [key, "old"] as const))
    yield* GhostDB.forSchema(Schema.String, { prefix: "text:" }).deleteMany(keys)
    expect((yield* texts.getSomes(keys)).size).toBe(0)
  }))

test("the stores text and text:draft share no entries", () =>
  Effect.gen(function* () {
    yield* texts.put("draft:7", "other")
    expect(yield* GhostDB.store("text:draft", Schema.String, { ttl }).get("7")).toEqual(Option.none())
  }))

describe("a node that hangs", () => {
  const keys = Array.from({ length: 30 }, (_, at) => `${at}`)
  const rows = (row: string) =>
    Effect.map(
      texts.getOrElseMany(keys, (keys) => Effect.succeed(keys.map((key) => [key, row] as const))),
      (found) => [...found.values()]
    )

  test("delays the first read by half a second and later ones not at all, while the other nodes serve their keys", () =>
    Effect.gen(function* () {
      yield* rows("cached")
      yield* (yield* TestCluster).inject("node-1", "hang")
      const first = yield* Effect.forkChild(rows("loaded"))
      yield* pass(400)
      expect(yield* Effect.sync(() => Option.fromNullishOr(first.pollUnsafe()))).toEqual(Option.none())
      yield* pass(100)
      const values = yield* Fiber.join(first)
      expect(new Set(values)).toEqual(new Set(["cached", "loaded"]))
      expect(yield* rows("loaded")).toEqual(values)
      expect(yield* Effect.forEach(keys, (key) => text(key, "loaded"))).toEqual(values)
    }))

  test("delays no later read even if all nodes hang, and serves hits again once it recovers", () =>
    Effect.gen(function* () {
      const { heal, inject, nodes } = yield* TestCluster
      yield* rows("cached")
      for (const node of nodes) yield* inject(node, "hang")
      yield* Effect.andThen(Effect.forkChild(rows("loaded")), pass(500))
      for (let step = 0; step < 60; step++) {
        const read = yield* Effect.forkChild(text("1", "loaded"))
        yield* pass(200)
        expect(Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(read.pollUnsafe())))).toBe(true)
      }
      yield* heal()
      for (let step = 0; step < 10; step++) yield* pass(500)
      expect(yield* text("1", "loaded")).toBe("cached")
    }))

  test("is replaced by a fallback node, although no read waits for it", () =>
    Effect.gen(function* () {
      yield* (yield* TestCluster).inject("node-1", "hang")
      yield* Effect.forkChild(rows("first"))
      for (let step = 0; step < 10; step++) yield* pass(500)
      yield* rows("first")
      expect(new Set(yield* rows("second"))).toEqual(new Set(["first"]))
    }))
})

for (const lock of [false, true]) {
  test(`a batch that gives its entries hundreds of tags is named once, with lock: ${lock}`, (logged) =>
    Effect.gen(function* () {
      const tagged = (count: number) => GhostDB.dependsOn(Array.from({ length: count }, (_, at) => `row:${at}`))
      const batch = (keys: ReadonlyArray<string>, count: number) =>
        texts.getOrElseMany(
          keys,
          (keys) =>
            Effect.as(
              tagged(count),
              keys.map((key) => [key, key] as const)
            ),
          { lock }
        )
      yield* Effect.all([batch(["a", "b"], 20), batch(["c"], 300)])
      expect(logged("hundreds")).toEqual([])
      yield* Effect.all([batch(["d", "e", "f"], 300), batch(["g", "h", "i"], 300)])
      expect(logged('a batch of the store "text"')).toHaveLength(1)
    }))
}

describe("lookup", () => {
  const seconds = (time: Option.Option<Duration.Duration>) => Option.getOrNull(Option.map(time, Duration.toSeconds))
  const shown = ({ age, outcome, timeLeft, value }: LookupResult<string>) => [
    value,
    outcome,
    seconds(age),
    seconds(timeLeft)
  ]

  test("gives the outcome, the age and the time left", () =>
    Effect.gen(function* () {
      const look = (row: string, options = {}) =>
        Effect.map(texts.lookup("1", Effect.succeed(row), { staleFor: "1 hour", ...options }), shown)
      const miss = ["a", "miss", 0, 60]
      expect(yield* Effect.all([look("a"), look("a"), look("a")], all)).toEqual([miss, miss, miss])
      yield* pass(20_000)
      const hit = ["a", "hit", 20, 40]
      expect(yield* Effect.all([look("b"), look("b")], all)).toEqual([hit, hit])
      yield* pass(50_000)
      expect(yield* look("b")).toEqual(["a", "stale", 70, 0])
      yield* Effect.andThen(settle, pass(70_000))
      expect(yield* look("c", { timeout: { soft: "1 second" } })).toEqual(["c", "miss", 0, 60])
      expect(yield* Transactions.around(look("d"))).toEqual(["d", "miss", 0, null])
    }))

  test("gives no time left to a value that was invalidated during its load", () =>
    Effect.gen(function* () {
      const result = yield* texts.lookup("1", Effect.as(texts.delete("1"), "old"))
      expect(shown(result)).toEqual(["old", "miss", 0, null])
    }))

  test("gives neither an age nor the time left for a plain JSON entry", () =>
    Effect.gen(function* () {
      const look = GhostDB.forSchema(Schema.String, { prefix: "", ttl }).lookup("1", Effect.succeed("a"))
      expect(shown(yield* Effect.andThen(look, look))).toEqual(["a", "hit", null, null])
    }))
})
