/**
 * A cheap hash of PostgreSQL's catalog. The outbox learns of changed rows through triggers, and checks that those still
 * work by an **inspection**, an expensive query of the catalog. It repeats that query only when this hash has changed.
 */

import { literal } from "../../tables/declare/Quote.ts"
import * as PartitionMoves from "../../tables/triggers/PartitionMoves.ts"
import * as Names from "../declare/Names.ts"

/** The condition that an oid is not built in. That leaves out the triggers of foreign keys, for example. */
const isOfUser = (column: string) => `${column} >= 16384`

/**
 * An expression for a checksum of some rows of a catalog: the sum of the hashes of `text`. By default that is a row's
 * `xmin`, the transaction that last wrote it, so the sum also shows a change that was undone, and an `UPDATE` of the
 * catalog itself.
 */
const sum = (rows: string, text = "xmin::text") => `(select sum(hashtextextended(${text}, 0)) from ${rows})`

/**
 * An expression whose text changes with each row that an inspection may read. `tables` is a query for the oids of the
 * watched tables. Two servers may give the same text for different catalogs, since each counts its own transactions.
 */
export const of = (tables: string): string => {
  // All tables that have a row trigger of any outbox, watched or not. With an empty name, `trigger` gives the prefix.
  const withTriggers = `array(select tgrelid from pg_trigger where tgname ^@ ${literal(Names.trigger("row", ""))})`
  const parts = [
    "md5(roots::text)",
    // A table's row is hashed by its columns and not by `xmin`, since each `TRUNCATE` also writes that row.
    sum(`pg_class where oid = any (roots || ${withTriggers})`, "concat_ws(' ', oid, relname, relnamespace, relkind)"),
    sum("pg_class where relname = 'ghostdb_outbox'", "concat_ws(' ', relnamespace, relowner)"),
    sum("pg_attribute where attrelid = any (roots)"),
    sum(`pg_trigger where ${isOfUser("tgfoid")}`),
    sum(`pg_proc where ${isOfUser("oid")}`),
    sum("pg_type where typtype in ('d', 'e')"),
    sum("pg_collation where not collisdeterministic"),
    ...["pg_inherits", "pg_subscription_rel", "pg_namespace", "pg_language"].map((catalog) => sum(catalog)),
    // Whether all roles may call the built-in functions that the triggers for moves between partitions need.
    PartitionMoves.arePossible
  ]
  // `offset 0` keeps PostgreSQL from inlining the subquery into each use of `roots`, the watched tables.
  return `(select json_build_array(${parts.join(", ")})::text from (select array(${tables}) as roots offset 0) as tables)`
}
