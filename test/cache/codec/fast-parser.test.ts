/** The fast parser against Effect's: the same values and the same errors, from JSON that nobody writes to. */
import { inspect } from "node:util"
import { expect, it } from "@effect/vitest"
import { Cause, Effect, Either, Exit, Layer, ParseResult, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache } from "effect-ghostdb"
import * as AsJson from "../../../src/cache/codec/AsJson.js"
import { isPlainObject } from "../../../src/cache/codec/Difference.js"
import * as FastPath from "../../../src/cache/codec/FastPath.js"
import * as SafeDecode from "../../../src/cache/codec/SafeDecode.js"
import * as ValueCodec from "../../../src/cache/codec/ValueCodec.js"
import * as JsonValue from "../../../src/core/model/JsonValue.js"
import * as Random from "../../lab/simulation/Random.js"
import type { AnySchema } from "../../support/schemas.js"
import { seeds } from "../../support/seeds.js"

/** A schema, with JSON that mostly fits it. */
interface Kind {
  readonly schema: AnySchema
  readonly json: () => unknown
}

/** Shows prototypes, holes, the order of members, -0 and members that are undefined. */
const show = (value: unknown) => inspect(value, { depth: 30, breakLength: Infinity, maxArrayLength: null })

const names = ["b", "a", "constructor", "10", "2", "toJSON"]

