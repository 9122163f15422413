/** What comes back equals what was given, or nothing is stored and the writer is told. No two callers share a part. */
import { isDeepStrictEqual } from "node:util"
import { assert, describe, expect } from "@effect/vitest"
import { Duration, Effect, HashMap, Option, Redacted, Request, Result, Schema, SchemaTransformation } from "effect"
import { GhostDB, GhostDBMemory, Resolver, Transactions } from "effect-ghostdb"
import { all } from "../../support/cache.ts"
import { test } from "../../support/logged.ts"
import * as Requests from "../../support/Requests.ts"
import type { AnySchema } from "../../support/schemas.ts"
import { Money, samples, spoil } from "../../support/values.ts"

const hour = { ttl: "1 hour" } as const

describe("with any schema and value", () => {
  test("each caller gets what the load gave, whatever the others do to theirs", () =>
    Effect.gen(function* () {
      let hits = 0
      for (const [at, { next, schema }] of (yield* samples(200)).entries()) {
        const store = at % 2 === 0 ? GhostDB.store("s", schema, hour) : GhostDB.forSchema(schema, { prefix: "s:" })
        const expected = next()
        const read = Effect.map(store.lookup(`${at}`, Effect.map(Effect.yieldNow, next)), ({ outcome, value }) => {
          assert(isDeepStrictEqual(value, expected), `the ${outcome} of sample ${at} differs`)
          spoil(value)
          if (outcome === "hit") hits++
        })
        yield* Effect.all([Effect.all([read, read, read], all), Effect.all([read, read], all)])
      }
      expect(hits).toBeGreaterThan(200)
    }).pipe(Effect.provide(GhostDBMemory())))

  test("a put is read back as it was given, or fails and leaves the old entry", () =>
    Effect.gen(function* () {
      let refused = 0
      for (const [at, { next, schema }] of (yield* samples(200)).entries()) {
        const store = GhostDB.forSchema(schema, { prefix: "s:", expiry: at % 2 === 0 ? "exact" : "server" })
        yield* GhostDB.put("s:k", "old")
        const result = yield* Effect.result(store.put("k", next()))
        if (Result.isSuccess(result))
          assert(isDeepStrictEqual(yield* store.get("k"), Option.some(next())), `sample ${at}`)
        else {
          expect([result.failure._tag, yield* GhostDB.get("s:k")]).toEqual(["SchemaError", Option.some("old")])
          refused++
        }
      }
      assert.closeTo(refused, 50, 45)
    }).pipe(Effect.provide(GhostDBMemory())))
})

describe("a miss drops what JSON drops, as a hit does", () => {
  const Row = Schema.Struct({ amounts: Schema.Array(Schema.Number), note: Schema.optional(Schema.String) })
  const cases = [
    ["a negative zero", { amounts: [-0] }, { amounts: [0] }],
    ["an undefined member", { amounts: [1], note: undefined }, { amounts: [1] }]
  ] as const
  for (const [name, loaded, expected] of cases)
    test(name, () =>
      Effect.gen(function* () {
        const read = GhostDB.store("s", Row, hour).getOrElse("k", Effect.as(Effect.yieldNow, loaded))
        const values = [...(yield* Effect.all([read, read], all)), yield* read]
        expect(values).toStrictEqual([expected, expected, expected])
      }).pipe(Effect.provide(GhostDBMemory()))
    )
})

const Nullish = Schema.NullishOr(Schema.String)
const [User, Banned] = [Schema.Struct({ id: Schema.Number }), Schema.Struct({ id: Schema.Number, at: Schema.Date })]
const Rounded = Schema.Number.pipe(
  Schema.decode(SchemaTransformation.transform({ decode: (n: number) => n, encode: Math.round }))
)

describe("is a hit", () => {
  const cases: Readonly<Record<string, readonly [AnySchema, unknown]>> = {
    "undefined beside null": [Nullish, undefined],
    "null after undefined": [Schema.Union([Schema.Undefined, Schema.Null]), null],
    "both in rows": [Schema.Array(Schema.Struct({ a: Nullish })), [{ a: null }, { a: undefined }, { a: "" }]],
    "both in options": [Schema.Array(Schema.Option(Nullish)), [Option.some(undefined), Option.some(null)]],
    "a record with __proto__": [Schema.Record(Schema.String, Nullish), Object.fromEntries([["__proto__", undefined]])],
    "the wider member, if it is first": [Schema.Union([Banned, User]), { id: 1, at: new Date(0) }],
    "a number that a transformation keeps": [Rounded, 2],
    "a duration": [Schema.Duration, Duration.seconds(1)],
    "a secret": [Schema.Redacted(Schema.String), Redacted.make("a")],
    "a hash map": [Schema.HashMap(Schema.String, Nullish), HashMap.make(["a", undefined], ["b", null])],
    "an error as a defect": [Schema.Defect(), new Error("broken")]
  }
  for (const [name, [schema, value]] of Object.entries(cases)) {
    test(name, (logged) =>
      Effect.gen(function* () {
        const store = GhostDB.store("s", schema, hour)
        const read = store.lookup("loaded", Effect.succeed(value))
        const [miss, hit] = [yield* read, yield* read]
        yield* store.put("put", value)
        expect([miss.value, hit.value, Option.getOrThrow(yield* store.get("put"))]).toStrictEqual([value, value, value])
        expect([hit.outcome, logged("")]).toEqual(["hit", []])
      })
    )
  }
})

