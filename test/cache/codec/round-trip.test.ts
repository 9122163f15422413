/** A miss gives what a hit would, or the log says why not. */
import { describe, expect } from "@effect/vitest"
import { Effect, Option, Request, Schema } from "effect"
import { GhostDB, Resolver, Transactions } from "effect-ghostdb"
import { test } from "../../support/logged.ts"
import * as Requests from "../../support/Requests.ts"

/** A store that takes any value, as one does whose rows come from a query. */
const storeOf = (schema: unknown) => GhostDB.store("row", schema as Schema.Codec<never>, { ttl: "1 hour" })
const miss = (schema: unknown, value: unknown) => storeOf(schema).getOrElse("1", Effect.succeed(value as never))

const fields = { id: Schema.Number, name: Schema.NonEmptyString }
const User = Schema.Struct(fields)
const Admin = Schema.Struct({ ...fields, rights: Schema.Array(Schema.String) })
class Person extends Schema.Class<Person>("Person")(fields) {}
class Account extends Person.extend<Account>("Account")({ hash: Schema.String }) {}
class Guest extends Schema.Class<Guest>("Guest")(fields) {}
const Tagged = Schema.Union([
  Schema.TaggedStruct("Own", { ...fields, hash: Schema.String }),
  Schema.TaggedStruct("Other", fields)
])
const ByKind = Schema.Union([
  Schema.Struct({ kind: Schema.Literals(["own", "admin"]), ...fields, hash: Schema.String }),
  Schema.Struct({ kind: Schema.Literal("public"), ...fields })
])
const Tree: Schema.Codec<unknown> = Schema.Struct({
  ...fields,
  children: Schema.Array(Schema.suspend(() => Tree))
}) as never

const [fit, unfit] = [
  { id: 1, name: "Ann" },
  { id: 2, name: "" }
]

describe("a value that does not fit loses its undeclared columns", () => {
  /** Each function makes a value of rows that have the given columns too. */
  const cases: Record<string, readonly [schema: unknown, (more: object) => unknown]> = {
    "in a list": [Schema.Array(User), (more) => [{ ...fit, ...more }, { ...unfit, ...more }, null]],
    "with a NULL": [User, (more) => ({ id: 1, name: null, ...more })],
    "without a column": [Schema.NullOr(User), (more) => ({ id: 1, ...more })],
    "in a tuple": [Schema.Tuple([Schema.Number, User]), (more) => ["1", { ...fit, ...more }]],
    "in a record": [Schema.Record(Schema.String, User), (more) => ({ a: { ...unfit, ...more } })],
    "in options": [Schema.Array(Schema.Option(User)), (more) => [Option.some({ ...unfit, ...more }), Option.none()]],
    "in a set": [Schema.ReadonlySet(User), (more) => new Set([{ ...unfit, ...more }])],
    "in a union whose other member has the column": [Tagged, (more) => ({ _tag: "Other", id: 1, ...more })],
    "in a union with several literals as a tag": [ByKind, (more) => ({ kind: "public", ...unfit, ...more })],
    "in a union of lists": [
      Schema.Union([
        Schema.Array(Schema.Number),
        Schema.Array(Schema.Struct({ sku: Schema.String })),
        Schema.Array(User)
      ]),
      (more) => [{ ...unfit, ...more }]
    ],
    "as a plain row for a class": [Person, (more) => ({ ...unfit, ...more })],
    "as a list for one row": [User, (more) => [{ ...fit, ...more }]],
    "in a tree": [Tree, (more) => ({ ...fit, ...more, children: [{ ...unfit, ...more, children: [] }] })],
    "beside parts that stay whole": [
      Schema.Struct({ user: Schema.optional(User), at: Schema.DateFromString, data: Schema.Unknown }),
      (more) => ({ user: { ...unfit, ...more }, at: new Date(0), data: { any: 1 } })
    ]
  }
  for (const [where, [schema, make]] of Object.entries(cases)) {
    test(where, (logged) =>
      Effect.gen(function* () {
        const loaded = make({ hash: "hidden" })
        const shown = (value: unknown) => JSON.stringify(value instanceof Set ? [...value] : value)
        expect(shown(yield* miss(schema, loaded))).toBe(shown(make({})))
        expect(shown(loaded)).toContain("hidden")
        expect(logged("is not stored")).toHaveLength(1)
      })
    )
  }

  test("in an instance of a subclass", () =>
    Effect.gen(function* () {
      const got: ReadonlyArray<object> = yield* miss(Schema.Array(Person), [
        new Account({ ...fit, hash: "hidden" }),
        unfit
      ])
      expect(got[0]).toBeInstanceOf(Person)
      expect({ ...got[0] }).toEqual(fit)
    }))

  test("but an instance beside it keeps what its constructor sets", () =>
    Effect.gen(function* () {
      class Greeter extends Schema.Class<Greeter>("Greeter")(fields) {
        readonly #word = "Hello"
        readonly loud = this.name.toUpperCase()
        greet() {
          return `${this.#word} ${this.loud}`
        }
      }
      const got: ReadonlyArray<Greeter> = yield* miss(Schema.Array(Greeter), [new Greeter(fit), unfit])
      expect(got[0]?.greet()).toBe("Hello ANN")
    }))

  test("in every way to load", () =>
    Effect.gen(function* () {
      const [users, row] = [GhostDB.store("user", User, { ttl: "1 hour" }), { ...unfit, hash: "hidden" }]
      const load = Effect.succeed(row)
      const source = Requests.fromFunction((_: Request.Request<typeof unfit>) => row)
      const cached = Resolver.cached(source, { store: users, key: () => "1" })
      const got = yield* Effect.all([
        Effect.map(users.lookup("1", load), ({ value }) => value),
        Effect.map(
          users.getOrElseMany(["1"], () => Effect.succeed({ 1: row })),
          (rows) => rows.get("1")
        ),
        GhostDB.memoize("of", () => load, { args: Schema.Tuple([]), schema: User, ttl: "1 hour" })(),
        Transactions.around(users.getOrElse("1", load)),
        Effect.request(Request.of<Request.Request<typeof unfit>>()(), cached)
      ])
      expect(got).toEqual(got.map(() => unfit))
    }))
})

