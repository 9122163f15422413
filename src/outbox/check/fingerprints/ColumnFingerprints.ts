/**
 * The fingerprint of a table's columns: a text in the cache, whose change invalidates all entries that depend on the
 * table. It is needed since `ALTER TABLE` changes the columns' values without firing a trigger. The text is a stored
 * format: `identity:version:files` for each column, with spaces between them.
 *
 * | field      | changes when                                                           |
 * | ---------- | ---------------------------------------------------------------------- |
 * | `identity` | the column is renamed or replaced, or gets another type or collation   |
 * | `version`  | the column is altered in any way, also by a default or a grant         |
 * | `files`    | the table is rewritten for any reason, also by `VACUUM FULL`           |
 *
 * `ALTER … TYPE … USING` with the same type shows only in that the last two have both changed.
 */
import * as ReservedKeys from "../../../core/backend/ReservedKeys.ts"
import * as Triggers from "../../../tables/triggers/Triggers.ts"
import type { Fingerprint } from "./Fingerprint.ts"

/**
 * An expression for the texts of a table's columns. A change of the files alone does not make the outbox read the
 * catalog again, so it is seen only with another change. That can cost a needless invalidation, but hides no change.
 */
export const textsSql = (table: string): string => `array(
  select concat_ws(':', left(md5(concat_ws(' ', attrelid, attnum, atttypid, attcollation, attname)), 12), xmin,
    (select sum(relfilenode::bigint) from pg_class where oid = any (array(${Triggers.membersOf(table)}))))
  from pg_attribute where attrelid = ${table} and attnum > 0 and not attisdropped order by attnum)`

const parse = (value: string) =>
  new Map(
    value.split(" ").map((text) => {
      const [identity, version, files] = text.split(":")
      return [identity, { version, files }]
    })
  )

/** Whether all the earlier columns still have their values. A new column changes nothing that a load has read. */
const keepsValues = (earlier: string, later: string) => {
  const columns = parse(later)
  return [...parse(earlier)].every(([identity, { files, version }]) => {
    const column = columns.get(identity)
    return column !== undefined && (column.version === version || column.files === files)
  })
}

/** The fingerprint that all `Outbox.table` calls for one table share. `queue` identifies the table. */
export const of = (queue: string, texts: ReadonlyArray<string>): Fingerprint => {
  const value = [...new Set(texts)].sort().join(" ")
  return {
    key: ReservedKeys.ofOutbox(`${queue}/columns`),
    value,
    // COMPAT(0.9.0, data): That release stores no such fingerprint, and its entries stay valid.
    accepts: (earlier) => typeof earlier !== "string" || keepsValues(earlier, value)
  }
}
