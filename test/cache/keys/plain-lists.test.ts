import { expect, it } from "@effect/vitest"
import { Result, Schema } from "effect"
import * as StoreKeys from "../../../src/cache/keys/StoreKeys.ts"

const schemas = [
  Schema.Tuple([Schema.String, Schema.Number]),
  Schema.Tuple([Schema.NonEmptyString, Schema.Int]),
  Schema.Tuple([Schema.String, Schema.NumberFromString]),
  Schema.Array(Schema.String)
] as ReadonlyArray<unknown> as ReadonlyArray<Schema.Codec<unknown>>

const keys = [
  ["a", 1],
  ["", 1],
  ['"\ud800', 1e21],
  ["a", -0],
  ["a", 0.5],
  ["a", NaN],
  ["a", "1"],
  ["a"],
  ["a", 1, 2],
  []
]

it("a list of strings and numbers has the text that encoding it gives, or is refused alike", () => {
  const textsBy = (schema: Schema.Codec<unknown>) =>
    keys.map((key) => Result.getOrUndefined(Result.try(() => StoreKeys.make("p:", schema)(key).key)))
  // The keys of a suspended schema are always encoded.
  for (const schema of schemas) expect(textsBy(schema)).toEqual(textsBy(Schema.suspend(() => schema)))
})
