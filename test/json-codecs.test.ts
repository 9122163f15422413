/** Schemas that do not encode JSON themselves, and all forms of a duration. */
import { describe, expect, it } from "@effect/vitest"
import {
  BigDecimal,
  Chunk,
  DateTime,
  Duration,
  Effect,
  Exit,
  HashMap,
  HashSet,
  Option,
  Redacted,
  Result,
  Schema
} from "effect"
import { Model } from "effect/schema"
import { TestClock } from "effect/testing"
import { GhostDB, GhostDBTest, TestCluster } from "effect-ghostdb"

const at = new Date("2025-03-04T05:06:07.089Z")
const later = new Date("2025-03-05T00:00:00.000Z")

class Order extends Model.Class<Order>("Order")({ id: Schema.Number, at: Schema.Date }) {}
class Visit extends Schema.Class<Visit>("Visit")({ at: Schema.Date, note: Schema.Option(Schema.String) }) {}
class Gone extends Schema.TaggedError<Gone>()("Gone", { since: Schema.Date }) {}

interface Tree {
  readonly at: Date
  readonly below: ReadonlyArray<Tree>
}
const Tree: Schema.Codec<Tree> = Schema.Struct({ at: Schema.Date, below: Schema.Array(Schema.suspend(() => Tree)) })

/** A schema, and two different values of it. */
const cases: Readonly<Record<string, readonly [Schema.Codec<unknown, unknown>, unknown, unknown]>> = {
  Date: [Schema.Date, at, later],
  BigInt: [Schema.BigInt, 2n ** 70n, 2n ** 70n + 1n],
  "a bigint literal": [Schema.Literals([1n, 2n]), 1n, 2n],
  Option: [Schema.Option(Schema.Date), Option.some(at), Option.none()],
  OptionFromNullOr: [Schema.OptionFromNullOr(Schema.Date), Option.some(at), Option.none()],
  Result: [Schema.Result(Schema.BigInt, Schema.String), Result.succeed(1n), Result.fail("1")],
  ReadonlyMap: [Schema.ReadonlyMap(Schema.String, Schema.Date), new Map([["a", at]]), new Map([["a", later]])],
  ReadonlySet: [Schema.ReadonlySet(Schema.BigInt), new Set([1n, 2n]), new Set([1n])],
  HashMap: [Schema.HashMap(Schema.String, Schema.BigInt), HashMap.make(["a", 1n]), HashMap.make(["a", 2n])],
  HashSet: [Schema.HashSet(Schema.String), HashSet.make("a", "b"), HashSet.make("a")],
  Chunk: [Schema.Chunk(Schema.Date), Chunk.make(at), Chunk.make(later)],
  Uint8Array: [Schema.Uint8Array, Uint8Array.of(0, 255), Uint8Array.of(0)],
  URL: [Schema.URL, new URL("https://example.com/a"), new URL("https://example.com/b")],
  Duration: [Schema.Duration, Duration.seconds(3), Duration.infinity],
  DateTimeUtc: [Schema.DateTimeUtc, DateTime.makeUnsafe(at), DateTime.makeUnsafe(later)],
  BigDecimal: [Schema.BigDecimal, BigDecimal.make(15n, 1), BigDecimal.make(16n, 1)],
  Redacted: [Schema.Redacted(Schema.String), Redacted.make("a"), Redacted.make("b")],
  Symbol: [Schema.Symbol, Symbol.for("a"), Symbol.for("b")],
  UndefinedOr: [Schema.Struct({ a: Schema.UndefinedOr(Schema.Date) }), { a: undefined }, { a: at }],
  optional: [Schema.Struct({ a: Schema.optional(Schema.Date) }), {}, { a: at }],
  optionalKey: [Schema.Struct({ a: Schema.optionalKey(Schema.BigInt) }), {}, { a: 1n }],
  Tuple: [Schema.Tuple([Schema.Date, Schema.optionalKey(Schema.BigInt)]), [at], [at, 1n]],
  Record: [Schema.Record(Schema.String, Schema.Date), { a: at }, { a: later }],
  "a union with a number": [Schema.Union([Schema.Number, Schema.BigInt]), 5n, 5],
  "Schema.Class": [Visit, new Visit({ at, note: Option.some("a") }), new Visit({ at, note: Option.none() })],
  "Model.Class": [Order, new Order({ id: 1, at }), new Order({ id: 1, at: later })],
  "a recursive schema": [Tree, { at, below: [{ at, below: [] }] }, { at, below: [{ at: later, below: [] }] }]
}

