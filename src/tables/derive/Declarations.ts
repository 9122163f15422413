/**
 * Chooses a declaration (the user's `Table` object) for each table that one statement reads, and notes the tables that
 * have no fitting one. A table may have several, each with triggers of its own, which may ignore the updates of some
 * columns.
 */
import type { Reach } from "../catalog/Reach.ts"
import type { Relation } from "../catalog/Relations.ts"
import type { Table } from "../declare/DeclaredTable.ts"
import * as Refusal from "../Refusal.ts"
import type { Listed } from "./Listed.ts"

const untrackedKinds: Readonly<Record<string, string>> = { m: "materialized view", f: "foreign table", S: "sequence" }

const ignoredCountOf = ({ ignoredColumns }: Table) => ignoredColumns?.length ?? -1

export class Declarations {
  /** The first reason not to cache the statement's results. */
  refusal: Refusal.Refusal | undefined
  /** The tables without a declaration, as `schema.table`. */
  readonly unlisted = new Set<string>()
  /** An ignored column that is read, as `table.column`, if each declaration of its table has such a column. */
  ignored: string | undefined
  readonly #listed: Listed
  readonly #readsXmin: boolean

  constructor(listed: Listed, { words }: Reach) {
    this.#listed = listed
    this.#readsXmin = words.has("xmin")
  }

  /**
   * The declarations of a relation, if possible only those that ignore no column which `isRead`. Those that ignore the
   * most come first, to save invalidations.
   */
  choose(relation: Relation | undefined, name: string, isRead: (column: string) => boolean): ReadonlyArray<Table> {
    const all = relation === undefined ? [] : this.#listed.declarationsOf(relation)
    const kind = untrackedKinds[relation?.kind ?? ""]
    if (kind !== undefined) this.refusal ??= Refusal.make("untracked", `the ${kind} ${name}`)
    else if (name.startsWith("pg_temp")) this.refusal ??= Refusal.make("untracked", `the temporary table ${name}`)
    else if (all.length === 0) this.refusal ??= Refusal.make("unlisted", name)
    if (all.length === 0) this.unlisted.add(name)
    // For each declaration, an ignored column that is read. An ignored update changes `xmin` too.
    const ignoredReads = all.map(
      ({ ignoredColumns }) => ignoredColumns && (this.#readsXmin ? "xmin" : ignoredColumns.find(isRead))
    )
    const complete = all.filter((_, at) => ignoredReads[at] === undefined)
    if (complete.length === 0 && all[0] !== undefined) this.ignored ??= `${all[0].table}.${ignoredReads[0]}`
    return (complete.length > 0 ? complete : all).toSorted((one, other) => ignoredCountOf(other) - ignoredCountOf(one))
  }
}