describe("a union", () => {
  const admin = { ...fit, rights: ["secret"] }
  const Anybody = Schema.Union([User, Admin])
  const Reply = Schema.Union([
    Schema.Struct({ data: Schema.optional(Schema.String) }),
    Schema.Struct({ error: Schema.String })
  ])
  const changed: Record<string, readonly [schema: unknown, value: unknown, path: string]> = {
    "an admin into a user": [Anybody, admin, "$.rights"],
    "one row of a list": [Schema.Struct({ rows: Schema.Array(Anybody) }), { rows: [fit, admin] }, "$.rows[1].rights"],
    "a list of admins": [Schema.Union([Schema.Array(User), Schema.Array(Admin)]), [admin], "$[0].rights"],
    "the content of an option": [Schema.Option(Anybody), Option.some(admin), ".rights"],
    "an error into an empty reply": [Reply, { error: "secret" }, "$.error"],
    "a string into a number": [Schema.Union([Schema.NumberFromString, Schema.String]), "7", "$"],
    "a literal into a number": [Schema.Union([Schema.NumberFromString, Schema.Literal("7")]), "7", "$"],
    "one class into another": [Schema.Union([Person, Guest]), new Guest(fit), "$"]
  }
  for (const [what, [schema, value, path]] of Object.entries(changed)) {
    test(`that would change ${what} stores nothing, and says where`, (logged) =>
      Effect.gen(function* () {
        expect([yield* miss(schema, value), yield* miss(schema, value)]).toStrictEqual([value, value])
        expect(yield* storeOf(schema).refresh("1", Effect.succeed(value as never))).toStrictEqual(value)
        expect(logged("come back changed")).toEqual([expect.stringContaining(path)])
        expect(logged("secret")).toEqual([])
        expect((yield* Effect.flip(storeOf(schema).put("1", value as never))).message).toContain(path)
        expect(yield* storeOf(schema).get("1")).toEqual(Option.none())
      }))
  }

  test("that would change a value still drops what none of its members declares", () =>
    Effect.map(miss(Anybody, { ...admin, hash: "hidden" }), (got) => expect(got).toStrictEqual(admin)))

  const kept: Record<string, readonly [schema: unknown, value: unknown]> = {
    "with the narrower member first": [Schema.Array(Schema.Union([Admin, User])), [admin, fit]],
    "for an undeclared column": [Anybody, { ...fit, hash: "hidden" }],
    "for a NULL in another member's column": [Anybody, { ...fit, rights: null }],
    "for the column of another tag": [Tagged, { _tag: "Other", ...fit, hash: "hidden" }],
    "for the column of another kind": [ByKind, { kind: "public", ...fit, hash: "hidden" }],
    "for a date that stays one": [Schema.Union([Schema.DateFromString, Schema.Number]), new Date(0)]
  }
  for (const [when, [schema, value]] of Object.entries(kept)) {
    test(`gets no warning ${when}`, (logged) => Effect.map(miss(schema, value), () => expect(logged("")).toEqual([])))
  }
})

describe("a value that encodes but never decodes is not stored", () => {
  const OneWay = Schema.fromJsonString(Schema.Struct({ at: Schema.instanceOf(Date) }))
  const value = { at: new Date(0) }

  test("and its load gets one warning", (logged) =>
    Effect.gen(function* () {
      for (const _ of [1, 2]) {
        expect(yield* miss(OneWay, { ...value, hash: "hidden" })).toEqual(value)
        expect(logged("is not read back")).toEqual([expect.stringContaining("$.at")])
      }
    }))

  test("and its put fails", () =>
    Effect.map(Effect.flip(storeOf(OneWay).put("1", value as never)), ({ _tag }) => expect(_tag).toBe("SchemaError")))
})
