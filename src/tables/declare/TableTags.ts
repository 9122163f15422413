/**
 * The cache tags by which a result depends on `table.all` or `table.where(…)` of an `Outbox.table`. They are a stored
 * format. A change record, which a trigger writes for changed rows, names its own columns, so any process can apply it,
 * whichever columns that process has declared.
 *
 * | tag                           | carried by readers of | expired by                                   |
 * | ----------------------------- | --------------------- | -------------------------------------------- |
 * | `outbox-table:todos`          | `all`                 | each change                                  |
 * | `outbox-table:todos/org_id=7` | `where` of that value | a change of a row that had or has the value  |
 * | `outbox-table:todos/org_id`   | `where` of the column | a change of rows with many different values  |
 * | `outbox-table:todos/`         | each `where`          | a change of unknown rows, such as `TRUNCATE` |
 *
 * A secret column has the name and the values of `Secrets.ts`, as in `outbox-table:sessions/sha256(token)=9f86…`.
 */

import { ofAllReaders, prefix } from "../../cache/tags/TableTagPrefix.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { Json } from "../../core/model/Json.ts"
import { isRecord } from "../../core/model/JsonCodec.ts"
import type { Rule } from "./Rule.ts"

/** If a change has more values in a column than this, it expires the column's tag instead of the values' tags. */
export const maxValues = 200

/** The JSON of a record for a change of unknown rows. In a row, `true` stands for unknown values of one column. */
export const unknownRows = "null"

/** The key under which a row of a record says which columns an update has kept. No column's name is empty. */
export const keptKey = ""

/** Longer values are cut, so that a tag stays short. Values that begin alike then share a tag. */
const maxValueLength = 200

/** The tag of the whole table. It is the same whether or not a declaration names the schema `public`. */
export const ofTable = (schema: string | undefined, table: string): string =>
  `${prefix}${(schema === undefined || schema === "public" ? [table] : [schema, table]).map(encodeURIComponent).join(":")}`

/** The cache keys of some tags, of which each reader of a table has one. */
export const keysOfAllReaders = ({ schema, table }: Rule): ReadonlyArray<string> =>
  ofAllReaders(ofTable(schema, table)).map(ReservedKeys.tag)

export const ofUnknownRows = (table: string): string => `${table}/`

const ofColumn = (table: string, column: string) => `${table}/${encodeURIComponent(column)}`

const ofNull = "\\N"

const ofValue = (column: string, value: string | null) => `${column}=${value?.slice(0, maxValueLength) ?? ofNull}`

/**
 * Gives `values => tags`, for a reader of the rows that have one of those values in a column. All such readers share
 * the strings of the first two tags, so those are hashed only once.
 */
export const readerTagsOf = (table: string, name: string) => {
  const [ofRows, column] = [ofUnknownRows(table), ofColumn(table, name)]
  return (values: ReadonlyArray<string | null>): ReadonlyArray<string> => {
    const tags = [ofRows, column]
    for (const value of values) tags.push(ofValue(column, value))
    return tags
  }
}

/**
 * The tags that one row of a record expires. `secrets` names the table's secret columns, whose plain values the
 * triggers of another deploy may have recorded. Such a value expires the tag of its whole column, which invalidates
 * that deploy's readers and keeps the value out of the cache.
 */
export const expired = (table: string, row: Json, secrets: ReadonlyArray<string>): ReadonlyArray<string> => {
  if (!isRecord(row)) return ofAllReaders(table)
  const tags = [table]
  for (const [name, value] of Object.entries(row)) {
    if (name === keptKey) continue
    const column = ofColumn(table, name)
    const isKnown = value === null || (typeof value === "string" && !secrets.includes(name))
    tags.push(isKnown ? ofValue(column, value) : column)
  }
  return tags
}

const withoutValue = (tag: string) => tag.split("=", 1)[0] ?? tag

/**
 * Replaces the tags of a column's values by the tag of the whole column, if there are more than `maxValues` or that
 * tag is in the list anyway. It also works on the tags' keys.
 */
export const collapse = (tags: ReadonlyArray<string>): ReadonlyArray<string> => {
  const byColumn = Map.groupBy(tags, withoutValue)
  return [...byColumn].flatMap(([column, some]) => (some.length > maxValues || some.includes(column) ? column : some))
}
