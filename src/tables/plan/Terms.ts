/**
 * Describes the rows that a scan depends on, in disjunctive normal form: they match one of some **terms**, and a term
 * is a list of equalities. `org = $1 and (a = 1 or b = 2)` has the terms `[org, a]` and `[org, b]`.
 */
import type { Input } from "./Conditions.ts"
import type { Column } from "./Nodes.ts"

export type Value =
  | Input
  /** The values of a column of the result. */
  | { readonly _tag: "Output"; readonly at: number }
  /** The values of a column in another scan's rows, which a further query reads, with an estimate of their number. */
  | { readonly _tag: "LookedUp"; readonly column: Column; readonly count: number }

/** The rows in which a column has one of some values. */
export interface Equality {
  readonly column: Column
  readonly values: ReadonlyArray<Value>
  /** Whether the rows with a null belong to them too, and all rows if one of the values is null. */
  readonly nullMatchesAll: boolean
}

/** The rows that match all of these. The most selective one comes first. */
export type Term = ReadonlyArray<Equality>

export const isLookedUp = ({ values }: Equality): boolean => values.some(({ _tag }) => _tag === "LookedUp")