test("undefined is stored as null, with its paths beside the value", () =>
  Effect.gen(function* () {
    yield* GhostDB.forSchema(Schema.Array(Nullish), { prefix: "s:", expiry: "exact" }).put("k", [null, undefined])
    const stored = { value: [null, null], undefined: [["1"]], expiresAt: null }
    expect(yield* GhostDB.get("s:k")).toEqual(Option.some({ ...stored, writtenAt: expect.any(Number) }))
  }))

test("a cached failure is the load's own for later callers too", () =>
  Effect.gen(function* () {
    const schema = Schema.Union([User, Banned, Nullish])
    const store = GhostDB.store("s", Schema.Number, { ...hour, failure: { schema, ...hour } })
    for (const [key, error] of [undefined, { id: 1, at: new Date(0) }].entries()) {
      const read = Effect.flip(store.getOrElse(`${key}`, Effect.fail(error)))
      expect([yield* read, yield* read]).toStrictEqual([error, error])
    }
  }))

class Ask extends Request.TaggedClass("Ask")<{ readonly nth: number }, unknown, never> {}

/** Each way reads the key "k" for one caller. */
const ways = (schema: AnySchema, load: Effect.Effect<unknown>) => {
  const store = GhostDB.store("s", schema, hour)
  const source = Requests.makeBatched((batch: ReadonlyArray<Ask>) =>
    Effect.forEach(batch, (ask) => Effect.flatMap(load, (value) => Requests.succeed(ask, value)), { discard: true })
  )
  const resolver = Resolver.cached(source, { store, key: () => "k" })
  let nth = 0
  return {
    getOrElse: store.getOrElse("k", load),
    "a load with a timeout": store.getOrElse("k", load, { timeout: { hard: "1 hour" } }),
    getOrElseMany: Effect.map(
      store.getOrElseMany(["k"], () => Effect.map(load, (k) => ({ k }))),
      (found) => found.get("k")
    ),
    memoize: GhostDB.memoize("s", () => load, { ...hour, args: Schema.String, schema })("k"),
    refresh: store.refresh("k", load),
    "a transaction": Transactions.around(store.getOrElse("k", load)),
    "a resolver": Effect.suspend(() => Effect.request(new Ask({ nth: nth++ }), resolver)),
    request: Effect.flatMap(store.request("k"), Option.match({ onNone: () => load, onSome: Effect.succeed }))
  } satisfies Record<string, Effect.Effect<unknown, unknown, GhostDB>>
}

describe("callers at the same moment each get their own value, on a miss and after it", () => {
  const Report = Schema.Struct({ mean: Schema.Number, details: Schema.Unknown })
  const cases: Readonly<Record<string, readonly [AnySchema, () => unknown]>> = {
    "that is stored": [Report, () => ({ mean: 1, details: ["b", "a"] })],
    "that JSON cannot hold": [Report, () => ({ mean: Number.NaN, details: [new Set([1]), new Date(0)] })],
    "that a union would change": [Schema.Union([User, Banned]), () => ({ id: 1, at: new Date(0) })],
    "that a transformation would round": [Schema.Array(Rounded), () => [1.5]]
  }
  for (const [name, [schema, make]] of Object.entries(cases)) {
    const reads = ways(schema, Effect.andThen(Effect.yieldNow, Effect.sync(make)))
    for (const [way, read] of Object.entries(reads)) {
      test(`${name}, by ${way}`, () =>
        Effect.gen(function* () {
          const checked = Effect.map<unknown, unknown, GhostDB, void>(read, (value) => {
            expect(value).toStrictEqual(make())
            spoil(value)
          })
          const three = Effect.all([checked, checked, checked], all)
          yield* Effect.all([three, reads.getOrElse, three])
        }))
    }
  }

  for (const way of ["getOrElse", "a load with a timeout", "getOrElseMany", "memoize"] as const) {
    test(`with an instance that cannot be copied, by ${way}`, () =>
      Effect.gen(function* () {
        const load = Effect.andThen(
          Effect.yieldNow,
          Effect.sync(() => new Money(5))
        )
        const got = yield* Effect.replicateEffect<unknown, unknown, GhostDB>(ways(Schema.Unknown, load)[way], 3, all)
        expect([got, new Set(got).size]).toStrictEqual([got.map(() => new Money(5)), 3])
      }))
  }
})

test("a miss decodes its value once, although that is also the check for changes", () =>
  Effect.gen(function* () {
    let decoded = 0
    const decode = (n: number) => {
      decoded++
      return n
    }
    const Counted = Schema.Number.pipe(Schema.decode(SchemaTransformation.transform({ decode, encode: Math.round })))
    const store = GhostDB.store("s", Schema.Array(Schema.Struct({ n: Counted })), hour)
    const rows = [{ n: 1, secret: "x" }]
    expect([yield* store.getOrElse("k", Effect.succeed(rows)), decoded]).toEqual([[{ n: 1 }], 1])
  }).pipe(Effect.provide(GhostDBMemory())))
