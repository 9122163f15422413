/** Schemas whose encoded side is what PostgreSQL's drivers return. `test/released` has the property test. */
import { Model } from "@effect/sql"
import { describe, expect } from "@effect/vitest"
import { DateTime, Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { counter } from "../../support/cache.js"
import { test } from "../../support/logged.js"
import type { AnySchema } from "../../support/schemas.js"

const { BigIntFromSelf: Big, DateFromSelf: Day, Uint8ArrayFromSelf: Bytes } = Schema
const [day, iso, hour] = [new Date(5), "1970-01-01T00:00:00.005Z", { ttl: "1 hour" } as const]

class Post extends Model.Class<Post>("Post")({
  id: Model.Generated(Big),
  createdAt: Model.DateTimeInsertFromDate,
  title: Schema.NullishOr(Schema.String),
  picture: Model.FieldOption(Bytes)
}) {}

test("a model is cached as it is, and its miss equals its hit", (logged) =>
  Effect.gen(function* () {
    const postOf = (picture: Uint8Array) =>
      new Post({
        id: 2n ** 63n,
        createdAt: DateTime.unsafeFromDate(day),
        title: undefined,
        picture: Option.some(picture)
      })
    const read = GhostDB.store("posts", Schema.Array(Post), hour).lookup("all", Effect.succeed([postOf(Buffer.of(1))]))
    for (const expected of ["miss", "hit"]) {
      const { outcome, value } = yield* read
      expect([outcome, value]).toStrictEqual([expected, [postOf(Uint8Array.of(1))]])
    }
    expect(logged("GhostDB")).toEqual([])
  }))

test("a recursive schema may be declared after its store", () =>
  Effect.gen(function* () {
    type Days = Date | ReadonlyArray<Days>
    const later = Schema.suspend(() => Days)
    const store = GhostDB.store("days", later, { ...hour, key: later })
    const Days: Schema.Schema<Days> = Schema.Union(Day, Schema.Array(later))
    yield* store.put([[day]], [day, [day]])
    expect(yield* store.get([[day]])).toEqual(Option.some([day, [day]]))
  }))

test("a failure with a date is cached", () =>
  Effect.gen(function* () {
    class Deleted extends Schema.TaggedError<Deleted>()("Deleted", { at: Day }) {}
    const store = GhostDB.store("n", Schema.Number, { ...hour, failure: { schema: Deleted, ...hour } })
    yield* Effect.flip(store.getOrElse("k", new Deleted({ at: day })))
    expect((yield* Effect.flip(store.getOrElse("k", Effect.succeed(1)))).at).toEqual(day)
  }))

const Filter = Schema.Struct({ daysAgo: Schema.optional(Schema.Number) })

class Visit extends Schema.Class<Visit>("Visit")({ at: Day }) {}

const stored: Readonly<Record<string, readonly [AnySchema, unknown, json: unknown]>> = {
  "a date": [Schema.ValidDateFromSelf, day, iso],
  "a declared date": [Schema.instanceOf(Date), day, iso],
  "a bigint": [Big, -5n, "-5"],
  "a literal bigint": [Schema.Literal(1n, 2n), 2n, "2"],
  bytes: [Bytes, Uint8Array.of(255), "/w=="],
  "an undefined member": [Schema.Struct({ a: Schema.NullishOr(Day) }), { a: undefined }, {}],
  "an undefined item": [Schema.Array(Schema.UndefinedOr(Day)), [undefined, day], [null, iso]],
  "an undefined value": [Schema.UndefinedOr(Schema.String), undefined, null],
  "a date before its text": [Schema.Union(Day, Schema.DateFromString), day, iso],
  "a date before its number": [Schema.Union(Day, Schema.DateFromNumber), day, 5],
  "a date beside other strings": [Schema.Union(Schema.UUID, Schema.Literal("never"), Big, Day), day, iso],
  "a date before a struct that takes any object": [Schema.Union(Day, Filter), day, iso],
  "a string that looks like a date": [Schema.Union(Day, Schema.String), iso, iso]
}

describe("is stored", () => {
  for (const [name, [schema, value, json]] of Object.entries(stored)) {
    test(name, () =>
      Effect.gen(function* () {
        const store = GhostDB.forSchema(schema)
        yield* store.put("k", value)
        expect([yield* GhostDB.get("k"), yield* store.get("k")]).toStrictEqual([Option.some(json), Option.some(value)])
      })
    )
  }
})

const anotherKind = "read back from JSON as the same kind at $.it"

const unstored: Readonly<Record<string, readonly [AnySchema, unknown, reason: string]>> = {
  "a date before any string": [Schema.Union(Day, Schema.String), day, anotherKind],
  "a date after any string": [Schema.Union(Schema.String, Day), day, anotherKind],
  "a bigint beside the text of a number": [Schema.Union(Big, Schema.NumberFromString), 5n, anotherKind],
  "an undefined item that may be null": [Schema.Array(Schema.NullishOr(Day)), [undefined], anotherKind],
  "a date with a fallback": [
    Day.annotations({ decodingFallback: () => Effect.succeed(new Date(0)) }),
    day,
    anotherKind
  ],
  "an instance beside a struct of texts": [
    Schema.Union(Visit, Schema.Struct({ at: Schema.Date })),
    new Visit({ at: day }),
    anotherKind
  ],
  "an invalid date": [Day, new Date(Number.NaN), "Expected a valid Date at $.it"],
  "a date in any value": [Schema.Any, day, "toJSON method at $.it"]
}

describe("reaches its caller unchanged, and is not stored", () => {
  for (const [name, [schema, it, reason]] of Object.entries(unstored)) {
    test(name, (logged) =>
      Effect.gen(function* () {
        const store = GhostDB.store("s", Schema.Struct({ it: schema }), hour)
        expect(yield* store.getOrElse("k", Effect.succeed({ it, hidden: 1 }))).toStrictEqual({ it })
        expect(yield* GhostDB.get("s:k")).toEqual(Option.none())
        expect(logged("GhostDB")).toEqual([expect.stringContaining(reason)])
      })
    )
  }
})

test("arguments have their texts in the key, and reach the function as they were", () =>
  Effect.gen(function* () {
    const args = Schema.Tuple(Day, Big, Bytes, Schema.UndefinedOr(Schema.String))
    const echo = GhostDB.memoize("f", (...all) => Effect.succeed(all), { ...hour, args, schema: args })
    expect(yield* echo(day, 5n, Buffer.of(255), undefined)).toStrictEqual([day, 5n, Uint8Array.of(255), undefined])
    expect(Option.isSome(yield* GhostDB.get(`f:["${iso}",5,"/w==",undefined]`))).toBe(true)
  }))

const rivals: Readonly<Record<string, readonly [AnySchema, unknown, unknown]>> = {
  "a date and its text": [Schema.Union(Day, Schema.String), iso, day],
  "a bigint and its text": [Schema.Union(Big, Schema.String), "5", 5n],
  "a bigint and its number, beside another": [Schema.Tuple(Big, Schema.Union(Big, Schema.Number)), [1n, 5], [1n, 5n]],
  "a bigint with and without a further member": [Schema.Struct({ id: Big }), { id: 1n }, { id: 1n, page: 2 }],
  "bigints that round to one number": [Big, 2n ** 63n, 2n ** 63n + 1n],
  "dates before a struct that takes any object": [Schema.Union(Day, Filter), day, new Date(6)],
  "such a struct and a date after it": [Schema.Union(Filter, Day), {}, day],
  "a date and its number": [Schema.Union(Day, Schema.DateFromNumber, Schema.Number), 5, day],
  "null and undefined": [Schema.Tuple(Schema.NullishOr(Day)), [null], [undefined]]
}

describe("as keys, these share no entry", () => {
  for (const [name, [key, one, other]] of Object.entries(rivals)) {
    test(name, () =>
      Effect.gen(function* () {
        const [{ effect }, store] = [yield* counter, GhostDB.store("s", Schema.Number, { ...hour, key })]
        expect(yield* Effect.forEach([one, other, one], (id) => store.getOrElse(id, effect))).toEqual([1, 2, 1])
      })
    )
  }
})
