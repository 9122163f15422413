/**
 * Parses the equalities in a condition that `EXPLAIN` prints, such as `((todos.org = $1001) AND (todos.due > now()))`.
 * They tell which rows a cached result depends on. PostgreSQL puts each operator with its operands in parentheses, so
 * this needs no grammar. What it does not understand, here the second part, counts as true, which only adds rows.
 *
 * A **scan** is a node of the plan that reads a table. The statement's placeholders begin at `$1001`, and a `slot` is a
 * placeholder's index from 0. The **origins** of a column of a union or subquery are the expressions that may give its
 * values: in `(select a from x union all select b from y) as u`, those of `u.a` are `x.a` and `y.b`. For a subquery, a
 * plan does not say which output a name stands for, so all its outputs count.
 */
import type { Plain } from "../declare/ColumnKinds.ts"
import { firstPlaceholder } from "../text/Shape.ts"
import { type Column, namesOf, type Scan } from "./Nodes.ts"

/** A value that is known without the tables. Only `IS NULL` and `IS NOT DISTINCT FROM` give a constant that is null. */
export type Input =
  /** `a IS NOT DISTINCT FROM $1001` matches a null only if the parameter is null. `ifNull` is then its slot. */
  | { readonly _tag: "Constant"; readonly text: string | null; readonly ifNull?: number }
  | { readonly _tag: "Parameter"; readonly slot: number; readonly isArray: boolean }
  | { readonly _tag: "Setting"; readonly name: string }

export type Operand =
  | Input
  /** A column of a scan. With `isOrigin`, it is one origin of the printed column, and each origin has an operand. */
  | { readonly _tag: "Column"; readonly column: Column; readonly isOrigin?: boolean }

export type Condition =
  /** The column equals one of the operands. With `nullMatchesAll`, it also holds if either side is null. */
  | {
      readonly _tag: "Equals"
      readonly column: Column
      readonly operands: ReadonlyArray<Operand>
      readonly nullMatchesAll?: boolean
    }
  | { readonly _tag: "And" | "Or"; readonly parts: ReadonlyArray<Condition> }

export interface Scope {
  /** The scan of an alias, if the plan calls its columns by their own names. */
  readonly scanOf: (alias: string) => Scan | undefined
  /** Whether each placeholder, or each of its elements, is an integer, a UUID or a text. It is null otherwise. */
  readonly kinds: ReadonlyArray<Plain | null>
  /** Whether texts may be compared under a collation that calls different ones equal. */
  readonly hasLooseTexts: boolean
  /** Whether a cast to a domain, which may change the value, may be hidden: `$1::text::zip` prints as `($1)::text`. */
  readonly hasHiddenCasts: boolean
  /** What to parse in place of a test of a subquery: `(a.x = b.y)` for `(a.x = (InitPlan 1).col1)`, for example. */
  readonly implied?: ReadonlyMap<string, string>
  readonly originsOf?: (text: string) => ReadonlyArray<string>
}

const alwaysTrue: Condition = { _tag: "And", parts: [] }

/** Splits a text at each `separator` outside all quotes and brackets. */
const split = (
  text: string,
  separator: " AND " | " OR " | " = " | " IS DISTINCT FROM " | ", "
): ReadonlyArray<string> => {
  const parts: Array<string> = []
  let [depth, from] = [0, 0]
  for (const { 0: token, index } of text.matchAll(/'[^']*'|"[^"]*"|[()[\]]| AND | OR | = | IS DISTINCT FROM |, /g)) {
    if (token === "(" || token === "[") depth++
    else if (token === ")" || token === "]") depth--
    // The outer parentheses that the caller has removed were no pair, as in `(a) AND (b)`.
    if (depth < 0) return [text]
    if (depth > 0 || token !== separator) continue
    parts.push(text.slice(from, index))
    from = index + token.length
  }
  return [...parts, text.slice(from)]
}

const casts: Readonly<Record<string, Plain>> = {
  text: "text",
  uuid: "uuid",
  smallint: "integer",
  integer: "integer",
  bigint: "integer"
}

/** Strips a cast to an integer, a UUID or a text. If it may hide another cast, it stays, and is not understood. */
const uncast = (text: string, { hasHiddenCasts }: Scope): readonly [inner: string, cast: Plain | undefined] => {
  if (hasHiddenCasts) return [text, undefined]
  const [, inner, type = ""] = /^\((.*)\)::(text|uuid|smallint|integer|bigint)(?:\[\])?$/s.exec(text) ?? []
  return inner === undefined ? [text, undefined] : [inner, casts[type]]
}

