/**
 * The kinds of columns by whose values a cached result can depend on only some rows of a table. Equal values of these
 * kinds have the same text, so the reader and the table's trigger make the same cache tag. That is not so for
 * `numeric`, `citext` or `char(n)`.
 */
import * as Redacted from "effect/Redacted"
import { hashesOf } from "../../cache/tags/TableTagPrefix.ts"
import { literal } from "./Quote.ts"
import * as Secrets from "./Secrets.ts"

/**
 * The values that `where` takes for each kind of column. `"integer"` is for `smallint`, `integer` and `bigint`, and
 * `"text"` for `text`, `varchar` and enums.
 *
 * @category models
 * @since 0.5.0
 */
export interface Values {
  readonly integer: number | bigint | string
  readonly uuid: string
  readonly text: string
  /**
   * A text or a uuid whose values appear only as their SHA-256 digests, such as a session's token.
   *
   * @since 0.6.0
   */
  readonly secret: string | Redacted.Redacted<string>
}

/**
 * The kind of a column's type.
 *
 * @category models
 * @since 0.5.0
 */
export type Kind = keyof Values

/** The kinds that follow from a column's type alone. Only the user can declare a `secret`. */
export type Plain = Exclude<Kind, "secret">

/** For each kind, a condition on a row of `pg_type`. */
const types: { readonly [Name in Kind]: string } = {
  integer: "oid = any ('{int2, int4, int8}'::regtype[])",
  uuid: "oid = 'uuid'::regtype",
  text: "oid = any ('{text, varchar}'::regtype[]) or typtype = 'e'",
  secret: "oid = any ('{text, varchar, uuid}'::regtype[]) or typtype = 'e'"
}

export const isKind = (kind: unknown): kind is Kind => typeof kind === "string" && Object.hasOwn(types, kind)

/** Names a column with its kind, since a reader may declare another kind than the triggers were made for. */
export const nameOf = (column: string, kind: Kind | undefined): string => `${column} ${kind}`

/**
 * An expression for the text that a trigger makes of a column's value. JSON writes dates in ISO 8601, and as a text a
 * bigint keeps its digits.
 */
export const textIn = (value: string, kind: Kind | undefined): string => {
  const text = `to_jsonb(${value}) #>> '{}'`
  return kind === "secret" ? Secrets.hashed(text) : text
}

const integer = /^(?:0|-?[1-9]\d*)$/
const uuid = /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i

/**
 * The text that a trigger writes for a value, or undefined if the value is not in its canonical spelling. PostgreSQL
 * also finds the row 7 by `"007"`, and a uuid without its dashes, but the trigger would write another text.
 */
export const textOf = (kind: Plain, value: unknown): string | undefined => {
  if (kind === "integer" && (typeof value === "bigint" || Number.isSafeInteger(value))) return String(value)
  if (typeof value !== "string") return undefined
  if (kind === "integer") return integer.test(value) ? value : undefined
  if (kind === "text") return value
  return uuid.test(value) ? value.toLowerCase() : undefined
}

/** The texts that a trigger may give for a reader's value, or undefined if they are uncertain. */
export const textsOf = (kind: Kind, value: unknown): ReadonlyArray<string | null> | undefined => {
  if (value === null) return [null]
  if (kind === "secret") {
    const plain = Redacted.isRedacted(value) ? Redacted.value(value) : value
    return typeof plain === "string" ? hashesOf(plain) : undefined
  }
  const text = textOf(kind, value)
  return text === undefined ? undefined : [text]
}

/**
 * The condition that a column's type is of a kind, or is a domain over such a type, and that its collation tells
 * different texts apart. The arguments are expressions.
 */
export const hasKind = (table: string, column: string, kind: string): string => {
  const cases = Object.entries(types).map(([name, condition]) => `when ${literal(name)} then ${condition}`)
  return `exists (
      with recursive base (type) as (
        select atttypid from pg_attribute where attrelid = ${table} and attname = ${column}
          and (select collisdeterministic from pg_collation where oid = attcollation) is not false
        union select (select typbasetype from pg_type where oid = type) from base
      ) select from base where (select case ${kind} ${cases.join(" ")} end from pg_type where oid = type))`
}

/** An expression for the {@link Plain} kind of the type with this oid, which is null for any other type. */
export const ofType = (oid: string): string =>
  `(select case ${(["integer", "uuid", "text"] as const).map((kind) => `when ${types[kind]} then '${kind}'`).join(" ")} end
    from pg_type as kind_of where kind_of.oid = ${oid})`

/** That kind for a row of `pg_attribute`. It looks through domains, and is null if different texts may be equal. */
export const ofAttribute = `(with recursive base (type) as (
      select atttypid where (select collisdeterministic from pg_collation where oid = attcollation) is not false
      union select (select typbasetype from pg_type where oid = type) from base
    ) select min(${ofType("type")}) from base)`
