/**
 * The **listed** tables: those that the user has given to `PgCache.layer` or `Outbox.layer`, whose triggers record each
 * change with the values of some columns. It finds a relation's declarations (the user's `Table` objects for it), and
 * builds the `Rows`, as for `where org = 7`, that a cached result depends on.
 */
import type { Relation } from "../catalog/Relations.ts"
import * as ColumnKinds from "../declare/ColumnKinds.ts"
import type { Rows, Table } from "../declare/DeclaredTable.ts"
import * as NamedTable from "../declare/NamedTable.ts"
import type { Column } from "../plan/Nodes.ts"

export class Listed {
  readonly #tables: ReadonlyArray<Table>
  readonly #columnsOf: (table: string) => ReadonlySet<string> | undefined

  /**
   * `columnsOf` takes a table's name (`all.table` of a declaration), and gives the columns that its triggers record,
   * under their names in change records. Those come from `nameOf`, such as `digest(org)` for the column `org`.
   */
  constructor(tables: ReadonlyArray<Table>, columnsOf: (table: string) => ReadonlySet<string> | undefined) {
    this.#tables = tables
    this.#columnsOf = columnsOf
  }

  /** The declarations whose triggers record the changes of a relation. */
  declarationsOf({ listed }: Relation): ReadonlyArray<Table> {
    return (listed ?? []).flatMap((at) => this.#tables[at] ?? [])
  }

  recordedOf(relation: Relation): ReadonlyArray<ReadonlySet<string> | undefined> {
    return this.declarationsOf(relation).map(({ all }) => this.#columnsOf(all.table))
  }

  /** Gives `values => the rows with those in the column`, or undefined if no declaration records that column. */
  whereOf(
    tables: ReadonlyArray<Table>,
    { kind, name }: Column
  ): ((texts: ReadonlyArray<string | null>) => Rows) | undefined {
    for (const table of tables) {
      const recorded = this.#columnsOf(table.all.table)
      // A table that was listed by its name alone declares no columns: its migration finds them.
      if (table.isNamed && recorded?.has(NamedTable.nameOf(name))) return NamedTable.where(table, name)
      // Otherwise the declared kind must fit the column's type, or be `secret`, whose values are recorded as hashes.
      const declared = table.kinds?.get(name)
      if ((declared === kind || declared === "secret") && recorded?.has(ColumnKinds.nameOf(name, declared)))
        return (texts) => table.where({ [name]: texts })
    }
    return undefined
  }
}
