/** Keys that a function can tell apart never share an entry, and a load sees the key that it is stored under. */

import { describe, expect, it } from "@effect/vitest"
import { Cause, Duration, Effect, Exit, HashSet, Option, Redacted, Schema, SchemaGetter } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as Difference from "../../../src/cache/codec/Difference.ts"
import { settle } from "../../support/cache.ts"
import { recorder } from "../../support/recorder.ts"

const Company = Schema.Struct({ company: Schema.String })
const Project = Schema.Struct({ company: Schema.String, project: Schema.String })
class Cat extends Schema.Class<Cat>("Cat")({ name: Schema.String }) {}
class Dog extends Schema.Class<Dog>("Dog")({ name: Schema.String }) {}
const ById = Schema.String.pipe(
  Schema.decodeTo(Project, {
    decode: SchemaGetter.transform((company) => ({ company, project: "" })),
    encode: SchemaGetter.transform(({ company }) => company)
  })
)
const OneWay = Schema.String.pipe(
  Schema.decodeTo(Company, {
    decode: SchemaGetter.transform(() => {
      throw new Error("a key is never decoded")
    }),
    encode: SchemaGetter.transform(({ company }) => company)
  })
)

const payroll = { company: "acme", project: "payroll" }
const website = { company: "acme", project: "website" }
const secret = Symbol.for("secret")

type Key = Schema.Codec<unknown, string>

/** What a cached function and a store with this schema answer for each key in turn: the key's place, or a refusal. */
const answers = (schema: unknown, keys: ReadonlyArray<unknown>) =>
  Effect.gen(function* () {
    let place = 0
    const load = Effect.sync(() => place)
    const options = { args: Schema.Tuple([schema as Key]), schema: Schema.Number, prefix: "f:", ttl: 60 }
    const cached = GhostDB.memoize("f", (_: unknown) => load, options)
    const store = GhostDB.forSchema(Schema.Number, { key: schema as Key, prefix: "s:", ttl: 60 })
    const through = (lookup: (key: unknown) => Effect.Effect<number, unknown, GhostDB>) =>
      Effect.forEach(keys, (key, at) => {
        place = at
        return Effect.map(Effect.exit(lookup(key)), (exit) =>
          Exit.isSuccess(exit) ? exit.value : Cause.pretty(exit.cause)
        )
      })
    return [yield* through(cached), yield* through((key) => store.getOrElse(key, load))] as const
  }).pipe(Effect.provide(GhostDBTest))

const refused = expect.stringMatching(/would share one entry/)

describe("keys that differ", () => {
  const cases: ReadonlyArray<readonly [string, unknown, ReadonlyArray<unknown>, ReadonlyArray<unknown>]> = [
    [
      "in a later member of a union",
      Schema.Union([Company, Project]),
      [payroll, website, { company: "acme" }],
      [0, 1, 2]
    ],
    ["deep inside such a union", Schema.Array(Schema.Union([Company, Project])), [[payroll], [website]], [0, 1]],
    ["in being a number or its text", Schema.Union([Schema.String, Schema.Number]), [7, "7", 7, "7"], [0, 1, 0, 1]],
    ["in being a number or its text, under any schema", Schema.Unknown, [7, "7"], [0, 1]],
    ["in being a number or a bigint", Schema.Unknown, [{ id: 7 }, { id: 7n }], [0, refused]],
    ["in a member that the schema lacks", Company, [{ company: "acme" }, payroll], [0, refused]],
    ["in a symbol's member", Company, [{ company: "acme" }, { company: "acme", [secret]: 1 }], [0, refused]],
    ["in what a transformation drops", ById, [payroll, website], [refused, refused]],
    ["in their class", Schema.Union([Cat, Dog]), [new Cat({ name: "a" }), new Dog({ name: "a" })], [0, refused]],
    [
      "in being a date or its text",
      Schema.Union([Schema.DateFromString, Schema.String]),
      [new Date(0), new Date(0).toISOString(), "order-1"],
      [0, refused, 2]
    ]
  ]
  for (const [name, schema, keys, expected] of cases) {
    it.effect(`${name} have entries of their own, or are refused`, () =>
      Effect.map(answers(schema, keys), (found) => {
        // A memoized function runs without the cache if its key is refused.
        const ofFunction = expected.map((answer, at) => (typeof answer === "number" ? answer : at))
        expect(found).toEqual([ofFunction, expected])
      })
    )
  }

  it("only inside a Redacted count as different", () => {
    expect(Difference.find(Redacted.make(payroll), Redacted.make({ company: "acme" }))).toEqual([])
    expect(Difference.find(Redacted.make(payroll), Redacted.make({ ...payroll }))).toBeUndefined()
  })

  it("only in the order of a Map or HashSet, or in the unit of a Duration, count as equal", () => {
    const [one, other] = [Object.entries({ a: payroll, b: website }), Object.entries({ b: website, a: payroll })]
    expect(Difference.find(new Map(one), new Map(other))).toBeUndefined()
    expect(
      Difference.find(HashSet.make(payroll, website), HashSet.make({ ...website }, { ...payroll }))
    ).toBeUndefined()
    expect(Difference.find(Duration.seconds(1), Duration.nanos(1_000_000_000n))).toBeUndefined()
    expect(Difference.find(new Set([payroll, website]), new Set([payroll, { ...payroll }]))).toEqual([])
  })

  it.effect("are refused with the name of what is lost, and without its value", () =>
    Effect.map(answers(Company, [payroll]), ([, [ofStore]]) => {
      expect(ofStore).toContain("project")
      expect(ofStore).not.toContain("payroll")
    })
  )
})

