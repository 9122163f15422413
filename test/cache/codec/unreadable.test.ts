/** A value that a hit would not give back is refused when it is encoded, and the error names the place. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Predicate, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { defectOf } from "../../support/exits.ts"
import { type AnySchema, filtered, mapOf } from "../../support/schemas.ts"

class Money {
  readonly cents: number

  constructor(cents: number) {
    this.cents = cents
  }

  isValid(): boolean {
    return this.cents >= 0
  }
}

class Cart extends Array<number> {}

const brand = Symbol("brand")

const money = new Money(5)
const Price: AnySchema = Schema.instanceOf(Money)
const declared = (is: (value: unknown) => boolean): AnySchema => Schema.declare((value): value is unknown => is(value))

class Item extends Schema.Class<Item>("Item")({ price: Price }) {}

const Chain: AnySchema = Schema.Struct({
  next: Schema.optional(Schema.suspend(() => Chain)),
  price: Schema.optional(Price)
})

const storeOf = (schema: AnySchema) => GhostDB.forSchema(Schema.Struct({ it: schema }), { prefix: "" })

type Case = readonly [schema: AnySchema, value: unknown, place?: string]

const refused: Readonly<Record<string, Case>> = {
  "an instance": [Price, money],
  "an instance in a union": [Schema.Union([Schema.String, Price]), money],
  "an instance in a list": [Schema.Array(Price), [money], "[0]"],
  "an instance in a record": [Schema.Record(Schema.String, Price), { secret: money }, ".*"],
  "an instance in a Map": [mapOf(Schema.String, Price), new Map([["secret", money]])],
  "an instance in a class": [Item, new Item({ price: money }), ".price"],
  "an instance in a recursive schema": [Chain, { next: { price: money } }, ".next.price"],
  "an instance of a kind of Array": [Schema.instanceOf(Cart), Cart.of(1)],
  "an object with a brand": [declared((value) => Predicate.hasProperty(value, brand)), { [brand]: true, secret: 1 }],
  "an object with a brand in a Map": [
    mapOf(
      Schema.String,
      declared((value) => Predicate.hasProperty(value, brand))
    ),
    new Map([["secret", { [brand]: true }]])
  ],
  "a member named by a symbol": [Schema.Struct({ [brand]: Schema.Number }), { [brand]: 1 }],
  "an instance whose JSON its declared type takes": [declared((value) => Predicate.hasProperty(value, "cents")), money],
  "an unknown instance": [Schema.Unknown, money],
  "an optional member named by a symbol": [Schema.Struct({ [brand]: Schema.optional(Schema.Number) }), { [brand]: 1 }],
  "a symbol as a record's key": [Schema.Record(Schema.Symbol, Schema.Number), { [brand]: 1 }],
  "a declared Map": [Schema.instanceOf(Map), new Map([["secret", 1]])],
  "a declared Error": [Schema.instanceOf(Error), new Error("secret")],
  "a declared URL": [Schema.instanceOf(URL), new URL("urn:secret")],
  "an unknown Map": [Schema.Unknown, new Map([["secret", 1]])],
  "a Set in any value": [Schema.Any, { roles: [new Set(["secret"])] }],
  "unknown bytes": [Schema.Unknown, Uint8Array.of(1)],
  "an unknown Error": [Schema.Unknown, new Error("secret")],
  "unknown URLSearchParams": [Schema.Unknown, new URLSearchParams("secret=1")]
}

const kept: Readonly<Record<string, Case>> = {
  "JSON of a declared type": [declared((value) => Predicate.hasProperty(value, "cents")), { cents: 5 }],
  "an instance for a struct": [Schema.Struct({ cents: Schema.Number }), money],
  "an unknown object without a prototype": [Schema.Unknown, Object.create(null)],
  "an unknown row that names its kind": [
    Schema.Unknown,
    Object.assign(Object.create({ [Symbol.toStringTag]: "Row" }), { id: 1 })
  ],
  "the other member of a union": [Schema.Union([Schema.String, Price]), "free"],
  "a recursive value without the instance": [Chain, { next: {} }]
}

describe("is refused", () => {
  for (const [name, [schema, value, place = ""]] of Object.entries(refused)) {
    it.effect(name, () =>
      Effect.gen(function* () {
        const error = yield* Effect.flip(storeOf(schema).put("a", { it: value }))
        expect(error._tag).toBe("SchemaError")
        expect(error.message).toContain(`$.it${place}`)
        expect(error.message).not.toContain("secret")
        expect(yield* GhostDB.get("a")).toEqual(Option.none())
      }).pipe(Effect.provide(GhostDBTest))
    )
  }

  it.effect("an instance whose guard throws on its JSON", () =>
    Effect.gen(function* () {
      const store = storeOf(declared((value) => (value as Money).isValid()))
      expect((yield* Effect.flip(store.put("a", { it: money })))._tag).toBe("SchemaError")
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("a cached failure, which still reaches its caller", () =>
    Effect.gen(function* () {
      const store = GhostDB.forSchema(Schema.Number, { prefix: "", expiry: "exact" })
      for (const [schema, error] of Object.values(refused)) {
        expect(yield* Effect.flip(store.getOrElse("a", Effect.fail(error), { failure: { schema, ttl: 60 } }))).toBe(
          error
        )
        expect(yield* GhostDB.get("a")).toEqual(Option.none())
      }
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("an instance in a key", () =>
    Effect.gen(function* () {
      const put = GhostDB.forSchema(Schema.Number, { prefix: "", key: Price }).put(money, 1)
      expect(defectOf(yield* Effect.exit(put))).toContain("must encode it as JSON")
    }).pipe(Effect.provide(GhostDBTest))
  )
})

describe("is stored", () => {
  for (const [name, [schema, value]] of Object.entries(kept)) {
    it.effect(name, () =>
      Effect.gen(function* () {
        yield* storeOf(schema).put("a", { it: value })
        expect(yield* storeOf(schema).get("a")).toEqual(Option.some({ it: JSON.parse(JSON.stringify(value)) }))
      }).pipe(Effect.provide(GhostDBTest))
    )
  }
})

it.effect("an unknown member that is undefined leaves no entry that cannot be read", () =>
  Effect.gen(function* () {
    for (const store of [storeOf(Schema.Unknown), storeOf(Schema.Any)]) {
      yield* Effect.ignore(store.put("a", { it: undefined }))
      expect(Option.getOrUndefined(yield* store.get("a"))?.it).toBe(undefined)
    }
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("a value is not decoded when it is written, if its schema cannot change it", () =>
  Effect.gen(function* () {
    let checks = 0
    const Counted = filtered(Schema.Number, () => ++checks > 0)
    const encoded = Schema.encodeSync(Counted)(1)
    const ofEncoding = checks
    yield* storeOf(Schema.Tuple([Counted, Schema.NullOr(Schema.Date), mapOf(Schema.String, Schema.Number)])).put("a", {
      it: [encoded, new Date(0), new Map()]
    })
    expect(checks).toBe(2 * ofEncoding)
  }).pipe(Effect.provide(GhostDBTest))
)
