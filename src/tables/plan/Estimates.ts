/**
 * Estimates the selectivity of equalities from the catalog's statistics. A cached query depends on the rows that its
 * scans read, which are described by equalities such as `org = 7`. The more selective the chosen ones are, the fewer
 * writes invalidate the result. A wrong estimate costs only hits or extra queries, and never a wrong result.
 *
 * An **equality** says that a column has one of some values. A **term** is a conjunction of equalities, and a list of
 * terms is their disjunction. A value may be `LookedUp` in a joined table by a further query, or come from the query's
 * `Output`.
 */
import { isNull } from "./Conditions.ts"
import type { Column } from "./Nodes.ts"
import type { Equality, Term, Value } from "./Terms.ts"

/** A column with at most so many values, or without statistics, may be a flag or a status. */
const fewValues = 100

/** A table may grow, so a key counts as having at least so many values. */
const manyValues = 100_000

const sum = (numbers: ReadonlyArray<number>) => numbers.reduce((all, one) => all + one, 0)

/** How many values an operand stands for. A result is taken to have 20 rows. */
const countOf = (value: Value) => (value._tag === "LookedUp" ? value.count : value._tag === "Output" ? 20 : 1)

const valuesIn = ({ values }: Equality) => sum(values.map(countOf))

/** Estimates the rows of a column's table, which has at least as many rows as any column has distinct values. */
const sizeOf = ({ scan }: Column) =>
  Math.max(1, ...Object.values(scan.relation.columns ?? {}).map(({ distinct }) => distinct))

/**
 * Whether a value is taken to match all rows: many rows tend to be null, or to have the status that a statement asks
 * for. A null with `ifNull` is exempt. It comes from `a IS NOT DISTINCT FROM $1`, and applies only if `$1` is null.
 */
const isCommon = (value: Value, { distinct, isUnique }: Column) =>
  value._tag === "Constant" && value.ifNull === undefined && (isNull(value) || (!isUnique && distinct <= fewValues))

/**
 * The fraction of rows that match. It is multiplied by 4 for a column that no index begins with, which is likely to be
 * less selective than it seems.
 */
const shareOfEquality = ({ column, values }: Equality) => {
  const share = (column.isIndexed ? 1 : 4) / Math.max(column.distinct, column.isUnique ? manyValues : 1)
  return sum(values.map((value) => (isCommon(value, column) ? 1 : countOf(value) * share)))
}

const hasNull = ({ values }: Equality) => Number(values.some(isNull))

/** Orders equalities, the most selective first. Among equals, a test for null, as of `deleted_at`, comes last. */
export const bySelectivity = (one: Equality, other: Equality): number =>
  shareOf([[one]]) - shareOf([[other]]) || hasNull(one) - hasNull(other)

const indexesOf = ([first]: Term) => first?.column.scan.relation.indexes ?? []

/** How many rows a term matches at most if it covers a unique index, and otherwise infinity. */
const rowCap = (term: Term): number =>
  Math.min(
    ...indexesOf(term).map(({ columns, isUnique }) => {
      const equalities = columns.map((name) => term.find(({ column }) => column.name === name))
      const counts = equalities.map((one) => (one && isUnique && !one.values.some(isNull) ? valuesIn(one) : Infinity))
      return counts.includes(Infinity) ? Infinity : counts.reduce((all, one) => all * one, 1)
    })
  )

/** The fraction of their table's rows that match one of the terms. */
export const shareOf = (terms: ReadonlyArray<Term>): number =>
  sum(
    terms.map((term) =>
      Math.min(...term.map(shareOfEquality), term[0] ? rowCap(term) / Math.max(sizeOf(term[0].column), manyValues) : 1)
    )
  )

/** How many rows match one of the terms. Unlike {@link shareOf}, it takes the statistics as they are. */
export const rowsOf = (terms: ReadonlyArray<Term>): number => {
  const rowsOfEquality = (one: Equality) => valuesIn(one) * (sizeOf(one.column) / Math.max(one.column.distinct, 1))
  return sum(terms.map((term) => Math.min(...term.map(rowsOfEquality), rowCap(term))))
}

/** How an index finds the rows of a term. */
export interface IndexPath {
  /** The term's equalities on the first columns of the index, in the index's order. */
  readonly equalities: Term
  /** The index's next column, by which it gives these rows in order. */
  readonly order: string | null | undefined
}

/** The indexes that can find a term's rows, with the one that reads the fewest rows first. */
export const indexPathsOf = (term: Term): ReadonlyArray<IndexPath> => {
  // The fraction of rows that are read. The cap of 0.9 makes each further matched column count as a gain.
  const costOf = ({ equalities }: IndexPath) =>
    equalities.reduce((all, one) => all * Math.min(valuesIn(one) / Math.max(one.column.distinct, 1), 0.9), 1)
  return indexesOf(term)
    .map(({ columns }): IndexPath => {
      const found = columns.map((name) => term.find(({ column }) => column.name === name))
      const length = [...found, undefined].indexOf(undefined)
      return { equalities: found.slice(0, length).filter((one) => one !== undefined), order: columns[length] }
    })
    .filter(({ equalities }) => equalities.length > 0)
    .sort((one, other) => rowCap(one.equalities) - rowCap(other.equalities) || costOf(one) - costOf(other))
}
