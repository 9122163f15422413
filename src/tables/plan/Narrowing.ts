/**
 * Chooses for each scan the rows that can change the result: those where a column has one of some values.
 *
 * Take `todos join users on users.id = todos.author where todos.org = $1`. The first round narrows `todos` by `org`. The
 * second narrows `users` by the authors of those todos, which a probe reads. A scan that no round narrows counts as a whole.
 */
import * as Conditions from "./Conditions.ts"
import * as Joins from "./Joins.ts"
import type { Column, Node, Scan } from "./Nodes.ts"
import * as Pages from "./Pages.ts"

export type Value =
  | Conditions.Given
  /** The values of a column of the result. */
  | { readonly _tag: "Output"; readonly at: number }
  /** The values of a column in the narrowed rows of its scan. */
  | { readonly _tag: "Probed"; readonly column: Column }

export interface Term {
  readonly column: Column
  readonly values: ReadonlyArray<Value>
}

/** The narrowed scans, each after those that it probes. A scan's rows are those that match one of its terms. */
export type Narrowing = ReadonlyMap<Scan, ReadonlyArray<Term>>

export interface Options {
  readonly scans: ReadonlyArray<Scan>
  readonly scope: Conditions.Scope
  readonly hasUnion: boolean
  /** The expressions of the result's columns. It is empty if their values are not at hand. */
  readonly output: ReadonlyArray<string>
  /** Whether the triggers note a column's values. */
  readonly isNoted: (column: Column) => boolean
  /** Whether a policy may hide rows of a scan from a probe. */
  readonly isSecured: (scan: Scan) => boolean
}

/** A guess at how many values each kind gives. Many rows tend to be null. */
const counts: Readonly<Record<Value["_tag"], number>> = {
  Constant: 1,
  Parameter: 1,
  Setting: 1,
  Output: 20,
  Probed: 100
}

/** A guess at the share of a table that some terms name. An index counts, since only that lets a probe go on from there. */
const costOf = (terms: ReadonlyArray<Term>) => {
  let cost = 0
  for (const { column, values } of terms) {
    const distinct = column.isUnique ? Math.max(column.distinct, 100_000) : Math.max(column.distinct, 1)
    const share = (column.isIndexed ? 1 : 4) / distinct
    for (const value of values)
      cost += Conditions.isNull(value) && !("ifNull" in value) ? 1 : counts[value._tag] * share
  }
  return cost
}

export const of = ({ hasUnion, isNoted, isSecured, output, scans, scope }: Options): Narrowing => {
  const narrowed = new Map<Scan, ReadonlyArray<Term>>()
  const decorations = new Map<Scan, ReadonlyArray<Node>>()
  const decorates = (target: Scan, source: Scan) =>
    decorations
      .getOrInsertComputed(source, () => Pages.decorationsOf(source, scope))
      .some((branch) => target.path.includes(branch))

  const valuesOf = (operand: Conditions.Operand, target: Column): ReadonlyArray<Value> | undefined => {
    if (operand._tag !== "Column") return [operand]
    const { column } = operand
    if (column.kind !== target.kind) return undefined
    const at = output.indexOf(column.text)
    if (at >= 0 && decorates(target.scan, column.scan)) return [{ _tag: "Output", at }]
    const terms = narrowed.get(column.scan)
    // If the result has chosen those rows, the target only adds columns too, or else their branch would decide.
    if (terms === undefined) return undefined
    if (terms.every((term) => term.column.name === column.name))
      return terms.flatMap(({ values }) => values).filter((value) => !Conditions.isNull(value))
    const isProbed = terms.every((term) => term.column.isIndexed) && !isSecured(column.scan)
    return isProbed ? [{ _tag: "Probed", column }] : undefined
  }

  const choose = (condition: Conditions.Condition): ReadonlyArray<Term> | undefined => {
    if (condition._tag === "Equals") {
      const { column, operands } = condition
      const values = operands.map((operand) => valuesOf(operand, column))
      return isNoted(column) && values.every((some) => some !== undefined)
        ? [{ column, values: values.flat() }]
        : undefined
    }
    const choices = condition.parts.map(choose)
    if (condition._tag === "Or") return choices.every((terms) => terms !== undefined) ? choices.flat() : undefined
    return choices.filter((terms) => terms !== undefined).sort((one, other) => costOf(one) - costOf(other))[0]
  }

  const open = new Map(scans.map((scan) => [scan, Joins.conditionOf(scan, scope, hasUnion)]))
  for (let before = Infinity; open.size < before;) {
    before = open.size
    const round = Array.from(open, ([scan, condition]) => [scan, choose(condition)] as const)
    for (const [scan, terms] of round) {
      if (terms === undefined) continue
      narrowed.set(scan, terms)
      open.delete(scan)
    }
  }
  return narrowed
}