/** `calls` gets each call of a transformation, a default or a constructor. */
const kindOf = (random: Random.Random, depth: number, calls: Array<string>): Kind => {
  const kind = (schema: unknown, json: () => unknown): Kind => ({ schema: schema as AnySchema, json })
  const among = (schema: unknown, ...values: Array<unknown>) => kind(schema, () => random.pick(values))
  const id = random.int(0, 1e6)
  const noted = <A>(value: A): A => {
    calls.push(`${id}: ${show(value)}`)
    return value
  }
  if (depth === 0) {
    return random.pick([
      among(Schema.String, "", "a", "7"),
      among(Schema.Number, 0, -0, 1.5),
      among(Schema.Boolean, true, false),
      among(Schema.Literal("a", 1, null), "a", 1, null),
      among(Schema.Int, 1, 2, 2.5),
      among(Schema.NonEmptyTrimmedString, "a", "b", " "),
      among(Schema.NumberFromString, "1", "NaN", "x"),
      among(Schema.Date, "2026-01-02T03:04:05.678Z", "1970-01-01", "never"),
      among(Schema.BigInt, "1", "2"),
      among(Schema.Unknown, 1, null, [[]], { a: { b: 1 } }),
      among(Schema.Struct({}), 1, { a: 1 }),
      kind(Schema.Struct({}).pipe(Schema.attachPropertySignature("kind", "none")), () => ({})),
      among(Schema.Enums({ A: "a", B: 1 }), "a", 1),
      among(Schema.TemplateLiteral("id-", Schema.Number), "id-1", "id-"),
      among(Schema.parseJson(Schema.Struct({ a: Schema.Number })), '{"a":1}', "{")
    ])
  }
  const [a, b] = [kindOf(random, depth - 1, calls), kindOf(random, random.int(0, depth - 1), calls)]
  const some = () => Array.from({ length: random.int(0, 3) }, a.json)
  const either = () => random.pick([a, b]).json()
  const [x, y] = [random.pick(names.slice(0, 3)), random.pick(names.slice(3))]
  const both = () => (random.chance(0.5) ? { [x]: a.json(), [y]: b.json() } : { [y]: b.json(), [x]: a.json() })
  const plain = Schema.Struct({ [x]: a.schema, [y]: b.schema })
  const optionally = (member: unknown) =>
    kind(Schema.Struct({ x: member as AnySchema, y: b.schema }), () =>
      random.chance(0.4) ? { y: b.json() } : { x: a.json(), y: b.json() }
    )
  const through = (
    change: (value: unknown, ast: AnySchema["ast"]) => Effect.Effect<unknown, ParseResult.ParseIssue>
  ) => {
    const step = (value: unknown, _: unknown, ast: AnySchema["ast"]) => change(noted(value), ast)
    return kind(Schema.transformOrFail(a.schema, Schema.typeSchema(a.schema), { decode: step, encode: step }), a.json)
  }
  const isOdd = (value: unknown) => Random.hash(show(value)) % 4 === 0
  // The tag comes last, so that trying a wrong member would run the transformations before it.
  const tagged = (name: string, tag: unknown, { schema }: Kind) =>
    Schema.Struct({ v: schema, [name]: Schema.Literal(tag as string) })
  const union = (first: string, second: string, tags: ReadonlyArray<unknown>) =>
    kind(Schema.Union(Schema.Struct({ v: b.schema }), tagged(first, tags[0], a), tagged(second, tags[1], b)), () => ({
      v: either(),
      [first]: random.pick(tags),
      [second]: random.pick(tags)
    }))
  const record = () => Object.fromEntries(some().map((value) => [random.pick(names), value]))
  return random.pick<() => Kind>([
    () => kind(plain, both),
    () => kind(Schema.Struct({ ["__proto__"]: Schema.optional(a.schema), y: b.schema }), () => ({ y: b.json() })),
    () => optionally(Schema.optional(a.schema)),
    () => optionally(Schema.optionalWith(a.schema, { exact: true })),
    () => optionally(Schema.optionalWith(a.schema, { as: "Option", nullable: true })),
    () => optionally(Schema.optionalWith(Schema.Unknown, { default: () => noted(5) })),
    () => optionally(Schema.UndefinedOr(a.schema)),
    () =>
      kind(Schema.Struct({ z: Schema.fromKey(Schema.propertySignature(a.schema), "x") }), () => ({
        x: a.json(),
        z: 1
      })),
    () => kind(Schema.Array(a.schema), some),
    () => kind(Schema.Array(Schema.UndefinedOr(a.schema)), some),
    () => kind(Schema.NonEmptyArray(a.schema).pipe(Schema.maxItems(2)), some),
    () => kind(Schema.Tuple(a.schema, Schema.optionalElement(a.schema)), some),
    () => kind(Schema.Tuple([b.schema], a.schema, b.schema), () => [b.json(), ...some(), b.json()]),
    () => kind(Schema.Record({ key: Schema.String, value: a.schema }), record),
    () => kind(Schema.Record({ key: Schema.String.pipe(Schema.minLength(2)), value: a.schema }), record),
    () => kind(Schema.Union(a.schema, b.schema), either),
    () => union("kind", "kind", ["a", "b"]),
    () => union("kind", "kind", [1, "1"]),
    () => union("kind", "type", ["a", "b"]),
    () =>
      kind(Schema.Union(Schema.Tuple(a.schema, Schema.Literal(1)), Schema.Tuple(b.schema, Schema.Literal(2))), () => [
        either(),
        random.int(1, 2)
      ]),
    () => kind(a.schema.pipe(Schema.filter((value) => !isOdd(value))), a.json),
    () => through(ParseResult.succeed),
    () => through((value, ast) => (isOdd(value) ? Either.left(new ParseResult.Type(ast, 0)) : Either.right(value))),
    () => through((value) => Effect.sync(() => noted(value))),
    () => kind(Schema.compose(a.schema, Schema.typeSchema(a.schema)), a.json),
    () => kind(Schema.Option(a.schema), () => random.pick([{ _tag: "None" }, { _tag: "Some", value: a.json() }])),
    () => kind(Schema.ReadonlySet(a.schema), some),
    () => {
      const parseOptions = random.pick([
        { onExcessProperty: "error" },
        { onExcessProperty: "preserve" },
        { propertyOrder: "original" },
        { errors: "all" },
        { exact: true }
      ] as const)
      return kind(plain.annotations({ parseOptions }), both)
    },
    () => kind(Schema.Union(a.schema, Schema.Null).annotations({ decodingFallback: () => Either.right(null) }), either),
    () => {
      class Row extends Schema.TaggedClass<Row>()("Row", { x: a.schema }) {
        // @effect-diagnostics-next-line overriddenSchemaConstructor:off
        constructor(props: { readonly x: unknown }, options?: Schema.MakeOptions) {
          super(props, options)
          noted(this.x)
        }
      }
      class Other extends Schema.TaggedClass<Other>()("Other", { x: b.schema }) {}
      return kind(Schema.Union(Row, Other), () => ({ _tag: random.pick(["Row", "Other"]), x: either() }))
    },
    () => {
      const List: AnySchema = Schema.Struct({ head: a.schema, tail: Schema.NullOr(Schema.suspend(() => List)) })
      return kind(List, () => some().reduce((tail, head) => ({ head, tail }), { head: a.json(), tail: null }))
    }
  ])()
}

const oddJson = [null, 7, "a", true, [], {}, [1], JSON.parse('{"__proto__":{"a":1}}')]

