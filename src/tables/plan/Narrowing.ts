/**
 * **Narrows** each scan of a plan: chooses the equalities that describe the rows which can change the result, so that a
 * write to other rows leaves the cached result alone. A scan without any depends on its whole table.
 *
 * Take `todos join users on users.id = todos.author where todos.org = $1 and users.status = 'active'`. The scan with
 * the most selective condition comes first, so `todos` is narrowed by `org`. Then `users` is narrowed by its status and
 * by the authors of those todos. Those are read by a further query, a **key lookup**.
 */
import * as Conditions from "./Conditions.ts"
import * as Estimates from "./Estimates.ts"
import type { Column, Node, Scan } from "./Nodes.ts"
import * as Pages from "./Pages.ts"
import { type Equality, isLookedUp, type Term, type Value } from "./Terms.ts"

/**
 * The narrowed scans, each after those from which it looks keys up. A scan's rows are those that match one of its
 * **terms**, and a term is a conjunction of equalities.
 */
export type Narrowing = ReadonlyMap<Scan, ReadonlyArray<Term>>

export interface Options {
  /** For each scan, the condition without which a row has no effect. */
  readonly conditions: ReadonlyMap<Scan, Conditions.Condition>
  readonly scope: Conditions.Scope
  /** The expressions of the result's columns. It is empty if their values are not at hand. */
  readonly output: ReadonlyArray<string>
  /** Whether the triggers record a column's values. */
  readonly isRecorded: (column: Column) => boolean
  /** Whether a policy of row-level security may hide rows of a scan from a key lookup. */
  readonly isSecured: (scan: Scan) => boolean
  /** Set if each cache miss would pay for the key lookups. A scan then gets one only if nothing else narrows it. */
  readonly avoidsLookups: boolean
}

/** Several `OR`s multiply a scan's terms. Beyond so many, the less selective ones are left out. */
const maxTerms = 16

/** The `AND` of several disjunctions of terms, multiplied out into one. It is undefined if there are none. */
const conjunctionOf = (lists: ReadonlyArray<ReadonlyArray<Term>>): ReadonlyArray<Term> | undefined => {
  const [first, ...others] = lists.toSorted((one, other) => Estimates.shareOf(one) - Estimates.shareOf(other))
  if (first === undefined) return undefined
  let terms = first
  for (const list of others)
    if (list.length === 1 || terms.length * list.length <= maxTerms)
      terms = terms.flatMap((term) => list.map((other) => [...term, ...other]))
  return terms.map((term) => term.toSorted(Estimates.bySelectivity))
}

