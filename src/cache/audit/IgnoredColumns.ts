/** Reports a load on an audited client that reads a column whose changes invalidate nothing. */
import { shown } from "../../core/model/shown.ts"
import type * as UndeclaredRows from "./UndeclaredRows.ts"

/** A query names or returns these `ignoredColumns` of a table. */
export interface Finding {
  readonly table: string
  readonly columns: ReadonlyArray<string>
}

export type Ask = UndeclaredRows.Ask<Finding>

export const describe = (store: string, { columns, table }: Finding): string =>
  `GhostDB audit: a load of the store ${shown(store)} reads the ignored ${columns.length === 1 ? "column" : "columns"} ` +
  `${columns.join(", ")} of the table ${table}, so a change there leaves its entry outdated. ` +
  "Let the query name only the columns that it needs, without select *, or shorten the table's ignoredColumns. " +
  "If the column may lag, as a counter may, read it in a store of its own with a short ttl and audit: false."