/** Parses an expression that is a column of a scan, perhaps under a cast that keeps different values apart. */
export const columnOf = (expression: string, scope: Scope): Column | undefined => {
  const [text, cast] = uncast(expression, scope)
  const [alias, name] = namesOf(text)
  if (alias === undefined || name === undefined) return undefined
  const scan = scope.scanOf(alias)
  const columns = scan?.relation.columns ?? {}
  const traits = Object.hasOwn(columns, name) ? columns[name] : undefined
  if (scope.hasLooseTexts && (cast ?? traits?.kind) === "text") return undefined
  // Both "7" and "07" are cast to the number 7, so such a cast is not exact. A cast to text is.
  const isExact = cast === undefined || cast === "text" || cast === traits?.kind
  return scan && traits && isExact ? { ...traits, scan, name, text } : undefined
}

/**
 * Matches a string with its type, as `'a'::text`. The types of fixed length are left out: they ignore trailing blanks
 * or cut the other side, so a column with another text may equal the string.
 */
const typedString = /^'((?:[^'\\]|'')*)'::(?!(?:name|bpchar|"char")(?:\[\])?$)(?:[\w."]+|character varying)(\[\])?$/

const parameterOf = (text: string, cast: Plain | undefined, isArray: boolean, { kinds }: Scope): Input | undefined => {
  const slot = Number(/^\$(\d+)$/.exec(text)?.[1]) - firstPlaceholder
  const kind = kinds[slot] ?? undefined
  // A number that is sent as "07" and cast to text becomes "7", so its parameter does not tell the value.
  return kind !== undefined && (cast !== "text" || kind === "text") ? { _tag: "Parameter", slot, isArray } : undefined
}

/**
 * Parses a parameter, a setting, a constant or a column. `outerCast` is the cast of the array around it. Under that,
 * only a parameter without a cast of its own is understood, since only that is checked for a changed spelling.
 */
const operandOf = (expression: string, scope: Scope, outerCast?: Plain): Operand | undefined => {
  const [text, ownCast] = uncast(expression, scope)
  if (ownCast !== undefined && outerCast !== undefined) return undefined
  const parameter = parameterOf(text, ownCast ?? outerCast, false, scope)
  if (parameter !== undefined || outerCast !== undefined) return parameter
  const setting = /^current_setting\('([\w.]+)'::text(?:, (?:true|false))?\)$/.exec(text)?.[1]
  // PostgreSQL rewrites the values of its own settings, whose names have no dot.
  if (setting?.includes(".")) return { _tag: "Setting", name: setting.toLowerCase() }
  const constant = /^\d+$/.test(expression) ? expression : typedString.exec(expression)?.[1]?.replaceAll("''", "'")
  if (constant !== undefined) return { _tag: "Constant", text: constant }
  const column = columnOf(expression, scope)
  return column && { _tag: "Column", column }
}

/** One operand that is not understood (undefined) makes its whole equality count as true. */
const notUnderstood = [undefined]