const oddValues = [
  ...oddJson,
  undefined,
  Number.NaN,
  Infinity,
  "\ud800",
  1n,
  new Date(0),
  { "\ud800": 1 },
  new Array(1)
]

/** A copy with one part replaced, removed or added. */
const mutated = (random: Random.Random, value: unknown, odd: ReadonlyArray<unknown>): unknown => {
  const other = odd[random.int(0, odd.length - 1)]
  const isCopyable = Array.isArray(value) || (value instanceof Object && isPlainObject(value))
  if (!isCopyable || random.chance(0.1)) return other
  const copy: object = Array.isArray(value) ? [...value] : { ...value }
  const name = random.pick([...Object.keys(copy), Array.isArray(copy) ? `${copy.length}` : "excess"])
  // JSON has no holes, but values do.
  if (random.chance(0.2) && (odd === oddValues || !Array.isArray(copy))) Reflect.deleteProperty(copy, name)
  else {
    const own = !Array.isArray(copy) && random.chance(0.15) ? "__proto__" : name
    const value = mutated(random, Reflect.get(copy, name), odd)
    Object.defineProperty(copy, own, { value, enumerable: true, writable: true, configurable: true })
  }
  return copy
}

const outcome = (calls: Array<string>, parse: () => Effect.Effect<unknown, ParseResult.ParseError>) => {
  calls.length = 0
  const exit = Effect.runSyncExit(Effect.suspend(parse))
  const result = Exit.isSuccess(exit) ? show(exit.value) : String(Cause.squash(exit.cause))
  return { exit, seen: { kind: exit._tag, result }, calls: [...calls] }
}

/** Effect's parser starts over, so only the calls of an attempt that was given up may come before its own. */
const expectSame = (fast: ReturnType<typeof outcome>, effects: ReturnType<typeof outcome>, what: string) => {
  expect(fast.seen, what).toEqual(effects.seen)
  const extra = fast.calls.length - effects.calls.length
  expect(fast.calls, what).toEqual([...effects.calls.slice(0, extra), ...effects.calls])
}

const frozen = (json: unknown) => {
  const copy = structuredClone(json)
  JsonValue.freeze(copy as never)
  return copy
}

it("generated schemas decode and encode generated values as Effect's parser does", () => {
  const counts = { decoded: 0, refused: 0, encoded: 0, notEncoded: 0 }
  for (const seed of seeds(250)) {
    const random = Random.make(seed, "parser")
    const calls: Array<string> = []
    const { json, schema } = kindOf(random, random.int(0, 3), calls)
    const codec = ValueCodec.make(schema)
    for (let count = 0; count < 8; count++) {
      const stored = count % 2 === 0 ? json() : mutated(random, json(), oddJson)
      const decoded = outcome(calls, () => SafeDecode.decoder(AsJson.ofValue(schema))(structuredClone(stored)))
      const fast = outcome(calls, () => codec.decode(count % 4 < 2 ? frozen(stored) : structuredClone(stored)))
      expectSame(fast, decoded, `seed ${seed}: decoding ${show(stored)}`)
      counts[Exit.isSuccess(decoded.exit) ? "decoded" : "refused"]++
      if (Exit.isFailure(decoded.exit)) continue
      for (const value of [decoded.exit.value, mutated(random, decoded.exit.value, oddValues)]) {
        const encoded = outcome(calls, () => ValueCodec.encoder(AsJson.ofValue(schema))(value, "key"))
        const fast = outcome(calls, () => codec.encode("key", value))
        expectSame(fast, encoded, `seed ${seed}: encoding ${show(value)}`)
        counts[Exit.isSuccess(encoded.exit) ? "encoded" : "notEncoded"]++
      }
    }
  }
  expect(Math.min(...Object.values(counts))).toBeGreaterThan(counts.decoded / 4)
})

it("a record of the common kinds is decoded and encoded without Effect's parser", () => {
  class Item extends Schema.TaggedClass<Item>()("Item", { price: Schema.Positive }) {}
  const Order: AnySchema = Schema.Struct({
    id: Schema.Int,
    status: Schema.Literal("open", "paid"),
    at: Schema.Date,
    note: Schema.optionalWith(Schema.String, { default: () => "" }),
    items: Schema.Array(Schema.Union(Item, Schema.TaggedStruct("Gift", {}))),
    labels: Schema.Record({ key: Schema.String, value: Schema.Boolean }),
    parent: Schema.NullOr(Schema.suspend(() => Order))
  })
  const items = [{ _tag: "Item", price: 1 }, { _tag: "Gift" }]
  const first = { id: 1, status: "paid", at: new Date(0).toJSON(), note: "", items, labels: { a: true }, parent: null }
  const json = { ...first, parent: first }
  const alone = (mode: "read" | "write", input: unknown) =>
    Effect.runSync(FastPath.make(Order, mode, () => () => Effect.die("Effect's parser ran"))(input, undefined))
  expect(alone("write", alone("read", json))).toEqual(json)
})

