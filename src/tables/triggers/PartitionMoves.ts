/**
 * The conditions of the triggers that record a row which `MERGE` moves to another partition. PostgreSQL leaves that row
 * out of the transition tables of the `UPDATE` trigger, and fires only the row triggers of `DELETE` and `INSERT`.
 *
 * Recording a change, for the cache's invalidation, of each deleted or inserted row would make bulk writes slow. So
 * these triggers fire only for a deletion in a client's statement that also updates the table, and for the insertions
 * after such a deletion. The conditions pass this state on in settings. A setting's value is the statement's start
 * time, so that nothing has to reset it.
 */
import * as Sha256 from "../../core/model/Sha256.ts"
import { literal } from "../declare/Quote.ts"
import type { Rule } from "../declare/Rule.ts"

/** The functions that the conditions call, and that an administrator may have revoked to harden the database. */
const needed = [
  "set_config(text, text, boolean)",
  "current_setting(text, boolean)",
  "current_query()",
  "statement_timestamp()",
  "pg_trigger_depth()"
]

/**
 * The SQL condition that every role may call the functions in `needed`. The triggers are installed only then, because a
 * trigger's condition runs with the writer's rights, and must not fail the write.
 */
export const arePossible = needed.map((name) => `has_function_privilege('public', '${name}', 'execute')`).join(" and ")

const now = "extract(epoch from statement_timestamp())::text"

/** The condition that the client's statement is one `UPDATE` of the table, whose transition tables miss no row. */
const isPlainUpdate = (table: string | undefined) =>
  table !== undefined
    ? `pg_trigger_depth() = 0 and current_query() ~* ${literal(`^\\s*update\\s+("?\\w+"?\\.)?"?${table}"?\\s[^;]*;?\\s*$`)}`
    : "false"

/** The name of the watched table, if it can stand in a regular expression as it is. */
export const wordOf = ({ table }: Rule): string | undefined => (/^\w+$/.test(table) ? table : undefined)

/** The part of the settings' names that tells one set of triggers from another. */
export const idOf = (name: string): string => Sha256.hex(name).slice(0, 8)

export type Conditions = Readonly<Record<"merge" | "leave" | "enter", string>>

/**
 * The `WHEN` conditions of the three triggers: `merge` at the start of an update, `leave` for a deleted row and `enter`
 * for an inserted row. `merge` is never true: it only records in a setting that the update has begun. The arguments
 * come from {@link idOf} and {@link wordOf}.
 */
export const conditionsOf = (id: string, word: string | undefined): Conditions => {
  const [updating, moving] = [`'ghostdb.updating_${id}'`, `'ghostdb.moving_${id}'`]
  // Whether the current statement has made this setting. The test for an empty setting saves reading the clock for most
  // rows.
  const isSet = (setting: string) =>
    `current_setting(${setting}, true) > '' and current_setting(${setting}, true) = ${now}`
  // Only a statement's first update can count as a plain `UPDATE`. A second one comes from a function or a trigger, and
  // may be a `MERGE`.
  const isFirst = `strpos(coalesce(current_setting(${updating}, true), ''), ${now}) = 0`
  return {
    merge: `set_config(${updating}, case when ${isPlainUpdate(word)} and ${isFirst} then 'plain ' else '' end || ${now}, true) is null`,
    leave: `case when ${isSet(updating)} then set_config(${moving}, ${now}, true) > '' end`,
    enter: isSet(moving)
  }
}
