/**
 * Records which databases an entry's tables were read from, so that two databases on one cache do not serve each
 * other's rows. The ids are in the entry itself, since one more tag would have to be checked on each read. This covers
 * the **declared** tables: those that the user has given to an **outbox**, the layer that invalidates entries after one
 * database's commits.
 */
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { perOwner } from "../../core/model/perProcess.ts"
import * as TableTagPrefix from "../tags/TableTagPrefix.ts"

/** The database of one outbox. */
export interface Database {
  /** Its declared tables, as their tags name them. */
  readonly tables: ReadonlySet<string>
  /** Its current id, which has no spaces. It includes the server's start time, so a restart changes it. */
  readonly id: string
  /** Whether an id that another process has stored may mean this database. Only the fields that both have count. */
  mayBe(id: string): boolean
  /** Called when an entry is a miss only because it names other databases for this table. */
  onForeign(table: string, ids: ReadonlyArray<string>): void
}

/**
 * The ids of each table's databases, with spaces between them. A load does not say which database it reads, so a client
 * that has a table in several records them all.
 */
export type Ids = Readonly<Record<string, string>>

/** The databases of a client's running outboxes. */
export const of: (context: ClientContext) => Set<Database> = perOwner("Databases", () => new Set())

/**
 * The ids that an entry with these tags stores. Tags inherited from cached entries that its load has read get this
 * client's ids too, since {@link isForeign} has accepted those entries.
 */
export const idsFor = (context: ClientContext, tags: ReadonlyArray<string>): Ids | undefined => {
  const all = of(context)
  if (all.size === 0) return undefined
  const pairs: Array<readonly [table: string, ids: string]> = []
  for (const table of new Set(tags.map(TableTagPrefix.tableOf))) {
    if (table === undefined) continue
    const ids = new Set<string>()
    for (const { id, tables } of all) if (tables.has(table)) ids.add(id)
    if (ids.size > 0) pairs.push([table, [...ids].join(" ")])
  }
  return pairs.length === 0 ? undefined : Object.fromEntries(pairs)
}

/** The test that an ordinary hit passes, which parses no id. */
const isOwn = (all: ReadonlySet<Database>, table: string, ids: string) => {
  for (const { id, tables } of all) if (id === ids && tables.has(table)) return true
  return false
}

/**
 * Whether an entry was made of another database's copy of a table that this client declares. If its tags have
 * invalidated the entry anyway (`isInvalidated`), `onForeign` is not called: each restart of a database leaves such
 * entries with the former id.
 */
export const isForeign = (context: ClientContext, byTable: Ids, isInvalidated: boolean): boolean => {
  const all = of(context)
  for (const table in byTable) {
    const text = byTable[table] ?? ""
    if (isOwn(all, table, text)) continue
    const [ids, own] = [text.split(" "), [...all].filter(({ tables }) => tables.has(table))]
    if (own.length === 0 || own.some((database) => ids.some((id) => database.mayBe(id)))) continue
    if (!isInvalidated) for (const database of own) database.onForeign(table, ids)
    return true
  }
  return false
}