/** The operands of `= ANY (array)`. */
const membersOf = (array: string, scope: Scope): ReadonlyArray<Operand | undefined> => {
  const [text, cast] = uncast(array, scope)
  const members = /^ARRAY\[(.*)\]$/s.exec(text)?.[1]
  if (members !== undefined) return split(members, ", ").map((member) => operandOf(member, scope, cast))
  const constants = /^\{([^"'{}]+)\}$/.exec(typedString.exec(array)?.[1] ?? "")?.[1]
  return constants?.split(",").map((text) => ({ _tag: "Constant", text })) ?? [parameterOf(text, cast, true, scope)]
}

/**
 * Whether an origin, which is no usable column of this `kind`, is taken to have another type. If a UUID is compared
 * with `page.id`, and `page` is `(select id, title, 1 from posts)`, that holds for the text `posts.title` and for `1`.
 */
const hasOtherType = (origin: string, kind: Plain, scope: Scope): boolean => {
  const [alias = "", name = ""] = namesOf(origin)
  const relation = scope.scanOf(alias)?.relation
  if (relation === undefined) return /^\d+$/.test(origin) && kind !== "integer"
  const isString = relation.strings?.includes(name) || relation.columns?.[name]?.kind === "text"
  return relation.names?.includes(name) === true && !(kind === "text" && isString)
}

/**
 * The operands for the `expression` that a column is compared with: the expression itself or, if it has origins, one
 * operand for each of them. `isCast` says that the compared column is under a cast.
 */
const operandsOf = (
  expression: string,
  { kind }: Column,
  isCast: boolean,
  scope: Scope
): ReadonlyArray<Operand | undefined> => {
  const [text, cast] = uncast(expression, scope)
  const origins = scope.originsOf?.(text) ?? [text]
  if (origins.length === 1 && origins[0] === text) return [operandOf(expression, scope)]
  const operands = origins.flatMap((origin): ReadonlyArray<Operand | undefined> => {
    // A null equals nothing, so it adds no rows.
    if (/^NULL::[\w ."]+$/.test(origin)) return []
    const [alias = ""] = namesOf(origin)
    const column = alias === "" ? undefined : columnOf(origin, scope)
    if (column?.kind === kind) return [{ _tag: "Column", column, isOrigin: true }]
    // An origin of another type cannot be the output that is meant, unless either side is cast, so it is skipped.
    const isOther = hasOtherType(origin, kind, scope)
    return isOther && !isCast && cast === undefined ? [] : notUnderstood
  })
  return operands.length === 0 ? notUnderstood : operands
}

/** Parses `left = right` as a condition on the column `left`. Either side may be one, so `parse` tries both ways. */
const equality = (left: string, right: string, scope: Scope): Condition => {
  const column = columnOf(left, scope)
  if (column === undefined) return alwaysTrue
  const array = /^ANY \((.*)\)$/s.exec(right)?.[1]
  const operands =
    array === undefined ? operandsOf(right, column, left !== column.text, scope) : membersOf(array, scope)
  return operands.every((operand) => operand !== undefined) ? { _tag: "Equals", column, operands } : alwaysTrue
}

/** `IS NOT DISTINCT FROM` is an equality that also holds for two nulls. */
const nullSafe = (left: string, right: string, scope: Scope): Condition => {
  const [column, operand] = [columnOf(left, scope), operandOf(right, scope)]
  if (column === undefined || operand === undefined) return alwaysTrue
  const orNull: Input = { _tag: "Constant", text: null, ...(operand._tag === "Parameter" && { ifNull: operand.slot }) }
  return { _tag: "Equals", column, operands: operand._tag === "Constant" ? [operand] : [operand, orNull] }
}

/** Longer conditions are not read, since they may hold a string of any size. */
const maxLength = 50_000

export const parse = (printed: string | undefined, scope: Scope): Condition => {
  const text = scope.implied?.get(printed ?? "") ?? printed
  if (text === undefined || text.length > maxLength || !text.startsWith("(") || !text.endsWith(")")) return alwaysTrue
  const inner = text.slice(1, -1)
  const [all, any] = [split(inner, " AND "), split(inner, " OR ")]
  if (all.length > 1) return { _tag: "And", parts: all.map((part) => parse(part, scope)) }
  if (any.length > 1) return { _tag: "Or", parts: any.map((part) => parse(part, scope)) }
  const [left = "", right] = split(inner, " = ")
  if (right !== undefined) return { _tag: "And", parts: [equality(left, right, scope), equality(right, left, scope)] }
  const [one = "", other] = split(/^NOT \((.*)\)$/s.exec(inner)?.[1] ?? "", " IS DISTINCT FROM ")
  if (other !== undefined) return { _tag: "And", parts: [nullSafe(one, other, scope), nullSafe(other, one, scope)] }
  const column = inner.endsWith(" IS NULL") ? columnOf(inner.slice(0, -" IS NULL".length), scope) : undefined
  return column === undefined ? alwaysTrue : { _tag: "Equals", column, operands: [{ _tag: "Constant", text: null }] }
}

/**
 * Splits a condition at each `AND` and `OR`. A filter keeps the same rows whether such a part is false or null, which
 * does not hold for a part under a `NOT`.
 */
export const atomsOf = (text: string | undefined): ReadonlyArray<string> => {
  if (text === undefined || text.length > maxLength) return []
  const inner = /^\((.*)\)$/s.exec(text)?.[1] ?? ""
  return [split(inner, " AND "), split(inner, " OR ")].find((parts) => parts.length > 1)?.flatMap(atomsOf) ?? [text]
}

export type Equals = Extract<Condition, { readonly _tag: "Equals" }>

export const keep = (condition: Condition, test: (equals: Equals) => boolean): Condition => {
  if (condition._tag === "Equals") return test(condition) ? condition : alwaysTrue
  return { ...condition, parts: condition.parts.map((part) => keep(part, test)) }
}

/** The equalities that hold in each row for which the condition does. */
export const conjunctsOf = (condition: Condition): ReadonlyArray<Equals> =>
  condition._tag === "Equals" ? [condition] : condition._tag === "And" ? condition.parts.flatMap(conjunctsOf) : []

/** Whether an operand is that of `IS NULL`. */
export const isNull = (operand: { readonly _tag: string }): boolean => "text" in operand && operand.text === null
