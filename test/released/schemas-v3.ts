/** The schemas of `schemas.ts`, and those in the words of Effect 3. */
import { Duration, Effect, Option, Result, Schema, SchemaGetter } from "effect"
import { common } from "./schemas.ts"

const about = { identifier: "Name", title: "name", description: "é", default: "a", examples: ["a"] } as const

export const samples = {
  ...common,
  "a date": [Schema.DateFromString, new Date(1)],
  "a big integer": [Schema.BigInt, 2n ** 70n],
  bytes: [Schema.Uint8ArrayFromBase64, Uint8Array.of(0, 255)],
  "a duration": [Schema.DurationFromMillis, Duration.millis(5)],
  "an either": [Schema.Either({ failure: Schema.String, success: Schema.Number }), Result.succeed(1)],
  "an enum": [Schema.Enums({ Red: 0, Green: 1 }), 1],
  "a template": [Schema.TemplateLiteral("id-", Schema.Number), "id-1"],
  filters: [Schema.String.pipe(Schema.pattern(/^a+$/i), Schema.maxLength(5)), "a"],
  "a filter of the user's": [Schema.Number.pipe(Schema.filter((n) => n > 0)), 1],
  annotations: [Schema.String.annotations(about), "a"],
  "a default": [
    Schema.Struct({
      page: Schema.optional(Schema.NullOr(Schema.Number)).pipe(
        Schema.decodeTo(Schema.Number, {
          decode: SchemaGetter.transformOptional((value) => Option.some(Option.getOrUndefined(value) ?? 1)),
          encode: SchemaGetter.passthroughSubtype()
        }),
        Schema.withConstructorDefault(Effect.sync(() => 1))
      )
    }),
    { page: 2 }
  ],
  "a renamed member": [Schema.rename(Schema.Struct({ user_id: Schema.Number }), { user_id: "id" }), { id: 1 }],
  "a tuple with a rest": [Schema.Tuple([[Schema.String], Schema.Number]), ["a", 1, 2]]
} as const
