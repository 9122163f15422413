/**
 * Tells whether a plan may compare texts under a nondeterministic (**loose**) collation, such as one that ignores case.
 * No plan prints that. If `users.email` has one, `orders.email = users.email and users.email = $1` gives the plan the
 * condition `orders.email = $1`. That looks exact, but `ann` also finds `Ann`, so the cache must not rely on it.
 */
import type { Catalog } from "../catalog/Catalog.ts"
import type { Reach } from "../catalog/Reach.ts"
import type { Relation } from "../catalog/Relations.ts"
import { type Node, patternOf, textsOf } from "../plan/Nodes.ts"

/** These keywords give a value the collation of one of several branches, which the planner may drop. */
const mergingKeywords = ["union", "intersect", "except", "case", "coalesce"]

/** `hasRenamed`: an alias renames columns, as `t (a, b)` does. `omitted`: the tables that the plan leaves out. */
export const mayBeLoose = (
  catalog: Catalog,
  reach: Reach,
  nodes: ReadonlyArray<Node>,
  { hasRenamed, omitted }: { readonly hasRenamed: boolean; readonly omitted: ReadonlyArray<Relation> }
): boolean => {
  if (reach.traits.has("collates") || (catalog.answer.hasLooseCollation && reach.words.has("collate"))) return true
  const tables = [...reach.relations].filter((relation) => catalog.looseColumnsOf(relation).length > 0)
  if (tables.length === 0) return false
  if (hasRenamed || mergingKeywords.some((word) => reach.words.has(word))) return true
  // A column that the statement only returns lends its collation to no comparison.
  const conditions = nodes.flatMap(textsOf).join("\n")
  const isCompared = (column: string) => new RegExp(`(?<!\\w)${patternOf(column)}(?!\\w)`).test(conditions)
  return tables.some((table) => omitted.includes(table) || catalog.looseColumnsOf(table).some(isCompared))
}
