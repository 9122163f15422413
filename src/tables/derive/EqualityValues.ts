/**
 * Fills the equalities of a query plan with the values of one run of its statement: `org = $1` with the parameter 7
 * becomes the text `"7"`. Triggers record a changed row's values as texts, so the spelling must be exactly theirs. If
 * that is uncertain, as for `"007"`, the equality gets no values, and does not restrict the rows that the result
 * depends on.
 */
import * as ColumnKinds from "../declare/ColumnKinds.ts"
import type { Shape } from "../text/Shape.ts"
import type { ColumnValues, Equality, KnownValues, Scan } from "./Scans.ts"
import type { Statement } from "./Statement.ts"

/** The values of one operand in this run. `slots` maps each placeholder of the plan to a range of `parameters`. */
const resolve = (
  value: Equality["values"][number],
  { output, parameters, settings }: Statement,
  { slots }: Shape,
  columns: number
): ReadonlyArray<unknown> | undefined => {
  switch (value._tag) {
    case "Constant":
      // `a IS NOT DISTINCT FROM $1` has a null constant that counts only if that placeholder (`ifNull`) is null.
      return value.ifNull === undefined || parameters[slots[value.ifNull]?.[0] ?? -1] === null ? [value.text] : []
    case "Setting":
      return [settings.findLast(([name]) => name.toLowerCase() === value.name)?.[1]]
    case "Output":
      // The values in a column of the statement's own result, as when that column is one side of a join.
      return output?.(value.at, columns)
    case "Parameter": {
      const slot = slots[value.slot]
      if (slot === undefined) return undefined
      const first = parameters[slot[0]]
      return value.isArray ? (Array.isArray(first) ? first : undefined) : parameters.slice(slot[0], slot[1] + 1)
    }
  }
}

/**
 * The texts that an equality's column may have, or undefined if any row may match. With `nullMatchesAll`, as under
 * `NOT IN`, the rows with a null match too, and a null among the values makes all rows match.
 */
const textsOf = (
  { nullMatchesAll, kind, values }: Equality,
  statement: Statement,
  shape: Shape,
  columns: number
): ColumnValues => {
  const texts: Array<string | null> = nullMatchesAll ? [null] : []
  for (const value of values) {
    for (const one of resolve(value, statement, shape, columns) ?? [undefined]) {
      if (one === null && nullMatchesAll) return undefined
      // `= null` matches no row. A null constant stands for `IS NULL`, and is kept.
      if (one === null && value._tag !== "Constant") continue
      // A driver sends a whole number for a text as its digits.
      const isDigits = value._tag === "Parameter" && (typeof one === "bigint" || Number.isSafeInteger(one))
      const text = one === null ? null : ColumnKinds.textOf(kind, isDigits ? String(one) : one)
      if (text === undefined) return undefined
      texts.push(text)
    }
  }
  return texts.length < 2 ? texts : [...new Set(texts)]
}

/**
 * The texts for each equality of the scans. Gives undefined if one needs values from the result that are unknown: the
 * caller then uses scans that do without the result. `columns` is how many columns the plan gives the result.
 */
export const of = (
  scans: ReadonlyArray<Scan>,
  statement: Statement,
  shape: Shape,
  columns: number
): KnownValues | undefined => {
  const known = new Map<Equality, ColumnValues>()
  for (const { equalities } of scans) {
    for (const equality of equalities) {
      const texts = textsOf(equality, statement, shape, columns)
      if (texts === undefined && equality.values.some(({ _tag }) => _tag === "Output")) return undefined
      known.set(equality, texts)
    }
  }
  return known
}
