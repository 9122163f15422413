/**
 * Collects the texts of `PgCache.stats` that say which writes invalidate a cached query's entries. A query is
 * **narrowed** if it depends only on the rows with certain values in some columns. For each table, the text names those
 * columns, as in "by org and login", or the **cause** for which any write to the table invalidates the entries.
 */
import { tableOf } from "../../cache/tags/TableTagPrefix.ts"
import type { Rows } from "../../tables/declare/DeclaredTable.ts"
import type { Derived } from "../../tables/derive/Derive.ts"
import type { Scan } from "../../tables/derive/Scans.ts"
import * as Causes from "../../tables/plan/Causes.ts"

interface Table {
  /** Its name as tags spell it. */
  readonly name: string
  readonly columns: Set<string>
  /** The latest reason why a run of the query has depended on more rows than its equalities on `columns` select. */
  cause: string | undefined
}

const noColumns: ReadonlySet<string> = new Set()

export class Narrowed {
  readonly #tables = new Map<string, Table>()
  /** A plan's scans are the same object in each load, so they are read once. */
  readonly #seen = new WeakSet<ReadonlyArray<Scan>>()

  /**
   * Records what one run of the query has read: sets of `rows`, and the table scans in each statement's plan
   * (`narrowings`). A scan's `whole` stands for all rows of its table, and serves here only to name that table.
   */
  add({ narrowings, rows }: Derived): void {
    for (const some of rows) this.addCause(some)
    for (const scans of narrowings) {
      if (this.#seen.has(scans)) continue
      this.#seen.add(scans)
      for (const { equalities, whole } of scans)
        for (const { column } of equalities) this.#of(whole).columns.add(column)
    }
  }

  addCause(rows: Rows): void {
    if (rows.cause !== undefined) this.#of(rows).cause = rows.cause
  }

  /** Describes each table, by its name in tags. `wholeTables` are those on all of whose rows a result has depended. */
  describe(wholeTables: ReadonlySet<string>): ReadonlyMap<string, string> {
    const described = new Map(
      Array.from(wholeTables, (name) => [name, "all rows, because reads or an inner query has them"])
    )
    for (const { cause, columns, name } of this.#tables.values()) {
      const by = `by ${[...columns].join(" and ")}`
      if (wholeTables.has(name)) {
        if (cause !== undefined) described.set(name, `all rows, because ${cause}`)
      } else if (columns.size > 0) {
        // `ofFailure` means that the cache's own query for the keys of a join has failed. That happens only now and
        // then, as on a busy pool, so it is not reported.
        const isLasting = cause !== undefined && cause !== Causes.ofFailure
        described.set(name, isLasting ? `${by}, but not always, because ${cause}` : by)
      }
    }
    return described
  }

  #of({ table, tagsFor }: Rows): Table {
    return this.#tables.getOrInsertComputed(table, () => ({
      // Each tag of the rows begins with the table's name, so any tag will do.
      name: tableOf(tagsFor(noColumns)[0]) ?? table,
      columns: new Set(),
      cause: undefined
    }))
  }
}
