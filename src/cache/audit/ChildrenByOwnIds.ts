/**
 * Warns of a load on an audited client that seems to name a row's children by the ids that its query has found. Those
 * cover all rows that there are, so the check of `where` passes, but they miss the next child.
 */
import type * as UndeclaredRows from "./UndeclaredRows.ts"

/** A table whose rows may be children. `columns` are those of its foreign keys to the `parents`. */
export interface Finding {
  readonly table: string
  readonly parents: ReadonlyArray<string>
  readonly columns: ReadonlyArray<string>
}

/** Asks about a load that has itself named the tables in `declared`. */
export type Ask = (declared: ReadonlyArray<string>) => UndeclaredRows.Ask<ReadonlyArray<Finding>>

/** `subject` names the load. */
export const describe = (subject: string, { columns, parents, table }: Finding): string =>
  `GhostDB audit: ${subject} names rows of the table ${table} by their own ids, after its query. ` +
  `If it reads them as children of ${parents.join(" or ")}, a new child leaves its entry outdated. ` +
  `Name them by a where on ${columns.join(" or ")}. If you know the ids without the query, name them before it`