/** Narrows the scans, the most selective first. `Estimates.shareOf` is the fraction of a table that terms match. */
export const of = ({ avoidsLookups, conditions, isRecorded, isSecured, output, scope }: Options): Narrowing => {
  const narrowed = new Map<Scan, ReadonlyArray<Term>>()
  const outputOnly = new Map<Scan, ReadonlyArray<Node>>()
  /** Whether `target` is in a left join or subquery that only adds columns to the rows of `source`. */
  const onlyAddsColumns = (target: Scan, source: Scan) =>
    outputOnly
      .getOrInsertComputed(source, () => Pages.outputOnlyBranches(source, scope))
      .some((branch) => target.path.includes(branch))
  /** Whether an index finds a term's rows, so that a key lookup over them is cheap. */
  const canLookUp = (term: Term) =>
    avoidsLookups ? term[0]?.column.isIndexed === true : Estimates.indexPathsOf(term).length > 0

  /**
   * The values that `operand` can have in the equality `target = operand`, or undefined if they cannot be known. The
   * operand is an input of the statement, or a column of a joined scan. With `nullMatchesAll`, the equality also holds
   * if either side is null.
   */
  const valuesOf = (
    operand: Conditions.Operand,
    { column: target, nullMatchesAll }: Conditions.Equals
  ): ReadonlyArray<Value> | undefined => {
    if (operand._tag !== "Column") return [operand]
    const { column } = operand
    if (column.kind !== target.kind) return undefined
    const at = output.indexOf(column.text)
    // If the result shows the joined column, and the target cannot affect which rows it has, the result has the keys.
    if (at >= 0 && onlyAddsColumns(target.scan, column.scan)) return [{ _tag: "Output", at }]
    const terms = narrowed.get(column.scan)
    // The joined scan must be narrowed first. Its terms may come from the result's values, if it only adds columns.
    // That is safe, because the target then only adds columns too: otherwise the joined scan would affect, through the
    // target, which rows are returned.
    if (terms === undefined) return undefined
    // If the joined scan is narrowed by the join's own column, its values carry over without a key lookup.
    const onJoinColumn = terms.map((term) => term.find((one) => one.column.name === column.name))
    if (onJoinColumn.every((one) => one !== undefined)) {
      const values = onJoinColumn.flatMap((one) => one.values)
      if (!nullMatchesAll) return values.filter((value) => !Conditions.isNull(value))
      if (!onJoinColumn.some((one) => one.nullMatchesAll)) return values
    }
    if (!terms.every(canLookUp) || isSecured(column.scan)) return undefined
    return [{ _tag: "LookedUp", column, count: Estimates.rowsOf(terms) }]
  }

  /** The terms of a condition, or undefined if it narrows nothing. An `AND` may skip such parts, and an `OR` not. */
  const termsOf = (condition: Conditions.Condition, mayLookUp: boolean): ReadonlyArray<Term> | undefined => {
    if (condition._tag === "Equals") {
      const { column, nullMatchesAll = false, operands } = condition
      const values = operands.map((operand) => valuesOf(operand, condition))
      if (!isRecorded(column) || !values.every((some) => some !== undefined)) return undefined
      const equality: Equality = { column, values: values.flat(), nullMatchesAll }
      return mayLookUp || !isLookedUp(equality) ? [[equality]] : undefined
    }
    const parts = condition.parts.map((part) => termsOf(part, mayLookUp))
    if (condition._tag === "And") return conjunctionOf(parts.filter((terms) => terms !== undefined))
    return parts.every((terms) => terms !== undefined) ? parts.flat() : undefined
  }

  /** Chooses between the terms with and without key lookups. A lookup costs a query, so it must halve the rows. */
  const choose = (condition: Conditions.Condition) => {
    const [direct, joined] = [termsOf(condition, false), termsOf(condition, true)]
    if (direct === undefined || joined === undefined) return joined
    return !avoidsLookups && 2 * Estimates.shareOf(joined) < Estimates.shareOf(direct) ? joined : direct
  }
  /** The lowest rank is narrowed first. With `avoidsLookups`, a scan that needs a lookup comes after all others. */
  const rankOf = (terms: ReadonlyArray<Term> | undefined) =>
    terms === undefined
      ? Infinity
      : Estimates.shareOf(terms) + (avoidsLookups && terms.flat().some(isLookedUp) ? 1e6 : 0)

  // Among equals, a scan that a join finds by its key comes last, since it gains the most from the others.
  const isFoundByKey = (condition: Conditions.Condition) =>
    Conditions.conjunctsOf(condition).some(({ column, operands }) => column.isUnique && operands[0]?._tag === "Column")
  let remaining = [...conditions].sort(([, one], [, other]) => Number(isFoundByKey(one)) - Number(isFoundByKey(other)))
  for (;;) {
    const ranks = remaining.map(([, condition]) => rankOf(choose(condition)))
    const best = Math.min(...ranks)
    if (best === Infinity) return narrowed
    // Scans of about the same rank share a round, or a thousand partitions would take a thousand rounds.
    for (const [scan, condition] of remaining.filter((_, at) => (ranks[at] ?? Infinity) <= 2 * best)) {
      const terms = choose(condition)
      if (terms !== undefined) narrowed.set(scan, terms)
    }
    remaining = remaining.filter(([scan]) => !narrowed.has(scan))
  }
}
