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
  /** What is needed to parse the conditions of this plan, such as the scan of each alias. */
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

/**
 * The values that some terms allow in a column, if each has an equality on it. A null is dropped, since it joins no
 * row, unless the join has `nullMatchesAll`: it then holds if either side is null, as under `NOT IN`. Such a join
 * cannot use an equality of the same sort, whose rows may have a null that its values do not list.
 */
const valuesNamedBy = (terms: ReadonlyArray<Term>, { name }: Column, nullMatchesAll: boolean) => {
  const equalities = terms.map((term) => term.find(({ column }) => column.name === name))
  if (!equalities.every((one) => one !== undefined)) return undefined
  const values = equalities.flatMap((one) => one.values)
  if (!nullMatchesAll) return values.filter((value) => !Conditions.isNull(value))
  return equalities.some((one) => one.nullMatchesAll) ? undefined : values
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
  /**
   * Whether an index finds a term's rows, so that a key lookup over them is cheap. A caller who `avoidsLookups` matches
   * only a term's first equality, so there the index must be on that one.
   */
  const canLookUp = (term: Term) =>
    avoidsLookups ? term[0]?.column.isIndexed === true : Estimates.indexPathsOf(term).length > 0

  /**
   * The values that `operand` can have in the equality `target = operand`, or undefined if they cannot be known. An
   * input of the statement stands for itself. For `users.id = todos.author`, the authors come from the first of these:
   *
   * 1. The result, if it has that column and `users` only adds columns, as by a left join.
   * 2. The terms of `todos`, if they name the authors, as `where todos.author = $1` does.
   * 3. A key lookup over those terms, as for `where todos.org = $1`.
   */
  const valuesOf = (
    operand: Conditions.Operand,
    { column: target, nullMatchesAll = false }: Conditions.Equals
  ): ReadonlyArray<Value> | undefined => {
    if (operand._tag !== "Column") return [operand]
    const { column } = operand
    // Equal values are sure to have equal texts only if both are of the same kind.
    if (column.kind !== target.kind) return undefined
    const at = output.indexOf(column.text)
    if (at >= 0 && onlyAddsColumns(target.scan, column.scan)) return [{ _tag: "Output", at }]
    // The joined scan must be narrowed first. Its terms may come from the result, and so cover only the returned rows.
    // Those suffice: if the target could affect which rows are returned, so could the joined scan through it.
    const terms = narrowed.get(column.scan)
    if (terms === undefined) return undefined
    const named = valuesNamedBy(terms, column, nullMatchesAll)
    if (named !== undefined) return named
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
