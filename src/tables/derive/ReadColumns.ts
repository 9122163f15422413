/**
 * Lists the columns of its table that a scan reads, so that an update of other columns leaves the cached result alone.
 * In doubt, the list is undefined, and each update of the scan's rows counts.
 */
import * as Sha256 from "../../core/model/Sha256.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import type { Reach } from "../catalog/Reach.ts"
import type { Relation } from "../catalog/Relations.ts"
import type { ReadColumns } from "../declare/DeclaredTable.ts"
import type { Used } from "../plan/UsedColumns.ts"

/**
 * Whether an update can change a statement's result without changing a column that it reads. That is so if it reads a
 * system column, or names a partition, which a row may enter or leave by a column that the statement does not read.
 */
export const areUnknown = (catalog: Catalog, { relations, words }: Reach): boolean =>
  words.has("xmin") || words.has("tableoid") || relations.values().some((relation) => catalog.isChild(relation))

/** `hasWholeRows`: the SQL may use columns without naming them, as by `*`, so its words alone do not list them. */
export const of = ({ names, virtual }: Relation, used: Used, { hasWholeRows }: Reach): ReadColumns | undefined => {
  if (names === null || (used.mayBeHidden && hasWholeRows)) return undefined
  // A plan prints a virtual column as its expression. So if one counts as used, the columns behind it are hidden.
  if (virtual?.some(used.has)) return undefined
  const read = names.filter(used.has).sort()
  return read.length === names.length ? undefined : { id: Sha256.hex(JSON.stringify(read)).slice(0, 16), names: read }
}
