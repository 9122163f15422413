/**
 * What the last inspection of PostgreSQL's catalog has found of the tables of `PgCache.layer`: whose triggers work, and
 * which columns they record for a changed row. A table whose triggers do not work is not cached. The findings hold
 * until DDL changes a table's **catalog version**, a hash of its rows in the catalog. `Follower.ts` then inspects
 * again. A **declaration** (a `Rule`) is one `PgCache.table`, with its own triggers. The **epoch** changes with a
 * restart of PostgreSQL or a lost record.
 */

import * as TableTagPrefix from "../../cache/tags/TableTagPrefix.ts"
import type { Json } from "../../core/model/Json.ts"
import * as Sha256 from "../../core/model/Sha256.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as ColumnKinds from "../../tables/declare/ColumnKinds.ts"
import * as NamedTable from "../../tables/declare/NamedTable.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as RuleNames from "../../tables/declare/RuleNames.ts"
import * as KeptColumns from "../sql/KeptColumns.ts"
import { type Declarations, tagOf } from "./Declarations.ts"
import type { Answer, Inspected, WithVersions } from "./Queries.ts"

export class Catalog {
  readonly inspected: Omit<Inspected, "notes">
  /**
   * The trusted DDL markers (cheap texts that change with any DDL on the tables). Each was followed by a query that
   * found the catalog versions unchanged, so if it comes again, there has been no DDL. There are many, since each
   * server process of PostgreSQL gives its own.
   */
  readonly #markers = new Lru<string, true>(1000)
  /** The declarations for which a write may leave no record. */
  readonly broken: ReadonlyArray<Rule>
  /**
   * The declared columns whose SQL types do not fit their declared **kinds**. A kind is a class of types whose equal
   * values have the same text, and so the same cache tag. A `where` on such a misfit column stands for all rows.
   */
  readonly inexact: Array<{ readonly rule: Rule; readonly column: string }> = []
  readonly #rules: ReadonlyArray<Rule>
  /**
   * For each table whose declarations all work, by its quoted name: the columns by whose values a result can depend on
   * some rows, with their kinds.
   */
  readonly #columns = new Map<string, Set<string>>()
  /** For each such table, by its name in tags: a hash of the epoch, its declarations and their catalog versions. */
  readonly #epochs = new Map<string | undefined, string>()
  /** By a declaration's name: the function that reads from its records which columns an update has left unchanged. */
  readonly #kept = new Map<string, ReturnType<typeof KeptColumns.reader>>()

  constructor(declarations: Declarations, { notes: _, ...inspected }: Inspected) {
    this.inspected = inspected
    // `stamps` are the catalog versions. `working` has the usable columns of each declaration whose triggers work.
    const [{ rules }, { epoch, lists, stamps, working }] = [declarations, inspected]
    this.#rules = rules
    this.broken = rules.filter(({ name }) => !Object.hasOwn(working, name))
    for (const [name, list] of Object.entries(lists)) if (list) this.#kept.set(name, KeptColumns.reader(list))
    for (const rule of rules) {
      if (this.broken.some((other) => tagOf(other) === tagOf(rule))) continue
      const columns = this.#columns.get(RuleNames.table(rule)) ?? new Set()
      this.#columns.set(RuleNames.table(rule), columns)
      for (const [column, kind] of rule.kinds ?? []) {
        if (working[rule.name]?.includes(column)) columns.add(ColumnKinds.nameOf(column, kind))
        else this.inexact.push({ rule, column })
      }
      // A table that is given by its name alone declares no columns, so all that its migration has found count.
      for (const column of rule.isNamed ? (working[rule.name] ?? []) : []) columns.add(NamedTable.nameOf(column))
      const versions = rules.flatMap((other, at) =>
        tagOf(other) === tagOf(rule) ? `${other.name} ${stamps?.[at]}` : []
      )
      const hash = Sha256.hex([epoch, ...versions.sort()].join()).slice(0, 16)
      for (const table of declarations.tableTagsOf(rule.name)) this.#epochs.set(TableTagPrefix.tableOf(table), hash)
    }
  }

  trust(marker: string): void {
    this.#markers.set(marker, true)
  }

  trusts(marker: string): boolean {
    return this.#markers.use(marker) === true
  }

  hasSameEpoch({ epoch }: Answer): boolean {
    return epoch === this.inspected.epoch
  }

  isCurrentFor(answer: WithVersions): boolean {
    return this.hasSameEpoch(answer) && String(answer.stamps) === String(this.inspected.stamps)
  }

  /** The declarations for which an earlier inspection has found another catalog version, or other columns. */
  changedSince(earlier: Catalog): ReadonlyArray<Rule> {
    return this.#rules.filter(({ name }, at) => {
      const [now, then] = [this, earlier].map(({ inspected }) => [inspected.stamps?.[at], inspected.working[name]])
      return JSON.stringify(now) !== JSON.stringify(then)
    })
  }

  /** The columns by which a result can depend on only some rows. It is undefined if the table's triggers fail. */
  columnsOf(table: string): ReadonlySet<string> | undefined {
    return this.#columns.get(table)
  }

  /** The columns that are certainly as they were, after the update that has left this row in a declaration's record. */
  keptBy(rule: string, row: Json): ReadonlySet<string> | undefined {
    return this.#kept.get(rule)?.(row)
  }

  /**
   * The epoch of an entry with these tags that processes share, or undefined if this process would not hear of their
   * changes. It covers only their tables, so processes with different lists of tables can share it.
   */
  epochOf(tags: ReadonlyArray<string>): string | undefined {
    const epochs = new Set(tags.map((tag) => this.#epochs.get(TableTagPrefix.tableOf(tag))))
    return epochs.has(undefined) ? undefined : [...epochs].sort().join(" ")
  }
}
