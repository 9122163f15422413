/**
 * The **listed** tables: those that the user has given to `PgCache.layer` or `Outbox.layer`, whose triggers record each
 * change with the values of some columns. It finds a relation's declarations (the user's `Table` objects for it), and
 * makes a cached result's dependency on the rows with given values in a column.
 */
import type { Relation } from "../catalog/Relations.ts"
import * as ColumnKinds from "../declare/ColumnKinds.ts"
import type { Rows, Table } from "../declare/DeclaredTable.ts"
import * as NamedTable from "../declare/NamedTable.ts"
import type { Column } from "../plan/Nodes.ts"

export class Listed {
  readonly #tables: ReadonlyArray<Table>
  readonly #columnsOf: (table: string) => ReadonlySet<string> | undefined

  /** `columnsOf` gives the columns that a table's triggers record, as `Rows.tagsFor` takes them. */
  constructor(tables: ReadonlyArray<Table>, columnsOf: (table: string) => ReadonlySet<string> | undefined) {
    this.#tables = tables
    this.#columnsOf = columnsOf
  }

  /** The declarations whose triggers record the changes of a relation. */
  declarationsOf({ listed }: Relation): ReadonlyArray<Table> {
    return (listed ?? []).flatMap((at) => this.#tables[at] ?? [])
  }

  /** The columns that the triggers of a relation's declarations record. */
  recordedOf(relation: Relation): ReadonlyArray<ReadonlySet<string> | undefined> {
    return this.declarationsOf(relation).map(({ all }) => this.#columnsOf(all.table))
  }

  /** The function that gives the rows with some texts in a column, if one of these declarations records that column. */
  whereOf(
    tables: ReadonlyArray<Table>,
    { kind, name }: Column
  ): ((texts: ReadonlyArray<string | null>) => Rows) | undefined {
    for (const table of tables) {
      const recorded = this.#columnsOf(table.all.table)
      if (table.isNamed && recorded?.has(NamedTable.nameOf(name))) return NamedTable.where(table, name)
      const declared = table.kinds?.get(name)
      if ((declared === kind || declared === "secret") && recorded?.has(ColumnKinds.nameOf(name, declared)))
        return (texts) => table.where({ [name]: texts })
    }
    return undefined
  }
}
