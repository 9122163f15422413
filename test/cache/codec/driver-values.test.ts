/** Schemas of what PostgreSQL's drivers return and JSON lacks: dates, bigints, bytes and `undefined`. */
import { describe, expect } from "@effect/vitest"
import { DateTime, Effect, Option, Schema, SchemaTransformation } from "effect"
import { GhostDB } from "effect-ghostdb"
import { counter } from "../../support/cache.ts"
import { test } from "../../support/logged.ts"
import type { AnySchema } from "../../support/schemas.ts"

const { BigInt: Big, Date: Day, Uint8Array: Bytes, Union } = Schema
const [day, iso, hour] = [new Date(5), "1970-01-01T00:00:00.005Z", { ttl: "1 hour" } as const]

class Post extends Schema.Class<Post>("Post")({
  id: Big,
  createdAt: Schema.DateTimeUtcFromDate,
  title: Schema.UndefinedOr(Schema.String),
  picture: Schema.OptionFromNullOr(Bytes)
}) {}

test("a row's class is cached as it is, and its miss equals its hit", (logged) =>
  Effect.gen(function* () {
    const postOf = (picture: Uint8Array) =>
      new Post({ id: 2n ** 63n, createdAt: DateTime.makeUnsafe(day), title: undefined, picture: Option.some(picture) })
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
    const Days: Schema.Codec<Days> = Union([Day, Schema.Array(later)])
    yield* store.put([[day]], [day, [day]])
    expect(yield* store.get([[day]])).toEqual(Option.some([day, [day]]))
  }))

test("a failure with a date is cached", () =>
  Effect.gen(function* () {
    class Deleted extends Schema.TaggedError<Deleted>()("Deleted", { at: Day }) {}
    const store = GhostDB.store("n", Schema.Number, { ...hour, failure: { schema: Deleted, ...hour } })
    yield* Effect.flip(store.getOrElse("k", Effect.fail(new Deleted({ at: day }))))
    expect((yield* Effect.flip(store.getOrElse("k", Effect.succeed(1)))).at).toEqual(day)
  }))

test("a transformation runs once for a hit, also beside a type that Effect 3 encoded differently", () =>
  Effect.gen(function* () {
    let decodes = 0
    const counting = SchemaTransformation.transform({ decode: (n: number) => n + 0 * decodes++, encode: (n) => n })
    const store = GhostDB.forSchema(Schema.Tuple([Schema.Number.pipe(Schema.decode(counting)), Bytes]), { prefix: "" })
    yield* store.put("k", [1, Uint8Array.of(1)])
    decodes = 0
    yield* store.get("k")
    expect(decodes).toBe(1)
  }))

const Filter = Schema.Struct({ daysAgo: Schema.optional(Schema.Number) })

const stored: Readonly<Record<string, readonly [AnySchema, unknown, json: unknown]>> = {
  "a date": [Day, day, iso],
  "a bigint": [Big, -5n, "-5"],
  "a literal bigint": [Schema.Literals([1n, 2n]), 2n, "2"],
  bytes: [Bytes, Uint8Array.of(255), "/w=="],
  "an undefined member": [Schema.Struct({ a: Schema.UndefinedOr(Day) }), { a: undefined }, { a: null }],
  "an undefined item": [Schema.Array(Schema.UndefinedOr(Day)), [undefined, day], [null, iso]],
  "an undefined value": [Schema.UndefinedOr(Schema.String), undefined, null],
  "a date before its text": [Union([Day, Schema.DateFromString]), day, iso],
  "a date beside other strings": [Union([Schema.Literal("never"), Big, Day]), day, iso],
  "a date before a struct that takes any object": [Union([Day, Filter]), day, iso]
}

describe("is stored", () => {
  for (const [name, [schema, value, json]] of Object.entries(stored)) {
    test(name, () =>
      Effect.gen(function* () {
        const store = GhostDB.forSchema(schema, { prefix: "" })
        yield* store.put("k", value)
        expect([yield* GhostDB.get("k"), yield* store.get("k")]).toStrictEqual([Option.some(json), Option.some(value)])
      })
    )
  }
})

const unstored: Readonly<Record<string, readonly [AnySchema, unknown]>> = {
  "an invalid date": [Day, new Date(Number.NaN)],
  "a date in any value": [Schema.Any, day]
}

describe("reaches its caller unchanged, and is not stored", () => {
  for (const [name, [schema, it]] of Object.entries(unstored)) {
    test(name, (logged) =>
      Effect.gen(function* () {
        const store = GhostDB.store("s", Schema.Struct({ it: schema }), hour)
        expect(yield* store.getOrElse("k", Effect.succeed({ it, hidden: 1 }))).toStrictEqual({ it })
        expect(yield* GhostDB.get("s:k")).toEqual(Option.none())
        expect(logged("GhostDB")).toEqual([expect.stringContaining("$.it")])
      })
    )
  }
})

test("arguments have their texts in the key, and reach the function as they were", () =>
  Effect.gen(function* () {
    const args = Schema.Tuple([Day, Big, Bytes, Schema.UndefinedOr(Schema.String)])
    const echo = GhostDB.memoize("f", (...all) => Effect.succeed(all), { ...hour, args, schema: args })
    expect(yield* echo(day, 5n, Buffer.of(255), undefined)).toStrictEqual([day, 5n, Uint8Array.of(255), undefined])
    expect(Option.isSome(yield* GhostDB.get(`f:["${iso}","5","/w==",undefined]`))).toBe(true)
  }))

const rivals: Readonly<Record<string, readonly [AnySchema, unknown, unknown]>> = {
  "a date and its text": [Union([Schema.String, Day]), iso, day],
  "a bigint and its text": [Union([Schema.String, Big]), "5", 5n],
  "a bigint and its number, beside another": [Schema.Tuple([Big, Union([Big, Schema.Number])]), [1n, 5], [1n, 5n]],
  "a bigint with and without a further member": [Schema.Struct({ id: Big }), { id: 1n }, { id: 1n, page: 2 }],
  "bigints that round to one number": [Big, 2n ** 63n, 2n ** 63n + 1n],
  "dates before a struct that takes any object": [Union([Day, Filter]), day, new Date(6)],
  "such a struct and a date after it": [Union([Filter, Day]), {}, day],
  "a date and its number": [Union([Day, Schema.DateFromMillis, Schema.Number]), 5, day],
  "null and undefined": [Schema.Tuple([Schema.NullishOr(Day)]), [null], [undefined]]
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