const stored = Effect.gen(function* () {
  const { entries } = yield* Effect.flatMap(TestCluster, (cluster) => cluster.node("node-1"))
  const keys = (yield* entries).map(({ key }) => key)
  const values = yield* Effect.forEach(keys, (key) => Effect.map(GhostDB.get(key), Option.getOrThrow))
  return Object.fromEntries(keys.map((key, at) => [key, values[at]]))
})

const oneNode = TestCluster.layer({ nodes: 1 })

describe("a schema that does not encode JSON itself", () => {
  for (const [name, [schema, one, other]] of Object.entries(cases)) {
    it.effect(`${name}: stores values as Effect's own codec does, and reads them back`, () =>
      Effect.gen(function* () {
        const store = GhostDB.forSchema(schema, { prefix: "" })
        for (const value of [one, other]) {
          yield* store.put("a", value)
          expect(Schema.toEquivalence(schema)(Option.getOrThrow(yield* store.get("a")), value)).toBe(true)
          expect(yield* stored).toEqual({ a: Schema.encodeSync(Schema.toCodecJson(schema))(value) })
        }
      }).pipe(Effect.provide(oneNode))
    )

    it.effect(`${name}: makes keys and arguments that keep values apart`, () =>
      Effect.gen(function* () {
        const store = GhostDB.forSchema(Schema.Number, { prefix: "", key: schema })
        yield* store.put(one, 1)
        yield* store.put(other, 2)
        expect([yield* store.get(one), yield* store.get(other)]).toEqual([Option.some(1), Option.some(2)])
        let runs = 0
        const count = GhostDB.memoize("count", (_: unknown) => Effect.sync(() => ++runs), {
          args: Schema.Tuple([schema]),
          schema: Schema.Number,
          ttl: 60
        })
        expect(yield* Effect.forEach([one, other, one, other], (value) => count(value))).toEqual([1, 2, 1, 2])
      }).pipe(Effect.provide(GhostDBTest))
    )
  }

  it.effect("has the type of a Model.Class, as a value, a key and a result", () =>
    Effect.gen(function* () {
      const order = new Order({ id: 1, at })
      const store = GhostDB.forSchema(Order, { prefix: "", key: Order })
      const stored: Order = yield* store.getOrElse(order, Effect.succeed(order))
      const cached: Order = yield* GhostDB.memoize("order", () => Effect.succeed(order), {
        args: Schema.Tuple([]),
        schema: Order,
        ttl: 60
      })()
      const [key] = (yield* store.getSomes([order])).keys()
      expect([stored.id, cached.id, key?.id]).toEqual([1, 1, 1])
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("gives equal Sets one key, whatever their order", () =>
    Effect.gen(function* () {
      const store = GhostDB.forSchema(Schema.Number, { prefix: "", key: Schema.ReadonlySet(Schema.BigInt) })
      yield* store.put(new Set([2n, 1n]), 7)
      expect(yield* store.delete(new Set([1n, 2n]))).toBe("REMOVED")
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("caches a load without a result, and a failure with a date", () =>
    Effect.gen(function* () {
      let runs = 0
      const run = Effect.sync(() => void runs++)
      const store = GhostDB.forSchema(Schema.Void, { prefix: "", expiry: "exact", failure: { schema: Gone, ttl: 60 } })
      for (const _ of [1, 2]) {
        yield* store.getOrElse("done", run)
        const failure = yield* Effect.flip(store.getOrElse("gone", Effect.andThen(run, new Gone({ since: at }))))
        expect(failure).toMatchObject({ _tag: "Gone", since: at })
      }
      expect(runs).toBe(2)
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("refuses a value that has no JSON form, and names the place", () =>
    Effect.gen(function* () {
      const store = GhostDB.forSchema(Schema.Struct({ at: Schema.instanceOf(Date) }), { prefix: "" })
      expect(String(yield* Effect.exit(store.put("a", { at })))).toContain("$.at")
      expect(yield* stored).toEqual({})
    }).pipe(Effect.provide(oneNode))
  )
})

describe("what a schema encodes as JSON itself", () => {
  const Row = Schema.Struct({ n: Schema.Number, note: Schema.optional(Schema.String), at: Schema.DateFromString })

  it.effect("is stored without the changes of Schema.toCodecJson, also beside a date", () =>
    Effect.gen(function* () {
      const row = { n: 1, note: undefined, at }
      yield* GhostDB.forSchema(Row, { prefix: "", key: Row }).put({ ...row, n: Number.NaN }, row)
      yield* GhostDB.forSchema(Schema.Tuple([Row, Schema.Date]), { prefix: "" }).put("pair", [row, at])
      const json = { n: 1, at: at.toISOString() }
      expect(yield* stored).toStrictEqual({ [`{"at":"${json.at}","n":NaN}`]: json, pair: [json, json.at] })
      expect(
        Exit.isFailure(yield* Effect.exit(GhostDB.forSchema(Schema.Number, { prefix: "" }).put("a", Number.NaN)))
      ).toBe(true)
    }).pipe(Effect.provide(oneNode))
  )
})

describe("a duration in one of Effect's forms", () => {
  const forms: ReadonlyArray<Duration.Input> = [{ minutes: 4, seconds: 60 }, [300, 0], 300_000_000_000n, 300]
  for (const [at, ttl] of forms.entries()) {
    it.effect(`is a TTL of stores, writes and commands: form ${at + 1}`, () =>
      Effect.gen(function* () {
        const [store, lasting] = [
          GhostDB.forSchema(Schema.Number, { prefix: "", ttl }),
          GhostDB.forSchema(Schema.Number, { prefix: "" })
        ]
        yield* store.put("a", 1)
        yield* lasting.put("b", 1, ttl)
        yield* lasting.put("c", 1, { ttl })
        yield* GhostDB.put("d", 1, ttl)
        yield* GhostDB.putMany([["e", 1]], { ttl })
        const present = Effect.forEach([..."abcde"], (key) => Effect.map(GhostDB.get(key), Option.isSome))
        yield* TestClock.adjust("299 seconds")
        expect(yield* present).not.toContain(false)
        yield* TestClock.adjust("1 second")
        expect(yield* present).not.toContain(true)
      }).pipe(Effect.provide(TestCluster.layer({ client: { deadline: { seconds: 3 } } })))
    )
  }

  it.effect("of no length stores nothing", () =>
    Effect.gen(function* () {
      yield* GhostDB.forSchema(Schema.Number, { prefix: "", ttl: { minutes: 0 } }).getOrElse("a", Effect.succeed(1))
      expect(yield* stored).toEqual({})
    }).pipe(Effect.provide(oneNode))
  )

  it("is refused with a unit that Effect would ignore", () => {
    for (const ttl of [{}, { minute: 5 }, { hours: 1, mins: 5 }, { minutes: "5" }, { minutes: Number.NaN }, [1], -1n]) {
      expect(() => GhostDB.forSchema(Schema.Number, { prefix: "", ttl: ttl as Duration.Input })).toThrow(/a TTL is/)
    }
  })
})
