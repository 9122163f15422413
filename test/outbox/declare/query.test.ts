/** `Outbox.query` in both its forms. `test/near/local` has what only the local one does. */
import { describe, expect, it, layer } from "@effect/vitest"
import { Cause, Effect, Layer, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { options, todos, watch } from "../../near/local/todos.ts"
import { counter } from "../../support/cache.ts"
import * as Postgres from "../../support/postgres.ts"
import {
  inTransaction,
  isolated,
  isStarted,
  run,
  serverLayer,
  startIdle,
  track,
  value,
  withSingleWrites
} from "../support.ts"

const Near = NearCache.layer({ capacity: 1000, consistent: true })
const Watched = Layer.provideMerge(Layer.effectDiscard(Effect.flatMap(GhostDB, watch)), GhostDBTest)
const defectOf = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.map(Effect.flip(Effect.sandbox(effect)), Cause.pretty)

describe("a query", () => {
  const calls = [
    ["none", Schema.Tuple([]), []],
    ["a number", Schema.Number, [7]],
    ["null", Schema.NullOr(Schema.Number), [null]],
    ["a struct", Schema.Struct({ id: Schema.Number }), [{ id: 7 }]],
    ["a list", Schema.Array(Schema.Number), [[7, 8]]],
    ["a list that is not empty", Schema.NonEmptyArray(Schema.Number), [[7, 8]]],
    ["a tuple of one", Schema.Tuple([Schema.Number]), [7]],
    ["two", Schema.Tuple([Schema.Number, Schema.String]), [7, "a"]]
  ] as const
  for (const [name, args, given] of calls) {
    it.effect(`runs without the cache for an argument that args lacks: ${name}`, () =>
      Effect.gen(function* () {
        const [loaded, declared]: [Array<unknown>, Array<unknown>] = [[], []]
        const reads = (...all: Array<unknown>) => (declared.push(all) > 0 ? [todos.all] : [])
        const f = (...all: Array<unknown>) => Effect.succeed(loaded.push(all))
        const query = yield* Outbox.query("q", f, { ...options, args, reads } as never).bound
        for (const further of [[], [], [0], [0]])
          yield* Reflect.apply(query, undefined, [...given, ...further]) as Effect.Effect<number>
        expect(loaded).toEqual([given, [...given, 0], [...given, 0]])
        expect(declared).toEqual([given, ...loaded])
      }).pipe(Effect.provide(Watched))
    )
  }

  it.effect("misses what was put, what lacks its rows, and what has another version, even if it may be stale", () =>
    Effect.gen(function* () {
      const { effect } = yield* counter
      const of = (rows: Outbox.Rows, version = 1) =>
        Outbox.query("q", () => effect, { ...options, staleFor: "1 hour", version, reads: () => [rows] })(1)
      yield* GhostDB.store("q", Schema.Number, { key: Schema.Number, ttl: "1 hour", version: 1 }).put(1, 0)
      const [one, two] = [todos.where({ id: 1 }), todos.where({ id: [1, 2] })]
      const reads = [of(one), of(one), of(two), of(one), of(todos.all), of(two), of(two, 2)]
      expect(yield* Effect.all(reads)).toEqual([1, 1, 2, 2, 3, 3, 4])
    }).pipe(Effect.provide(Watched))
  )

  it.effect("stores a date whose schema takes a text or a date", () =>
    Effect.gen(function* () {
      const { effect } = yield* counter
      const schema = Schema.Union([Schema.DateFromString, Schema.Date])
      const read = Outbox.query("q", () => Effect.map(effect, (run) => new Date(run)), { ...options, schema })(1)
      expect(yield* Effect.all([read, read])).toEqual([new Date(1), new Date(1)])
    }).pipe(Effect.provide(Watched))
  )

  it.each([
    [{ reads: undefined }, "reads is required"],
    [{ args: undefined }, "args is the Schema of its argument"],
    [{ args: Schema.Option(Schema.Tuple([Schema.Number])) }, "put it into a Schema.Tuple"],
    [{ ttl: undefined }, "ttl is required"],
    [{ local: "yes" }, "local is true or false"],
    [{ lock: true }, "lock cannot be combined with local"],
    [{ prefix: "" }, "a prefix of its own"],
    [{ read: 1 }, "no such option: read"]
  ])("refuses invalid options (%#)", (wrong, message) => {
    expect(() => Outbox.query("q", () => Effect.succeed(1), { ...options, ...wrong } as never)).toThrow(message)
  })

  it.effect("dies before its function runs if reads gives no rows, also where an entry is there", () =>
    Effect.gen(function* () {
      const { effect, state } = yield* counter
      yield* Outbox.query("q", () => effect, options)(1)
      for (const rows of [[], undefined, [todos], Outbox.reads(todos.all), Promise.resolve([todos.all])]) {
        const query = Outbox.query("q", () => effect, { ...options, reads: () => rows as never })
        expect(yield* defectOf(query(1))).toContain('Outbox.query of "q": reads returns at least one')
      }
      expect(state.runs).toBe(1)
    }).pipe(Effect.provide(Watched))
  )

  it("has no method that writes, and is no store for a rule's keys", () => {
    const store = Outbox.query("q", () => Effect.succeed(1), options)
    expect(Object.keys(store)).toEqual(["bound"])
    expect(() => Outbox.rule({ name: "r", table: "t", store, keys: () => [] } as never)).toThrow("keys need a store")
  })
})

const [users, teams] = [Outbox.table("users", { id: "integer" }), Outbox.table("teams", { id: "text" })]
const tables = [users, teams]
const create = run(
  "create table teams (id text, name text)",
  "insert into teams values ('t', 'Red')",
  "insert into users values (7, 'Ann', 't'), (8, 'Bob', null)"
)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const local of [false, true]) {
      const reads = (id: number) => [users.where({ id })] as const
      const own = { ...options, schema: Schema.String, reads, local }
      const join = (id: number) =>
        value(`select u.name || t.name from users u join teams t on t.id = team where u.id = ${id}`)

      it.effect(
        `a query follows its rows and those named late, and bypasses the cache in a transaction (local: ${local})`,
        () =>
          Effect.gen(function* () {
            yield* Effect.all([create, startIdle(tables), track])
            const { effect, state } = yield* counter
            const load = (id: number) =>
              Effect.tap(join(id), () => Effect.all([effect, Outbox.reads(teams.where({ id: "t" }))]))
            const read = Outbox.query("user", load, own)(7)
            const after = (statement: string) => Effect.andThen(withSingleWrites(run(statement)), read)
            expect(yield* read).toBe("AnnRed")
            expect([yield* after("update users set name = 'Bo' where id = 8"), state.runs]).toEqual(["AnnRed", 1])
            expect(yield* after("update users set name = 'Al' where id = 7")).toBe("AlRed")
            expect(yield* after("update teams set name = 'Blue'")).toBe("AlBlue")
            const rolledBack = inTransaction(Effect.andThen(run("update teams set name = 'None'"), Effect.flip(read)))
            expect([yield* Effect.flip(rolledBack), yield* read, state.runs]).toEqual(["AlNone", "AlBlue", 4])
          }).pipe(Effect.provide(Near), isolated())
      )

      it.effect(`an audit names the table that a query leaves out (local: ${local})`, () =>
        Effect.gen(function* () {
          yield* Effect.all([create, run(Outbox.migration(tables))])
          const Audited = Layer.provideMerge(Outbox.layer(tables), Layer.provide(Near, GhostDB.audited(GhostDBTest)))
          const right = Outbox.query("right", join, { ...own, reads: (id) => [users.where({ id }), teams.all] })
          const wrong = Outbox.query("wrong", join, own)
          const test = Effect.all([isStarted, GhostDB.auditAll(right(7)), defectOf(GhostDB.auditAll(wrong(7)))])
          expect((yield* Effect.provide(test, Audited))[2]).toContain("teams")
        }).pipe(isolated())
      )
    }
  })
)
