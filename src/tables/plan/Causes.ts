/**
 * The texts that tell a user why a cached query depends on all rows of a table, so that any write to the table
 * invalidates it. Each completes "all rows, because".
 *
 * A scan of the query's plan is **narrowed** if equalities such as `org = $1` describe its rows. They must be on
 * columns whose values the table's triggers record (`isRecorded`). An equality with a joined table's column needs a
 * **key lookup**: a further query that reads that column from the narrowed rows of the joined table, by an index.
 */
import type { Condition, Equals } from "./Conditions.ts"
import type { Narrowing, Options } from "./Narrowing.ts"
import { isUnion, type Scan, treeOf } from "./Nodes.ts"
import * as Subqueries from "./Subqueries.ts"

export const ofFunction = "a function reads it"
export const ofValues = "a value has an unusual spelling, or a list has over 1,000"
export const ofNull = "a null is compared with its subquery"
export const ofOverflow = "its join has too many rows"
export const ofRefusal = "the role may not read a table that its key lookup needs"
export const ofFailure = "its key lookup has failed"

const equalitiesOf = (condition: Condition): ReadonlyArray<Equals> =>
  condition._tag === "Equals" ? [condition] : condition.parts.flatMap(equalitiesOf)

/**
 * The most useful cause for a scan that is not narrowed. `conditions` has what each scan's rows must satisfy to affect
 * the result, and `narrowing` has the scans that are narrowed.
 */
export const of = (scan: Scan, { conditions, isRecorded, isSecured }: Options, narrowing: Narrowing): string => {
  const condition = conditions.get(scan)
  // No scan has a condition if the plan's `=` cannot be trusted, since a plan does not show an operator's schema.
  if (condition === undefined) return "the database has an operator = of its own"
  /** Why no key lookup can read the keys of a joined scan. */
  const ofJoin = (joined: Scan) => {
    const { name } = joined.relation
    if (!narrowing.has(joined)) return `it is joined to all rows of ${name}`
    return isSecured(joined)
      ? `a policy keeps a key lookup from reading ${name}`
      : `no index of ${name} begins with a column that narrows it`
  }
  const all = equalitiesOf(condition)
  const joinedScans = all
    .filter(({ column }) => isRecorded(column))
    .flatMap(({ operands }) => operands.flatMap((one) => (one._tag === "Column" ? one.column.scan : [])))
  const unrecorded = all.find(({ column }) => !isRecorded(column))
  // An unrecorded column is blamed only if there is no join, which is likely to be more selective than a filter.
  if (unrecorded !== undefined && joinedScans.length === 0)
    return `its column ${unrecorded.column.name} is neither indexed nor declared`
  const joined = joinedScans.find((one) => narrowing.has(one)) ?? joinedScans[0]
  const hasOr = (some: Condition): boolean =>
    some._tag === "Or" ? equalitiesOf(some).length > 0 : some._tag === "And" && some.parts.some(hasOr)
  if (hasOr(condition)) return "a branch of an OR does not narrow it"
  if (joined !== undefined && narrowing.has(joined)) return ofJoin(joined)
  // Only a hashed subquery above the scan counts (`false`), since an unhashed one may be a scalar subquery.
  if (scan.path.some((node) => Subqueries.hidesTest({ ...node, Plans: [] }, false)))
    return "PostgreSQL before 17 hides the test of an EXISTS or IN, as in a view or a policy"
  if (joined !== undefined) return ofJoin(joined)
  const isJoined = scan.path.some((node) => node["Join Type"] !== undefined || node["Subplan Name"] !== undefined)
  return isJoined && scan.path.slice(0, 1).flatMap(treeOf).some(isUnion)
    ? "it has no equality of its own, and a partitioned table or a union hides that of its join"
    : "no equality compares a bare integer, UUID or text column"
}
