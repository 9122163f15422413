/**
 * Says which cache tags are expired by the change records that triggers write for changed rows. A **declaration** is
 * one `PgCache.table`, with triggers of its own. A table may have several, which share its tags. Say that declaration A
 * ignores the column `last_seen`, and B does not. B's records of that column would then invalidate A's readers too. So
 * in such a case A gets a second set of tags, which its readers use, and which only its own records expire.
 */
import type { Rows } from "../../tables/declare/DeclaredTable.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as TableTags from "../../tables/declare/TableTags.ts"

/** The tag of a declaration's whole table. */
export const tagOf = ({ schema, table }: Rule): string => TableTags.ofTable(schema, table)

export class Declarations {
  readonly rules: ReadonlyArray<Rule>
  /** By a declaration's name: the tag of its whole table, and its own tag for that, if it has one. */
  readonly #tables = new Map<string, ReadonlyArray<string>>()
  /** The declarations of each table, by the tag that a change of unknown rows, such as `TRUNCATE`, expires. */
  readonly #byUnknownRows: ReadonlyMap<string, ReadonlyArray<Rule>>

  constructor(rules: ReadonlyArray<Rule>) {
    this.rules = rules
    this.#byUnknownRows = Map.groupBy(rules, (rule) => TableTags.ofUnknownRows(tagOf(rule)))
    for (const [table, ofTable] of Map.groupBy(rules, tagOf)) {
      const differ = new Set(ofTable.map(({ ignoredColumns }) => JSON.stringify(ignoredColumns))).size > 1
      for (const { ignoredColumns, name } of ofTable) {
        const hasOwn = differ && ignoredColumns !== undefined
        // A table's name is encoded in its tag, so none has an at sign.
        this.#tables.set(name, hasOwn ? [table, `${table}@${encodeURIComponent(name)}`] : [table])
      }
    }
  }

  /** The table tags under which a declaration's records expire rows. Another program's declaration has none. */
  tableTagsOf(name: string): ReadonlyArray<string> {
    return this.#tables.get(name) ?? []
  }

  /** All declarations of a declaration's table. The first represents the table in maps and metrics. */
  ofTable(rule: Rule): ReadonlyArray<Rule> {
    return this.#byUnknownRows.get(TableTags.ofUnknownRows(tagOf(rule))) ?? []
  }

  /** The first declaration of the table whose unknown rows this tag stands for, if it is such a tag. */
  withUnknownRows(tag: string): Rule | undefined {
    return this.#byUnknownRows.get(tag)?.[0]
  }

  /** The same rows, but with their declaration's own set of tags, if it has one. */
  withReaderTags<Given extends Pick<Rows, "declaration" | "tagsFor">>(rows: Given): Given {
    const [shared = "", own] = this.#tables.get(rows.declaration) ?? []
    if (own === undefined) return rows
    const tagsFor: Rows["tagsFor"] = (columns) => rows.tagsFor(columns).map((tag) => own + tag.slice(shared.length))
    return { ...rows, tagsFor }
  }
}
