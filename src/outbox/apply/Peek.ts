/**
 * The SQL of a **peek**: one query that finds the pending **change records** of all rules by the primary key. Triggers
 * write these records for changed rows, and a **rule** maps a table's rows to the cache entries to invalidate. Peeks
 * are sent by the periodic **polls**, and by **writers**, which wait after a commit until its records are applied. The
 * SQL calls a record a `note`.
 *
 * A **cursor** names the transactions that may still have records: all ids from `from` on, and the single ids in
 * `open`. A record's id is a negative number that is computed from its transaction's id, and falls as that rises. So a
 * cursor is a few ranges of record ids, whatever the number of rules.
 */

import * as Names from "../declare/Names.ts"
import type * as Cursor from "./Cursor.ts"

/** The most records that a usual peek reports. If it finds more, the caller searches each rule's queue instead. */
export const maxRecords = 200

export interface Extent {
  /** Whether the peek's cursor may have ids in `open`. */
  readonly hasOpen: boolean
  readonly limit: number
}

/** A record that a peek has seen. `RecordsTable.ts` explains the columns. */
export interface PeekedRecord {
  readonly rule: string
  readonly xid: number
  readonly size: number
  readonly postponed: number | null
  readonly replicas: string | null
  /** The seconds since the record was written. Only polls fetch this member. */
  readonly age?: number
  /** What is needed to apply and delete the record. Only writers fetch it, for the records that they may apply. */
  readonly content?: Readonly<Record<"id" | "noted" | "data", string>> | null
}

/**
 * The `from` and `where` of a query for the records with some ids, in the order of the primary key. It needs a `limit`.
 *
 * The `generate_series` makes the planner use the index, since this query may run without the settings that forbid a
 * scan. If `ANALYZE` meets two records in a table that a backlog has enlarged, the planner expects each to fill half of
 * the index, and prefers to scan the table and sort. The series has one row, but the planner expects a thousand, of
 * which the limit takes few. So it chooses the plan whose first row comes soonest.
 */
export const byId = (records: string, low: string, high: string, condition: string): string =>
  `from ${records}, generate_series(note.id, note.id) where note.id between ${low} and ${high} and ${condition} order by note.id`

const [lowestId, highestId] = [-(2n ** 63n), 2n ** 63n - 1n]

/**
 * The ranges of record ids that a cursor covers, as the parameter `$1` of {@link query}. The second range has the
 * positive ids, which come from the table's sequence and belong to records that a migration has written. Such ids say
 * nothing about a record's transaction. A `place` is a single transaction id, for which the query computes the range:
 * from that transaction's `firstId` down by `idSpan`.
 */
export const rangesOf = ({ from, open }: Cursor.Cursor): string =>
  JSON.stringify([
    { low: `${lowestId}`, high: `${Names.firstIdOf(from)}` },
    { low: "0", high: `${highestId}` },
    ...open.map((position) => ({ place: position }))
  ])

/** Whether a peek from this cursor reaches the latest records, which fails if record ids have wrapped around since. */
export const reaches = ({ from }: Cursor.Cursor, { next }: Cursor.Snapshot): boolean =>
  Math.floor(from / Names.xidSpan) === Math.floor(next / Names.xidSpan)

/** The condition that a record belongs to one of the rules in the parameter `$2`, which is a JSON array. */
export const isOfGivenRules = "jsonb_exists((select $2::text::jsonb), rule)"

export const content = "json_build_object('id', note.id::text, 'noted', noted, 'data', data::text)"

export const age = "date_part('epoch', clock_timestamp() - noted)"

/** An expression for the JSON of a {@link PeekedRecord}. `more` has the expressions for its optional members. */
export const json = (more: { readonly age?: string; readonly content?: string }): string => {
  const members = { rule: "rule", xid: "xid", size: "size", postponed: "postponed", replicas: "replicas", ...more }
  return `json_build_object(${Object.entries(members).map(([name, value]) => `'${name}', ${value}`)})`
}

export const parseRecords = (list: string | null | undefined): ReadonlyArray<PeekedRecord> => JSON.parse(list ?? "[]")

/**
 * A query for some `columns` of the records that a cursor covers. It returns one extra row if there are more than
 * `limit`. It skips the range of a transaction in `open` that has not ended yet, whose records are invisible anyway.
 *
 * Records of rules that are not in `$2`, which belong to other programs, are left out, except in the range of positive
 * ids (`low = 0`). No cursor moves past that range, so those records count towards the limit; otherwise each peek would
 * scan them all.
 */
export const query = (records: string, { hasOpen, limit }: Extent, columns: string, condition: string): string => {
  const first = Names.firstId("place")
  // A writer's cursor often has no single transactions in `open`. Without them the query is simpler, which matters
  // because planning is most of its cost.
  const [low, high, hasEnded] = hasOpen
    ? [
        `coalesce(low, ${first} - ${Names.idSpan})`,
        `coalesce(high, ${first})`,
        "txid_visible_in_snapshot(coalesce(place, 0), txid_current_snapshot())"
      ]
    : ["low", "high", "true"]
  return `select found.* from jsonb_to_recordset($1::text::jsonb) as ranges (low bigint, high bigint, place bigint), lateral (
      select ${columns} ${byId(records, low, high, `error is null and (low = 0 or ${isOfGivenRules})`)} limit ${limit + 1}
    ) as found
    where ${condition} and ${hasEnded} limit ${limit + 1}`
}
