/**
 * Follows a statement to the tables that it may write: through functions, triggers, foreign keys and inheritance. A
 * cached read inside a transaction must bypass the cache for those. It gives up at what it cannot follow, such as
 * dynamic SQL, a rule, a view, or a table that the catalog lacks.
 */
import { identifier } from "../declare/Quote.ts"
import * as Targets from "../text/Targets.ts"
import { keyOf } from "../text/Words.ts"
import { firstWordOf } from "../text/WriteDetection.ts"
import type { Catalog } from "./Catalog.ts"
import * as Reach from "./Reach.ts"
import type { Relation } from "./Relations.ts"

const followed = /^(?:select|values|table|with|insert|update|delete|merge|call|show|savepoint|release)$/

/** The tables that a statement may write, or undefined if that may be any. */
export const by = (catalog: Catalog, statement: string): ReadonlySet<Relation> | undefined => {
  // `cascades` are the foreign keys that pass a write on. `code` is what a write runs, such as a trigger: its `table`
  // is 0 for a domain's constraint or default, which any table may use, and its `source` is null if it is unreadable.
  const { cascades, code } = catalog.answer.sideEffects
  const [written, cascaded, visited] = [new Set<Relation>(), new Set<number>(), new Set<string>()]

  // `write` and `visit` give false if they meet something that they cannot follow. `assigned` has the updated columns:
  // it is empty for an insert, and undefined if any column may change or a row may be deleted.
  const write = (target: Relation, assigned: ReadonlySet<string> | undefined): boolean => {
    const family = catalog.familyOf(target)
    const sources = (code ?? []).filter(({ table }) => table === 0 || family.some(({ oid }) => oid === table))
    // An update counts as changing any column if a trigger may change a key, or if the row may move to another
    // partition. A foreign key cascades only if one of its columns may change, and so never for an insert.
    const columns = assigned?.size !== 0 && (sources.length > 0 || family.length > 1) ? undefined : assigned
    for (const member of family) {
      const isTable = member.kind === "r" || member.kind === "p"
      if (!isTable) return false
      written.add(member)
      for (const foreignKey of columns?.size === 0 ? [] : (cascades ?? [])) {
        if (foreignKey.from !== member.oid || cascaded.has(foreignKey.to)) continue
        if (columns !== undefined && foreignKey.columns?.some((name) => columns.has(keyOf(name))) === false) continue
        cascaded.add(foreignKey.to)
        const other = catalog.withOid(foreignKey.to)
        if (other === undefined || !write(other, undefined)) return false
      }
    }
    // A trigger gets values of the types in its table without naming it.
    return sources.every(({ source }) => source !== null && visit(source, family))
  }

  const visit = (text: string, tables: ReadonlyArray<Relation> = []): boolean => {
    const withTables = [text, ...tables.map(({ name }) => identifier(name))].join("\n;")
    if (visited.has(withTables)) return true
    visited.add(withTables)
    // `changes` is what the functions that the text reaches may change in the session.
    const [targets, { changes, routines }] = [Targets.of(text), Reach.of(catalog, withTables)]
    if (targets === undefined || changes.length > 0) return false
    for (const { assigned, name } of targets) {
      const relations = catalog.relationsOf(name)
      if (relations.length === 0 || !relations.every((relation) => write(relation, assigned))) return false
    }
    // A function without a readable source is taken to write nothing, unless it is volatile.
    return routines.values().every(({ source, volatility }) => (source === null ? volatility !== "v" : visit(source)))
  }

  return followed.test(firstWordOf(statement)) && visit(statement) ? written : undefined
}
