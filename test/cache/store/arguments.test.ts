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
  test("drops an argument that args lacks, and warns once with both remedies, also on a hit", (logged) =>
    Effect.gen(function* () {
      const call: Loose<GhostDB> = (...args) => define(list, Schema.Number)(...args)
      yield* Effect.all([watched, call(7), call(7, undefined), call(7, undefined, 1)])
      expect(logged("GhostDB")).toEqual([])
      expect([yield* call(7, 2), yield* call(7, null)]).toEqual(["7 undefined", "7 undefined"])
      expect(logged("GhostDB")).toEqual([expect.stringMatching(/"f".*describe it.*wrap the function.*needs a lambda/)])
    }))

  test("warns when it is bound, without requiring the client", (logged) =>
    Effect.gen(function* () {
      const bound = yield* Effect.andThen(watched, define(list, Schema.Tuple([Schema.Number])).bound)
      expect(yield* Effect.provideService(bound(7, 2), GhostDB, undefined as never)).toBe("7 undefined")
      expect(logged("args lacks")).toHaveLength(1)
    }))

  test("does not warn after either remedy, nor of the index of forEach", (logged) =>
    Effect.gen(function* () {
      const wrapped = define((org) => list(org), Schema.Number)
      expect(yield* Effect.andThen(watched, Effect.forEach([7, 8], wrapped))).toEqual(["7 undefined", "8 undefined"])
      expect(yield* define(list, withOptional(Schema.Number, Schema.Number))(7, 2)).toBe("7 2")
      expect(logged("GhostDB")).toEqual([])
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