it("accepts and refuses the same nesting depths as the path through Effect's parser", () => {
  const Nested: AnySchema = Schema.Array(Schema.suspend(() => Nested))
  for (const schema of [Nested, Schema.Array(Schema.Array(Schema.Unknown)) as AnySchema]) {
    const codec = ValueCodec.make(schema)
    const kinds = [511, 512, 513, 514].flatMap((levels) => {
      const json = JSON.parse(`${"[".repeat(levels)}${"]".repeat(levels)}`)
      const kindOf = (parse: Effect.Effect<unknown, unknown>) => Effect.runSyncExit(parse)._tag
      const fast = [kindOf(codec.decode(json)), kindOf(codec.encode("key", json))]
      expect(fast).toEqual([kindOf(SafeDecode.decoder(schema)(json)), kindOf(ValueCodec.encoder(schema)(json, "key"))])
      return fast
    })
    expect(new Set(kinds).size).toBe(2)
  }
})

it("items keep their own fields if a filter's verdict changes during decoding", () => {
  let now = 0
  const Offer = Schema.Struct({ id: Schema.BigInt, until: Schema.Number })
  const Open = Offer.pipe(Schema.filter(({ until }) => until > now))
  const Late = Schema.String.pipe(Schema.filterEffect(() => Effect.succeed(++now > 0)))
  const codec = ValueCodec.make(Schema.Tuple(Schema.Array(Schema.Union(Open, Offer)), Late))
  const json = [1, 2, 3, 4].map((id) => ({ id: `${id}`, until: id }))
  const [offers] = Effect.runSync(codec.decode([json, ""]))
  expect(offers.map(({ id }) => id)).toEqual([1n, 2n, 3n, 4n])
})

it("a transformation runs once for a value that fits, also in a schema that is known to run effects", () => {
  let runs = 0
  const Counted = Schema.transform(Schema.String, Schema.Number, { decode: () => ++runs, encode: String })
  const runsOf = (Last: Schema.Schema<string>) => {
    const codec = ValueCodec.make(Schema.Tuple(Counted, Last))
    return [1, 2, 3].map(() => {
      runs = 0
      Effect.runSync(codec.decode(["", ""]))
      return runs
    })
  }
  expect(runsOf(Schema.String)).toEqual([1, 1, 1])
  expect(runsOf(Schema.String.pipe(Schema.filterEffect(() => Effect.succeed(true))))).toEqual([2, 1, 1])
})

const Point = Schema.Struct({}).pipe(Schema.attachPropertySignature("kind", "point"))

it.effect.each([
  ["alone", Point, { kind: "point" }],
  ["beside an effect", Point.pipe(Schema.filterEffect(() => Effect.succeed(true))), { kind: "point" }],
  ["in a record", Schema.Record({ key: Schema.NonEmptyString, value: Point }), { a: { kind: "point" } }],
  ["behind Unknown", Schema.compose(Schema.Unknown, Point), { kind: "point" }]
] as const)("a variant without members is read from a near cache: %s", ([, schema, value]) =>
  Effect.gen(function* () {
    const values = GhostDB.forSchema(schema as Schema.Schema<unknown, string>).getOrElse("a", Effect.succeed(value))
    const failing = GhostDB.forSchema(Schema.String, {
      expiry: "exact",
      failure: { schema: schema as Schema.Schema<unknown, string>, ttl: "1 minute" }
    })
    let loads = 0
    const failure = Effect.suspend(() => Effect.fail(++loads && value))
    for (let count = 0; count < 4; count++) {
      expect(yield* values).toEqual(value)
      expect(yield* Effect.flip(failing.getOrElse("b", failure))).toEqual(value)
    }
    expect(loads).toBe(1)
  }).pipe(Effect.provide(Layer.provide(NearCache.layer({ capacity: 10, ttl: "1 minute" }), GhostDBTest)))
)
