/**
 * Collects the texts of `PgCache.stats` that say which writes end a query's entries. For each table, that is the
 * columns by which its statements select rows, as in "by org and login", or the reason why any write to the table ends
 * them.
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
  /** Why a load has last depended on more rows than those columns name. */
  cause: string | undefined
}

const noColumns: ReadonlySet<string> = new Set()

export class Narrowed {
  readonly #tables = new Map<string, Table>()
  /** A plan's scans are the same object in each load, so they are read once. */
  readonly #seen = new WeakSet<ReadonlyArray<Scan>>()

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

  /** Describes each table, by its name in tags. `whole` has the tables on all of whose rows a result has depended. */
  describe(whole: ReadonlySet<string>): ReadonlyMap<string, string> {
    const described = new Map(Array.from(whole, (name) => [name, "all rows, because reads or an inner query has them"]))
    for (const { cause, columns, name } of this.#tables.values()) {
      const by = `by ${[...columns].join(" and ")}`
      if (whole.has(name)) {
        if (cause !== undefined) described.set(name, `all rows, because ${cause}`)
      } else if (columns.size > 0) {
        // The query for a join's keys fails only now and then, as on a busy pool.
        const isLasting = cause !== undefined && cause !== Causes.ofFailure
        described.set(name, isLasting ? `${by}, but not always, because ${cause}` : by)
      }
    }
    return described
  }

  #of({ table, tagsFor }: Rows): Table {
    return this.#tables.getOrInsertComputed(table, () => ({
      name: tableOf(tagsFor(noColumns)[0]) ?? table,
      columns: new Set(),
      cause: undefined
    }))
  }
}
