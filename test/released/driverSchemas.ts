/** Generates schemas with dates, bigints, bytes and `undefined` on their encoded side, among texts that resemble them. */
import { Schema } from "effect"
import type { Random } from "../lab/simulation/Random.ts"
import type { AnySchema } from "../support/schemas.ts"

export interface Generated {
  readonly schema: AnySchema
  /** Draws an encoded value. */
  readonly draw: () => unknown
  /** Whether JSON cannot take one member of a union for another, so that each value must be stored. */
  readonly isClear: boolean
}

const days = [new Date(0), new Date(1234), new Date(-8e15)]
const isos = days.map((day) => day.toISOString())

const leaves: ReadonlyArray<readonly [AnySchema, ReadonlyArray<unknown>]> = [
  [Schema.Date, days],
  [Schema.ValidDateFromSelf, days],
  [Schema.DateTimeUtcFromDate, days],
  [Schema.instanceOf(Date), days],
  [Schema.Union([Schema.Date, Schema.DateFromString]), days],
  [Schema.Union([Schema.DateFromString, Schema.Date]), days],
  [Schema.DateFromString, isos],
  [Schema.BigInt, [0n, 1234n, 2n ** 63n, 2n ** 63n + 1n]],
  [Schema.Literal(1234n), [1234n]],
  [Schema.BigInt, ["0", "1234"]],
  [Schema.Uint8ArrayFromSelf, [Uint8Array.of(), Uint8Array.from(Buffer.from("1234", "base64"))]],
  [Schema.String, ["", "1234", "null", ...isos]],
  [Schema.Number, [0, 1234, 2 ** 63]]
]

export const generate = (random: Random, depth: number): Generated => {
  const oneOf = (...values: ReadonlyArray<unknown>) => values[random.int(0, values.length - 1)]
  if (depth === 0) {
    const [schema, values] = random.pick(leaves)
    return { schema, draw: () => oneOf(...values), isClear: true }
  }
  const [a, b] = [generate(random, depth - 1), generate(random, random.int(0, depth - 1))]
  const clear = (schema: AnySchema, draw: Generated["draw"]) => ({ schema, draw, isClear: a.isClear && b.isClear })
  const unclear = (schema: AnySchema, draw: Generated["draw"]) => ({ schema, draw, isClear: false })
  const some = (draw: Generated["draw"]) => Array.from({ length: random.int(0, 2) }, draw)
  const structOf = ({ schema }: Generated) => Schema.Struct({ it: schema })

  class Row extends Schema.Class<Row>("Row")({ a: a.schema, b: Schema.NullishOr(b.schema) }) {}
  const Tree: AnySchema = Schema.Struct({ a: a.schema, next: Schema.NullOr(Schema.suspend(() => Tree)) })
  const tree = (): unknown => ({ a: a.draw(), next: random.chance(0.4) ? tree() : null })
  const union = unclear(Schema.Union([a.schema, b.schema]), () => oneOf(a.draw(), b.draw()))

  return random.pick([
    clear(Row, () => ({ a: a.draw(), b: oneOf(b.draw(), null, undefined) })),
    clear(Tree, tree),
    clear(Schema.Struct({ a: Schema.optional(a.schema) }), () => oneOf({}, { a: a.draw() })),
    clear(Schema.Record(Schema.String, a.schema), () => ({ ...some(a.draw) })),
    clear(Schema.Array(a.schema).pipe(Schema.maxItems(2)), () => some(a.draw)),
    clear(Schema.Tuple([a.schema, b.schema]), () => [a.draw(), b.draw()]),
    clear(Schema.Array(Schema.UndefinedOr(structOf(a))), () => some(() => oneOf({ it: a.draw() }, undefined))),
    clear(Schema.OptionFromNullOr(structOf(a)), () => oneOf({ it: a.draw() }, null)),
    clear(Schema.ReadonlyMap(Schema.String, a.schema), () => [["k", a.draw()]]),
    clear(Schema.Either({ left: a.schema, right: b.schema }), () =>
      oneOf({ _tag: "Left", left: a.draw() }, { _tag: "Right", right: b.draw() })
    ),
    union,
    union,
    unclear(Schema.Union([structOf(a), structOf(b)]), () => ({ it: union.draw() })),
    unclear(Schema.NullishOr(a.schema), () => oneOf(a.draw(), null, undefined))
  ])
}
