/**
 * Rebuilds the text of a query of postgres.js from the parts that it was written from. The cache must know whether a
 * query writes before it is sent, and the driver shows the text only with the result.
 */

/** The parts that a query was written from. As in a tagged template, `values` go between the `strings`. */
export interface Source {
  /** Undefined if the text is unknown, as for a `sql(row)` that has a query among its values. */
  readonly strings: ReadonlyArray<string> | undefined
  readonly values: ReadonlyArray<unknown>
  /** Whether the text has its placeholders already, as the text of `unsafe` does. */
  readonly isRawSql: boolean
}

/** The key of the `Source` of each query, and of helpers such as `sql(name)`, which may be put into another query. */
const key = Symbol("source")

type Made = { [key]?: Source }

export const remember = <A extends object>(made: A & Made, source: Source): A => {
  made[key] = source
  return made
}

export const of = (made: unknown): Source | undefined =>
  // Any object may have the key.
  typeof made === "object" && made !== null ? (made as Made)[key] : undefined

/**
 * The text for one `${value}` of a template: that of a nested query (a **fragment**), of a list of fragments, or else a
 * placeholder. Queries of postgres.js are promises, so a promise without a `Source` is a fragment of unknown text.
 */
const partOf = (value: unknown, parameters: Array<unknown>): string | undefined => {
  const source = of(value)
  if (source !== undefined) return textOf(source, parameters)
  if (value instanceof Promise) return undefined
  if (!Array.isArray(value) || !(value[0] instanceof Promise)) return `$${parameters.push(value)}`
  const parts = value.map((one) => partOf(one, parameters))
  return parts.includes(undefined) ? undefined : parts.join(" ")
}

/**
 * Rebuilds a query's text, closely enough to tell whether it writes, and appends its values to `parameters`. A helper
 * such as `sql(row)` stays one placeholder. Returns undefined if the text of a fragment is unknown.
 */
export const textOf = ({ isRawSql, strings, values }: Source, parameters: Array<unknown>): string | undefined => {
  if (strings === undefined) return undefined
  let text = strings[0]
  if (isRawSql) for (const value of values) parameters.push(value)
  for (let at = 1; at < strings.length; at++) {
    const part = partOf(values[at - 1], parameters)
    if (part === undefined) return undefined
    text = `${text} ${part} ${strings[at]}`
  }
  return text
}

export const ofBatch = (queries: ReadonlyArray<unknown>): Source => ({
  strings: ["", ...queries.map(() => "\n;")],
  values: queries,
  isRawSql: false
})

/** The `Source` of `separator.join(items)`, which leaves out the items that are false, null or undefined. */
export const ofJoin = (separator: object, items: ReadonlyArray<unknown>): Source => {
  const kept = items.filter((item) => item !== false && item !== null && item !== undefined)
  const values = kept.flatMap((item, at) => (at === 0 ? [item] : [separator, item]))
  return { strings: ["", ...values.map(() => "")], values, isRawSql: false }
}

/**
 * Reads from a query's `result` the exact text that postgres.js sent. `parameters` are the values that {@link textOf}
 * has collected, and `types` has an item for each parameter that was sent. A helper such as `sql(row)`, known by its
 * method `build`, may stand for any number of parameters. So with a helper, or if the counts differ, values cannot be
 * matched to placeholders, and all are given as undefined.
 */
export const sentOf = (
  result: unknown,
  parameters: ReadonlyArray<unknown>
): { readonly text: string; readonly parameters: ReadonlyArray<unknown> } | undefined => {
  const { string, types } = Object(Object(result).statement)
  if (typeof string !== "string" || !Array.isArray(types)) return undefined
  const isAligned = types.length === parameters.length && !parameters.some((one) => Object(one).build !== undefined)
  return { text: string, parameters: isAligned ? parameters : types.map(() => undefined) }
}
