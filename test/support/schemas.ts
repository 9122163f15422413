/** Builders for generated schemas. */
import { Schema } from "effect"

/** Generated schemas have no useful types. */
export type AnySchema = Schema.Codec<unknown, unknown>

export const setOf = (item: AnySchema): AnySchema => Schema.ReadonlySet(item)

export const mapOf = (key: AnySchema, value: AnySchema): AnySchema => Schema.ReadonlyMap(key, value)

export const hashSetOf = (item: AnySchema): AnySchema => Schema.HashSet(item)

export const hashMapOf = (key: AnySchema, value: AnySchema): AnySchema => Schema.HashMap(key, value)

export const redacted = (secret: AnySchema): AnySchema => Schema.RedactedFromValue(secret)

/** A tuple whose elements after the first are optional. */
export const withOptional = (first: AnySchema, ...others: ReadonlyArray<AnySchema>): AnySchema =>
  Schema.Tuple([first, ...others.map((other) => Schema.optionalKey(other))])

/** A struct whose member `page` may be absent, but not undefined. */
export const paged = (page: AnySchema): AnySchema => Schema.Struct({ page: Schema.optionalKey(page) })

/** A schema with a filter, which may answer with the text of its complaint. */
export const filtered = <A, I>(schema: Schema.Codec<A, I>, filter: (value: A) => boolean | string) =>
  schema.check(Schema.makeFilter(filter))

/** These are stored as texts. */
export const fromText = {
  BigDecimal: Schema.BigDecimalFromString,
  DateTimeUtc: Schema.DateTimeUtcFromString,
  DateTimeZoned: Schema.DateTimeZonedFromString,
  URL: Schema.URLFromString
}