describe("keys that are equal share an entry", () => {
  class Row {
    readonly company: string

    constructor(company: string) {
      this.company = company
    }
  }
  const cases: ReadonlyArray<readonly [string, unknown, unknown, unknown]> = [
    ["with a member that is undefined", Company, { company: "acme" }, { company: "acme", project: undefined }],
    ["as an instance with the members of a struct", Company, { company: "acme" }, new Row("acme")],
    ["as instances of a class", Cat, new Cat({ name: "a" }), new Cat({ name: "a" })],
    ["with a schema that only encodes", OneWay, { company: "acme" }, { company: "acme" }],
    ["as dates", Schema.DateFromString, new Date(5), new Date(5)],
    ["as bytes", Schema.Uint8ArrayFromBase64, Uint8Array.of(1, 2), Buffer.of(1, 2)],
    ["as options", Schema.Option(Project), Option.some(payroll), Option.some({ ...payroll })]
  ]
  for (const [name, schema, one, other] of cases) {
    it.effect(name, () =>
      Effect.map(answers(schema, [one, other]), (found) => expect(found.flat()).toEqual([0, 0, 0, 0]))
    )
  }
})

it.effect("a key in another order shares the entry of a store, but not the result of a function", () =>
  Effect.map(answers(Project, [payroll, { project: "payroll", company: "acme" }]), (found) =>
    expect(found.flat().sort()).toEqual([0, 0, 0, 1])
  )
)

