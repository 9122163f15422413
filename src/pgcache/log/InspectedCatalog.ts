/**
 * What the last inspection of PostgreSQL's catalog has found of the tables of `PgCache.layer`: whose triggers work, and
 * which columns they record for a changed row. A table whose triggers do not work is not cached. The findings hold
 * until DDL changes a table's **catalog version** (in `stamps`), a hash of its rows in the catalog, or the **epoch**
 * changes, with a restart of PostgreSQL or a lost record.
 *
 * A **declaration** (a `Rule`) is one `PgCache.table`, with its own name and triggers, and a table may have several. A
 * table has the quoted name `"billing"."invoices"` in SQL, and the name `billing:invoices` in the tags of its rows.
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

const isOfSameTable = (one: Rule, other: Rule) => tagOf(one) === tagOf(other)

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
   * some rows. A declared column is written with its kind, as `org integer`, and a found one as `digest(org)`.
   */
  readonly #columns = new Map<string, Set<string>>()
  /** For each such table, by its name in tags: a hash of the epoch, its declarations and their catalog versions. */
  readonly #hashes = new Map<string | undefined, string>()
  /** By a declaration's name: the function that reads from its records which columns an update has left unchanged. */
  readonly #kept = new Map<string, ReturnType<typeof KeptColumns.reader>>()

  constructor(declarations: Declarations, { notes: _, ...inspected }: Inspected) {
    this.inspected = inspected
    const [{ rules }, { compared, working }] = [declarations, inspected]
    this.#rules = rules
    this.broken = rules.filter(({ name }) => !Object.hasOwn(working, name))
    for (const [name, list] of Object.entries(compared)) if (list) this.#kept.set(name, KeptColumns.reader(list))
    for (const rule of rules) {
      if (this.broken.some((other) => isOfSameTable(other, rule))) continue
      this.#addColumns(rule, working[rule.name] ?? [])
      const hash = this.#hashOfTable(rule)
      for (const tag of declarations.tableTagsOf(rule.name)) this.#hashes.set(TableTagPrefix.tableOf(tag), hash)
    }
  }

  #addColumns(rule: Rule, usable: ReadonlyArray<string>): void {
    const columns = this.#columns.getOrInsert(RuleNames.table(rule), new Set())
    for (const [column, kind] of rule.kinds ?? []) {
      if (usable.includes(column)) columns.add(ColumnKinds.nameOf(column, kind))
      else this.inexact.push({ rule, column })
    }
    // A table that is given by its name alone declares no columns, so all that its migration has found count.
    if (rule.isNamed) for (const column of usable) columns.add(NamedTable.nameOf(column))
  }

  #hashOfTable(rule: Rule): string {
    const { epoch, stamps } = this.inspected
    const versions = this.#rules.flatMap((one, at) => (isOfSameTable(one, rule) ? `${one.name} ${stamps?.[at]}` : []))
    return Sha256.hex([epoch, ...versions.sort()].join()).slice(0, 16)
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
   * The hashes of these tags' tables, or undefined if this process would not hear of their changes. They cover no other
   * table, so processes with different lists of tables can share an entry.
   */
  hashesOf(tags: ReadonlyArray<string>): string | undefined {
    const hashes = new Set(tags.map((tag) => this.#hashes.get(TableTagPrefix.tableOf(tag))))
    return hashes.has(undefined) ? undefined : [...hashes].sort().join(" ")
  }
}
