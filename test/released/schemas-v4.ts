/** The schemas of `schemas.ts`, and those in the words of Effect 4. The package derives the JSON of many of them. */
import { Duration, Effect, Result, Schema, schema } from "effect"
import { common } from "./schemas.ts"

class Order extends schema.Model.Class<Order>("Order")({ id: Schema.BigInt, at: Schema.DateFromString }) {}

const Page = Schema.Number.pipe(Schema.withDecodingDefaultKey(Effect.succeed(1)))

export const samples = {
  ...common,
  "a date": [Schema.DateFromString, new Date(1)],
  "a date from a string": [Schema.DateFromString, new Date(1)],
  "a big integer": [Schema.BigInt, 2n ** 70n],
  bytes: [Schema.Uint8Array, Uint8Array.of(0, 255)],
  "a duration": [Schema.DurationFromString, Duration.millis(5)],
  "a result": [Schema.Result(Schema.DateFromString, Schema.String), Result.succeed(new Date(1))],
  "a member that is undefined": [Schema.Struct({ note: Schema.UndefinedOr(Schema.String) }), { note: undefined }],
  "a model": [Order, new Order({ id: 7n, at: new Date(1) })],
  "an enum": [Schema.Enum({ Red: 0, Green: 1 }), 1],
  "a template": [Schema.TemplateLiteral(["id-", Schema.Number]), "id-1"],
  checks: [Schema.String.check(Schema.isPattern(/^a+$/i), Schema.isMaxLength(5)), "a"],
  "a check of the user's": [Schema.Number.check(Schema.makeFilter((n) => n > 0)), 1],
  annotations: [Schema.String.annotate({ identifier: "Name", description: "é", default: "a", examples: ["a"] }), "a"],
  "a default": [Schema.Struct({ page: Page }), { page: 2 }],
  "a renamed member": [Schema.Struct({ id: Schema.Number }).pipe(Schema.encodeKeys({ id: "user_id" })), { id: 1 }],
  "a tuple with a rest": [Schema.TupleWithRest(Schema.Tuple([[Schema.String]]), [Schema.Number]), ["a", 1, 2]]
} as const