describe("a key that is changed after the call", () => {
  const Query = Schema.Struct({ page: Schema.Number })
  const stale = { prefix: "page:", expiry: "exact", ttl: "1 hour", staleFor: "1 hour", tags: ["pages"] } as const

  /** Walks through three pages with one object, makes them stale, walks again, and reads what was reloaded. */
  const reloaded = <E>(pageOf: (query: { readonly page: number }) => Effect.Effect<unknown, E, GhostDB>) =>
    Effect.gen(function* () {
      const walk = Effect.gen(function* () {
        for (const query = { page: 1 }; query.page <= 3; query.page++) yield* pageOf(query)
      })
      yield* walk
      yield* GhostDB.expireTags(["pages"], { keepStale: true })
      yield* walk
      yield* settle
      return yield* Effect.forEach([1, 2, 3], (page) => pageOf({ page }))
    }).pipe(Effect.provide(GhostDBTest))

  /** Reads its argument late, as a query does that first waits for a connection. */
  const fetchPage = (query: typeof Query.Type) => Effect.map(Effect.yieldNow, () => query.page)
  const pageOf = GhostDB.memoize("f", fetchPage, { ...stale, args: Schema.Tuple([Query]), schema: Schema.Number })

  it.effect("does not reach the background load of a cached function", () =>
    Effect.map(reloaded(pageOf), (pages) => expect(pages).toEqual([1, 2, 3]))
  )

  it.effect("does not reach the background load of getOrElseMany", () => {
    const store = GhostDB.forSchema(Schema.Number, { ...stale, key: Query })
    const asked: Array<number> = []
    const rows = (queries: ReadonlyArray<typeof Query.Type>) =>
      Effect.tap(Effect.forEach(queries, fetchPage), (pages) => Effect.sync(() => asked.push(...pages)))
    const many = (query: typeof Query.Type) => store.getOrElseMany([query], { rows, key: (page) => ({ page }) })
    return Effect.map(reloaded(many), () => expect(asked.sort()).toEqual([1, 1, 2, 2, 3, 3]))
  })

  it.effect("does not reach a load as an instance of a class, whose copy has its methods", () => {
    class Cursor {
      page = 1
      toString() {
        return `page ${this.page}`
      }
    }
    const options = { args: Schema.Tuple([Query]), schema: Schema.String, prefix: "shown:", ttl: 60 }
    const cursor = new Cursor()
    const call = GhostDB.memoize("f", (query) => Effect.succeed(String(query)), options)(cursor)
    cursor.page++
    return Effect.map(Effect.provide(call, GhostDBTest), (text) => expect(text).toBe("page 1"))
  })

  it.effect("does not change a call that has not run yet", () => {
    const query = { page: 0 }
    const calls = [1, 2, 3].map((page) => pageOf(Object.assign(query, { page })))
    return Effect.map(Effect.provide(Effect.all(calls), GhostDBTest), (pages) => expect(pages).toEqual([1, 2, 3]))
  })

  it.effect("by the function itself does not change the entry's tags, or the next run of the call", () =>
    Effect.gen(function* () {
      let loads = 0
      const next = GhostDB.memoize(
        "f",
        (query) => Effect.sync(() => Object.assign(query, { page: query.page + 1 }).page + 10 * loads++),
        { ...stale, args: Schema.Tuple([Query]), schema: Schema.Number, tags: (_, [{ page }]) => [`page:${page}`] }
      )({ page: 1 })
      expect([yield* next, yield* next]).toEqual([2, 2])
      yield* GhostDB.expireTags(["page:1"])
      expect(yield* next).toBe(12)
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("does not change the tags of a store's entry", () =>
    Effect.gen(function* () {
      const store = GhostDB.forSchema(Schema.Number, { ...stale, key: Query, tags: (_, { page }) => [`page:${page}`] })
      const query = { page: 1 }
      yield* store.getOrElse(
        query,
        Effect.sync(() => query.page++)
      )
      expect(yield* store.get({ page: 1 })).toEqual(Option.some(1))
      yield* GhostDB.expireTags(["page:1"])
      expect(yield* store.get({ page: 1 })).toEqual(Option.none())
    }).pipe(Effect.provide(GhostDBTest))
  )
})

it.effect("a loader's record { 7: … } answers the numeric key 7, even if keys may be strings too", () => {
  const store = GhostDB.forSchema(Schema.String, {
    prefix: "",
    key: Schema.Union([Schema.String, Schema.Number]),
    ttl: 60
  })
  const found = store.getOrElseMany([7, "a"], () => Effect.succeed({ 7: "seven", a: "A" }))
  return Effect.map(Effect.provide(found, GhostDBTest), (found) => expect([...found.values()]).toEqual(["seven", "A"]))
})

describe("a loader's rows", () => {
  const users = GhostDB.forSchema(Schema.Number, { prefix: "user:", expiry: "exact", ttl: 60, absenceTtl: 60 })

  /** Asks twice for "7", "ann" and "bob". It gives the warnings, and the keys that were loaded the second time. */
  const loading = (ids: ReadonlyArray<unknown>) => {
    const { layer, lines } = recorder()
    let again: ReadonlyArray<string> = []
    return Effect.gen(function* () {
      const keys = ["7", "ann", "bob"]
      yield* users.getOrElseMany(keys, () => Effect.succeed(ids.map((id) => [id as string, 1] as const)))
      yield* users.getOrElseMany(keys, (missing) => {
        again = missing
        return Effect.succeed([])
      })
      return [lines.map(({ annotations }) => annotations.reason), again]
    }).pipe(Effect.provide(GhostDBTest), Effect.provide(layer))
  }

  it.effect("that match no key are a defect, also among a whole table if they resemble a key", () =>
    Effect.gen(function* () {
      for (const ids of [
        [7, "ann", "bob"],
        ["7", "Ann", "bob"],
        ["cy"],
        ["007", "a", "b", "c"],
        ["Änn ", "a", "b", "c"]
      ])
        expect(String(yield* Effect.exit(loading(ids)))).toContain("a row that matches no key")
    })
  )

  it.effect("that have one key are a defect, unless they are equal", () =>
    Effect.gen(function* () {
      const read = (rows: ReadonlyArray<number>) =>
        users.getOrElseMany(["a"], { rows: () => Effect.succeed(rows), key: () => "a" })
      expect(String(yield* Effect.exit(read([1, 2])))).toContain("different rows for one key")
      expect([...(yield* read([1, 1]))]).toEqual([["a", 1]])
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("may be fewer than the keys, or a whole table", () =>
    Effect.gen(function* () {
      expect(yield* loading(["ann"])).toEqual([[], []])
      expect(yield* loading(["ann", "cy", "di", "ed"])).toEqual([[], []])
    })
  )
})
