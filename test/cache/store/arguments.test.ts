/** Which arguments of a cached function make its key, and what the log says of the others. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Option, Result, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { todos, watch } from "../../near/local/todos.ts"
import { counter } from "../../support/cache.ts"
import { defectOf } from "../../support/exits.ts"
import { test } from "../../support/logged.ts"
import { type AnySchema, withOptional } from "../../support/schemas.ts"
import { inTwoOrders, spelled } from "../../support/values.ts"

const base = { schema: Schema.String, ttl: "1 hour" } as const

type Loose<R> = (...args: ReadonlyArray<unknown>) => Effect.Effect<string, never, R>
type Define = (
  f: Loose<never>,
  args: AnySchema
) => Loose<GhostDB> & { bound: Effect.Effect<Loose<never>, never, GhostDB> }

const memoize: Define = (f, args) => GhostDB.memoize("f", f, { ...base, args }) as never
const query: Define = (f, args) => Outbox.query("f", f, { ...base, args, reads: () => [todos.all] }) as never

const list = (org: unknown, page?: unknown) => Effect.succeed(`${org} ${page}`)
const watched = Effect.flatMap(GhostDB, watch)

describe.each(Object.entries({ memoize, query }))("%s", (_, define) => {
  const seeing: Readonly<Record<string, Loose<never>>> = {
    "a parameter": list,
    "a default": (org, page = "undefined") => list(org, page),
    "a rest": (...all) => list(...(all as [unknown])),
    "Effect.fn": Effect.fn(function* (org: unknown, page: unknown = "undefined") {
      return yield* list(org, page)
    }),
    bind: list.bind(undefined)
  }
  for (const [by, f] of Object.entries(seeing)) {
    test(`goes without the cache for an argument that args lacks and its function sees by ${by}`, (logged) =>
      Effect.gen(function* () {
        const call = define(f, Schema.Number)
        yield* Effect.all([watched, call(7), call(7, undefined)])
        expect(logged("GhostDB")).toEqual([])
        expect(yield* Effect.all([call(7, 2), call(7, null), call(7)])).toEqual(["7 2", "7 null", "7 undefined"])
        expect(logged("GhostDB")).toEqual([expect.stringMatching(/"f".*describe it in args.*lambda/s)])
        expect(yield* GhostDB.storeStats).toMatchObject([{ hits: 2 }])
      }))
  }

  test("does so when it is bound, without requiring the client", (logged) =>
    Effect.gen(function* () {
      const bound = yield* Effect.andThen(watched, define(list, Schema.Tuple([Schema.Number])).bound)
      expect(yield* Effect.provideService(bound(7, 2), GhostDB, undefined as never)).toBe("7 2")
      expect(logged("args lacks")).toHaveLength(1)
    }))

  for (const [what, [args, orders]] of Object.entries(inTwoOrders)) {
    test(`has a result for each order of ${what}, and hits for both`, () =>
      Effect.gen(function* () {
        const call = define((arg) => Effect.succeed(spelled(arg)), Schema.Tuple([args]))
        const read = Effect.forEach(orders, (order) => call(order), { concurrency: "unbounded" })
        const one = Effect.forEach(orders, (order) => call(order))
        yield* watched
        for (const results of [yield* read, yield* one]) expect(results).toEqual(orders.map(spelled))
        const [before] = yield* GhostDB.storeStats
        expect(yield* one).toEqual(orders.map(spelled))
        expect(yield* GhostDB.storeStats).toMatchObject([{ loads: before?.loads }])
      }))
  }

  test("does not warn after either remedy, nor of the index of forEach", (logged) =>
    Effect.gen(function* () {
      const wrapped = define((org) => list(org), Schema.Number)
      expect(yield* Effect.andThen(watched, Effect.forEach([7, 8], wrapped))).toEqual(["7 undefined", "8 undefined"])
      expect(yield* define(list, withOptional(Schema.Number, Schema.Number))(7, 2)).toBe("7 2")
      expect(logged("GhostDB")).toEqual([])
    }))
})

describe("a memoized function", () => {
  test("loses the results of all orders by an invalidation in any", () =>
    Effect.gen(function* () {
      const [{ effect }, [args, orders]] = [yield* counter, inTwoOrders["a record"]]
      const f = GhostDB.memoize("f", (_) => Effect.map(effect, String), { ...base, args: Schema.Tuple([args]) })
      const read = Effect.forEach(orders, (order) => f(order))
      expect(yield* read).toEqual(["1", "2"])
      expect(yield* Effect.andThen(f.delete(orders[1]), read)).toEqual(["3", "4"])
      expect(yield* Effect.andThen(f.refresh(orders[0]), read)).toEqual(["5", "6"])
    }))

  test("warns when a fourth order evicts the result of another", (logged) =>
    Effect.gen(function* () {
      const args = Schema.Tuple([Schema.ReadonlySet(Schema.String)])
      const f = GhostDB.memoize("f", (names) => Effect.succeed([...names].join("")), { ...base, args })
      for (const order of ["abc", "acb", "bac", "abc"]) expect(yield* f(new Set(order))).toBe(order)
      expect(logged("orders")).toEqual([])
      for (const order of ["cba", "cab"]) expect(yield* f(new Set(order))).toBe(order)
      expect(logged("more than three orders")).toHaveLength(1)
    }))

  test("keeps the usual version for properties in the order of their schema", () =>
    Effect.gen(function* () {
      const key = Schema.Struct({ user: Schema.Number, path: Schema.String })
      yield* GhostDB.store("f", Schema.String, { ttl: "1 hour", key }).put({ path: "/", user: 7 }, "stored")
      expect(yield* memoize(list, key)({ user: 7, path: "/" })).toBe("stored")
    }))

  test("projects the result for an argument that args lacks, and its refresh only removes", () =>
    Effect.gen(function* () {
      const find = (id: number, page = 1) => Effect.succeed({ page, id })
      const schema = Schema.Struct({ page: Schema.Number })
      const f = GhostDB.memoize("f", find, { ...base, args: Schema.Number, schema })
      const [call, refresh]: ReadonlyArray<typeof find> = Object([f, f.refresh])
      expect(yield* Effect.all([f(7), call!(7, 2), refresh!(7, 3)])).toEqual([{ page: 1 }, { page: 2 }, { page: 3 }])
      expect(yield* GhostDB.get("f:7")).toEqual(Option.none())
    }))
})

describe("the args of memoize", () => {
  const cases: Readonly<Record<string, readonly [AnySchema, given: ReadonlyArray<unknown>, key: string]>> = {
    "a number": [Schema.Number, [7], "7"],
    "a struct": [Schema.Struct({ id: Schema.Number }), [{ id: 7 }], '{"id":7}'],
    "a list that may be null": [Schema.NullOr(Schema.Array(Schema.Number)), [[7, 8]], "[7,8]"],
    "an option of a list": [Schema.Option(Schema.Array(Schema.Number)), [Option.none()], '{"_tag":"None"}'],
    "a tuple of one": [Schema.Tuple([Schema.Number]), [7], "[7]"],
    "an array": [Schema.Array(Schema.Number), [7, 8], "[7,8]"],
    "a tuple with a rest": [Schema.NonEmptyArray(Schema.Number), [7, 8], "[7,8]"]
  }
  for (const [name, [args, given, key]] of Object.entries(cases)) {
    test(`may be ${name}`, () =>
      Effect.gen(function* () {
        const echo = memoize((...all) => Effect.succeed(JSON.stringify(all)), args)
        expect(yield* echo(...given)).toBe(JSON.stringify(given))
        expect(Option.isSome(yield* GhostDB.get(`f:${key}`))).toBe(true)
      }))
  }

  it("cannot wrap an array, which the compiler takes for several arguments", () => {
    const [one, two] = [Schema.Tuple([Schema.Number]), Schema.Tuple([Schema.Number, Schema.Number])]
    for (const args of [Schema.Union([one, two]), Schema.suspend(() => two)])
      expect(() => memoize(list, args)).toThrow("put it into a Schema.Tuple")
  })

  test("give a single argument to the options and to each way of invalidating", () =>
    Effect.gen(function* () {
      const { effect } = yield* counter
      const f = GhostDB.memoize("f", () => Effect.map(effect, String), {
        ...base,
        args: Schema.String,
        tags: (_, id) => [id]
      })
      const rule = Outbox.rule({
        name: "r",
        table: "t",
        columns: { id: Schema.String },
        store: f,
        keys: ({ id }) => [[id]]
      })
      const writes: ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> = [
        f("ann"),
        f.delete("ann"),
        f.refresh("ann"),
        f.invalidating("ann")(Effect.void),
        GhostDB.expireTags(["ann"]),
        GhostDB.deleteMany(Result.getOrThrow(rule.entriesOf('{"id":"ann"}')).keys)
      ]
      expect(yield* Effect.forEach(writes, (write) => Effect.andThen(write, f("ann")))).toEqual([..."123456"])
    }))
})

test("an audit names a user from the context, and a name that is used twice, as causes", () =>
  Effect.gen(function* () {
    class User extends Context.Service<User, string>()("User") {}
    const own = GhostDB.memoize("own", () => Effect.map(User, String), { ...base, args: Schema.Tuple([]) })
    const reads = Effect.forEach(["ann", "bob"], (user) => Effect.provideService(own(), User, user))
    expect(defectOf(yield* Effect.exit(GhostDB.auditAll(reads)))).toMatch(
      /the current user, or two queries .* same name/
    )
  }))
