/**
 * The names of `PgCache`'s objects in the database: the log, in which triggers record changed rows, and its functions.
 * A declaration is one table as the user has listed it. The names are a stored format, and `Outbox` uses none of them.
 */
import * as Sha256 from "../../core/model/Sha256.ts"
import { qualified } from "../../tables/declare/Quote.ts"
import type { Event } from "../../tables/triggers/Triggers.ts"

export const defaultSchema = "ghostdb_log"

/** The name of a declaration's trigger function is this, followed by the declaration's `name`. */
export const functionPrefix = "ghostdb_log_note_"

/** The quoted names of the objects in one schema. */
export interface Names {
  readonly schema: string
  readonly log: string
  /** The table whose one row says which records are pruned. */
  readonly pruned: string
  /** The sequence that holds the time of the last write without a record, in microseconds since 1970. */
  readonly lastLoss: string
  /** The sequence that holds the transaction id of the last pruning. */
  readonly lastPrune: string
  /** The function that says which changes have been committed since a snapshot. */
  readonly confirm: string
  readonly prune: string
  /** The function whose answer changes when DDL touches one of some tables. */
  readonly watch: string
  /** The function by which a trigger writes its record. */
  readonly write: string
  /** The function that helps a trigger to sum up the rows of a large statement. */
  readonly summary: string
  /** The function by which a trigger finds the columns that an update has left unchanged. */
  readonly compare: string
  /** The function that gives a statement's plan, which shows the rows that the statement reads. */
  readonly plan: string
  /** The setting in which a transaction's triggers remember whether it has written a record. */
  readonly flag: string
  /** The name of a trigger is this, followed by the declaration's `name`. It is not quoted. */
  readonly triggerPrefix: (event: Event) => string
}

export const of = (schema = defaultSchema): Names => {
  // Logs in two schemas may watch one table, and so need different triggers and settings.
  const id = schema === defaultSchema ? "log" : Sha256.hex(schema).slice(0, 5)
  return {
    schema,
    log: qualified(schema, "ghostdb_log"),
    pruned: qualified(schema, "ghostdb_log_pruned"),
    lastLoss: qualified(schema, "ghostdb_log_last_loss"),
    lastPrune: qualified(schema, "ghostdb_log_last_prune"),
    confirm: qualified(schema, "ghostdb_log_confirm"),
    prune: qualified(schema, "ghostdb_log_prune"),
    watch: qualified(schema, "ghostdb_log_watch"),
    write: qualified(schema, "ghostdb_log_write"),
    summary: qualified(schema, "ghostdb_log_summary"),
    compare: qualified(schema, "ghostdb_log_compare"),
    plan: qualified(schema, "ghostdb_log_plan"),
    flag: `ghostdb.noted_${id}`,
    triggerPrefix: (event) => `ghostdb_${id}_${event}_`
  }
}
