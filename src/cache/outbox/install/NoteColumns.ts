/** The pieces of the queries in `Notes.ts` that depend on which columns the table of notes has. */

/** Expressions for a queue's first and last place, and for the transaction id below which its notes count. */
export interface Range {
  readonly low: string
  readonly high: string
  readonly before: string
}

/** How to find the notes of one queue. */
export interface QueueSql {
  readonly place: string
  readonly filter: string
  /** The order in which notes are taken. */
  readonly order: string
  /** A further condition for the note that a poll reports. It may use the column `since` of the poll's ranges. */
  readonly headFilter: string
  /** The order whose first note a poll reports. */
  readonly headOrder: string
}

/** `size`, `xid` and `replicas` are expressions for the columns that `NotesTable.ts` explains. */
export interface Layout {
  /** Whether a note says which transaction has written it. */
  readonly hasTransactions: boolean
  readonly size: string
  readonly xid: string
  readonly replicas: string
  readonly queue: (isPostponed: boolean, range: Range) => QueueSql
  /** The assignments that postpone the row `note`, with the values in the row `kept`. */
  readonly postpone: ReadonlyArray<string>
}

export const current: Layout = {
  hasTransactions: true,
  size: "size",
  xid: "xid",
  replicas: "replicas",
  queue: (isPostponed, { before, high, low }) => {
    const place = isPostponed ? "postponed" : "xid"
    return {
      place,
      filter: `postponed is ${isPostponed ? "not null" : "null"} and ${place} between ${low} and ${high} and xid < ${before}`,
      order: `${place}, id`,
      headFilter: isPostponed ? "(since is null or xid >= since and coalesce(replicas, '') not like '%0%')" : "true",
      headOrder: `${place}, id`
    }
  },
  postpone: [
    "postponed = txid_current()",
    "replicas = kept.replicas",
    "data = coalesce(kept.data::jsonb, note.data)",
    "size = coalesce(kept.size, note.size)"
  ]
}
