/** Generated schemas with their values, many of which JSON or a union would change. */
import assert from "node:assert"
import { Effect, Option, Schema } from "effect"
import * as fc from "fast-check"
import type { AnySchema } from "./schemas.ts"

interface Kind {
  readonly schema: AnySchema
  readonly values: fc.Arbitrary<unknown>
}

export class Money {
  readonly cents: number

  constructor(cents: number) {
    this.cents = cents
  }
}

const kind = (schema: unknown, values: fc.Arbitrary<unknown>): Kind => ({ schema: schema as AnySchema, values })

const made = (...makers: ReadonlyArray<() => unknown>) => fc.nat(makers.length - 1).map((at) => makers[at]!())

const iso = new Date(0).toISOString()

const leaves = [
  kind(Schema.String, fc.constantFrom("", "1", "NaN", "AQ==", iso, "\ud83d")),
  kind(Schema.Number, fc.constantFrom(0, 1, 1.5, Number.NaN, Infinity)),
  kind(Schema.NumberFromString, fc.constantFrom(1, 1.5)),
  kind(Schema.Boolean, fc.boolean()),
  kind(Schema.Null, fc.constant(null)),
  kind(Schema.Undefined, fc.constant(undefined)),
  kind(Schema.BigInt, fc.constant(1n)),
  kind(Schema.Literal("1"), fc.constant("1")),
  kind(Schema.Literal(1n), fc.constant(1n)),
  kind(
    Schema.Date,
    made(() => new Date(0))
  ),
  kind(
    Schema.Uint8Array,
    made(() => Uint8Array.of(1))
  ),
  kind(
    Schema.Unknown,
    made(
      () => null,
      () => ["b", { a: 1 }],
      () => new Money(1),
      () => [new Date(0)]
    )
  )
]

const composites = (a: Kind, b: Kind): ReadonlyArray<() => Kind> => {
  const some = fc.array(a.values, { maxLength: 2 })
  const pairs = fc.array(fc.tuple(fc.constantFrom("x", "__proto__", "0"), a.values), { maxLength: 2 })
  const both = fc.tuple(a.values, b.values)
  const [narrow, wide] = [a.values.map((x) => ({ x })), both.map(([x, y]) => ({ x, y }))]
  const [Narrow, Wide] = [Schema.Struct({ x: a.schema }), Schema.Struct({ x: a.schema, y: b.schema })]
  const options = fc.oneof(made(Option.none), a.values.map(Option.some))
  return [
    () => kind(Schema.Union([a.schema, b.schema]), fc.oneof(a.values, b.values)),
    () => kind(Schema.NullishOr(a.schema), fc.oneof(a.values, fc.constantFrom(null, undefined))),
    () => kind(Wide, wide),
    // To drop a member that is undefined is no change.
    () =>
      kind(
        Schema.Union([Narrow, Wide]),
        fc.oneof(
          narrow,
          wide.map(({ x, y }) => (y === undefined ? { x } : { x, y }))
        )
      ),
    () => {
      class Pair extends Schema.Class<Pair>("Pair")(Wide.fields) {}
      return kind(
        Pair,
        wide.map((fields) => new Pair(fields))
      )
    },
    () => kind(Schema.Tuple([a.schema, b.schema]), both),
    () => kind(Schema.Array(a.schema), some),
    () => kind(Schema.Record(Schema.String, a.schema), pairs.map(Object.fromEntries)),
    () =>
      kind(
        Schema.ReadonlySet(a.schema),
        some.map((items) => new Set(items))
      ),
    () =>
      kind(
        Schema.ReadonlyMap(Schema.String, a.schema),
        pairs.map((all) => new Map(all))
      ),
    () => kind(Schema.Option(a.schema), options),
    () => kind(Schema.OptionFromNullOr(a.schema), options)
  ]
}

const ofDepth = (depth: number): fc.Arbitrary<Kind> => {
  const leaf = fc.nat(leaves.length - 1).map((at) => leaves[at]!)
  if (depth === 0) return leaf
  const inner = fc.oneof(leaf, ofDepth(depth - 1), ofDepth(depth - 1))
  return fc.tuple(inner, inner, fc.nat(1000)).map(([a, b, at]) => {
    const all = composites(a, b)
    return all[at % all.length]!()
  })
}

/** Schemas, each with `next`, which gives ten equal values that share nothing. The seed is that of all tests. */
export const samples = (count: number) => {
  const all = ofDepth(3).chain(({ schema, values }) =>
    fc.clone(values, 10).map((copies) => {
      const left: Array<unknown> = [...copies]
      return { schema, next: () => (left.length > 0 ? left.pop() : assert.fail("no copy is left")) }
    })
  )
  return Effect.promise(() => fc.sample(all, { numRuns: count }))
}

/** Changes each part of a value that is not frozen, as a careless caller does. */
export const spoil = (part: unknown): void => {
  if (typeof part !== "object" || part === null || part === Option.none()) return
  if (part instanceof Date) part.setTime(7)
  else if (part instanceof Uint8Array) part.fill(7)
  else if (part instanceof Map || part instanceof Set) {
    for (const item of part.values()) spoil(item)
    part.clear()
  } else {
    for (const [name, member] of Object.entries(part)) {
      spoil(member)
      Reflect.set(part, name, "spoiled")
    }
    if (Array.isArray(part)) Reflect.set(part, part.length, "spoiled")
  }
}

const Sort = Schema.Struct({ day: Schema.optionalKey(Schema.String), price: Schema.String })
const [byDay, byPrice] = [
  { day: "asc", price: "asc" },
  { price: "asc", day: "asc" }
]

const orders = (schema: unknown, one: unknown, other: unknown) => [schema as AnySchema, [one, other]] as const

/** Arguments that differ only in an order. */
export const inTwoOrders = {
  "a struct": orders(Sort, byDay, byPrice),
  "a record": orders(Schema.Record(Schema.String, Schema.String), byDay, byPrice),
  "unknown JSON": orders(Schema.Unknown, [byDay], [byPrice]),
  "a struct in an option": orders(Schema.Option(Sort), Option.some(byDay), Option.some(byPrice)),
  "a struct in a Set": orders(Schema.ReadonlySet(Sort), new Set([byDay]), new Set([byPrice])),
  "a Set": orders(Schema.ReadonlySet(Schema.Number), new Set([3, 1, 2]), new Set([2, 1, 3])),
  "a Set of dates": orders(
    Schema.ReadonlySet(Schema.Date),
    new Set([3, 1, 2].map((time) => new Date(time))),
    new Set([2, 1, 3].map((time) => new Date(time)))
  ),
  "a Map": orders(
    Schema.ReadonlyMap(Schema.String, Schema.String),
    new Map(Object.entries(byDay)),
    new Map(Object.entries(byPrice))
  )
}

/** A text that shows each order in a value. */
export const spelled = (value: unknown): string =>
  JSON.stringify(value, (_, part) => (part instanceof Set || part instanceof Map ? [...part] : part))
