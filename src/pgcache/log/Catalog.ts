/** What the last inspection has found of the layer's tables. It holds for as long as the stamps stay the same. */

import * as TableTagPrefix from "../../cache/tags/TableTagPrefix.ts"
import * as Sha256 from "../../core/model/Sha256.ts"
import * as ColumnKinds from "../../tables/declare/ColumnKinds.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as RuleNames from "../../tables/declare/RuleNames.ts"
import * as TableTags from "../../tables/declare/TableTags.ts"
import type { Answer } from "./Queries.ts"

export class Catalog {
  private readonly inspected: Pick<Answer, "epoch" | "stamps" | "working">
  /** The declarations for which a write may leave no note. */
  readonly broken: ReadonlyArray<Rule>
  /** The declared columns whose types are not of their kinds, so that a `where` on them stands for all rows. */
  readonly inexact: Array<{ readonly rule: Rule; readonly column: string }> = []
  /** For each table whose declarations all work, by its quoted name: the columns that can narrow it, with their kinds. */
  readonly #columns = new Map<string, Set<string>>()
  /** For each such table, by its name in tags: a hash of the epoch, its declarations and their stamps. */
  readonly #epochs = new Map<string | undefined, string>()

  constructor(rules: ReadonlyArray<Rule>, inspected: Pick<Answer, "epoch" | "stamps" | "working">) {
    this.inspected = inspected
    const { epoch, stamps, working = {} } = inspected
    const tagOf = ({ schema, table }: Rule) => TableTags.ofTable(schema, table)
    this.broken = rules.filter(({ name }) => !Object.hasOwn(working, name))
    for (const rule of rules) {
      if (this.broken.some((other) => tagOf(other) === tagOf(rule))) continue
      const columns = this.#columns.get(RuleNames.table(rule)) ?? new Set()
      this.#columns.set(RuleNames.table(rule), columns)
      for (const [column, kind] of rule.kinds ?? []) {
        if (working[rule.name]?.includes(column)) columns.add(ColumnKinds.nameOf(column, kind))
        else this.inexact.push({ rule, column })
      }
      const declarations = rules.flatMap((other, at) =>
        tagOf(other) === tagOf(rule) ? `${other.name} ${stamps?.[at]}` : []
      )
      this.#epochs.set(
        TableTagPrefix.tableOf(tagOf(rule)),
        Sha256.hex([epoch, ...declarations.sort()].join()).slice(0, 16)
      )
    }
  }

  /** Whether an answer is of the same epoch. One without stamps says nothing of the catalog. */
  holdsFor({ epoch, stamps }: Answer): boolean {
    return (
      epoch === this.inspected.epoch && (stamps?.every((stamp, at) => stamp === this.inspected.stamps?.[at]) ?? true)
    )
  }

  /** The columns that can narrow a table, or undefined if its writes may leave no note. */
  columnsOf(table: string): ReadonlySet<string> | undefined {
    return this.#columns.get(table)
  }

  /**
   * The epoch of a shared entry with these tags, or undefined if this process would not hear of their changes. It
   * covers only their tables, so processes with different lists of tables can share it.
   */
  epochOf(tags: ReadonlyArray<string>): string | undefined {
    const epochs = new Set(tags.map((tag) => this.#epochs.get(TableTagPrefix.tableOf(tag))))
    return epochs.has(undefined) ? undefined : [...epochs].sort().join(" ")
  }
}
