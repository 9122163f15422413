/**
 * Finds the tables that a statement reads and its plan leaves out. PostgreSQL drops a left join whose columns are
 * unused if a unique index says that it repeats no row, and a scan whose condition contradicts `NOT NULL`. Such a table
 * matters again once that constraint is dropped.
 */
import type { Catalog } from "../catalog/Catalog.ts"
import type { Reach } from "../catalog/Reach.ts"
import type { Relation } from "../catalog/Relations.ts"
import type { Node } from "../plan/Nodes.ts"
import * as Words from "../text/Words.ts"

type Counts = ReadonlyMap<string, number>

/**
 * The tables that the statement names more often than the plan scans them. `reach` has the tables and views that the
 * statement may use, `nodes` are the plan's, and `secured` has the oids of the tables whose row security applies.
 */
export const of = (
  catalog: Catalog,
  reach: Reach,
  statement: string,
  nodes: ReadonlyArray<Node>,
  secured: ReadonlyArray<number>
): ReadonlyArray<Relation> => {
  const reached = (word: string) => catalog.relationsOf(word).filter((relation) => reach.relations.has(relation))
  const countsByText = new Map<string, Counts>()

  /** How often a text names each table, also through views and policies. */
  const countsOf = (text: string): Counts => {
    const earlier = countsByText.get(text)
    if (earlier !== undefined) return earlier
    // A policy may name its own table. Caching the counts before they are complete ends that recursion.
    const counts = new Map<string, number>()
    countsByText.set(text, counts)
    const add = (word: string, count: number) => counts.set(word, (counts.get(word) ?? 0) + count)
    for (const { mayBeTable, text: word } of Words.of(text).words) {
      const relations = mayBeTable ? reached(word) : []
      if (relations.some(({ view }) => view === null)) add(word, 1)
      for (const { oid, policies, view } of relations) {
        const inner = view ?? (secured.includes(oid) ? policies : null)
        if (inner !== null && inner !== text) for (const [name, count] of [...countsOf(inner)]) add(name, count)
      }
    }
    return counts
  }

  const scans = Map.groupBy(nodes, (node) => catalog.find(node.Schema ?? "", node["Relation Name"] ?? ""))
  // A partitioned table is scanned as often as any of its partitions.
  const scanCountOf = (table: Relation) =>
    Math.max(...catalog.familyOf(table).map((one) => scans.get(one)?.length ?? 0))
  return [...countsOf(statement)].flatMap(([word, count]) => {
    const tables = reached(word).filter(({ view }) => view === null)
    return tables.reduce((sum, table) => sum + scanCountOf(table), 0) < count ? tables : []
  })
}
