/**
 * The queries that work through a backlog of change records, one queue at a time. A rule maps a table's changed rows to
 * cache entries, and has two queues: one of new records, and one of records that were postponed to be applied again.
 * A record's **position** in its queue is the id of the transaction that wrote it (the column `xid`), or that postponed
 * it (`postponed`). A record has `size` changed rows, may be taken once it is `due`, and is ignored if it has an
 * `error`. Once it has been applied, `replicas` has a digit for each database replica, 0 if that lacked the record.
 *
 * A transaction's records are applied in the order of the rules. Say `names` comes before `pages`, and transaction 7
 * has a record of each. `take` leaves that of `pages` alone while that of `names` is new (7 is `held`). If that of
 * `names` is postponed, it takes that of `pages`, but as out of order (7 is `early`), so that it is applied again.
 */
import * as Effect from "effect/Effect"
import type { Query, Session } from "../../tables/connection/Session.ts"
import * as Names from "../declare/Names.ts"
import { recordOf, type Stored, type TakenRecord } from "./ChangeRecord.ts"
import * as Cursor from "./Cursor.ts"
import { type Fence, type Row, type VersionedSnapshot, versionedSnapshotOf } from "./QueryGuards.ts"
import { batchSize, leased } from "./RecordLeases.ts"

/** A rule's queue of new records, or that of its postponed ones. They are separate so that neither starves. */
export interface Queue {
  readonly rule: string
  readonly isPostponed: boolean
}

/** The part of a queue that a cursor covers. With `before`, only the records of transactions with a lower id count. */
interface QueueRange extends Queue {
  readonly cursor: Cursor.Cursor
  readonly before?: number | undefined
  /** With this, a postponed record counts only if its transaction's id is at least this, and no replica lacks it. */
  readonly minPostponedXid?: number | undefined
}

/** The first record in one of a cursor's ranges, with its position in the queue, and its age in seconds. */
export interface Head {
  readonly position: number
  readonly xid: number
  readonly age: number
  /** Whether the record has been applied once. These queries do not tell that. */
  readonly isApplied?: boolean
}

interface Heads extends VersionedSnapshot {
  /** For each given part of a queue, the first record in each of its cursor's ranges. */
  readonly heads: ReadonlyArray<ReadonlyArray<Head>>
}

export interface Batch {
  readonly taken: ReadonlyArray<TakenRecord>
  /** Some records were left alone, because their transactions still have new records of earlier rules. */
  readonly isBlocked: boolean
}

export interface LaneQueries {
  /** Finds the first records of each part, however many records there are. It can skip those that were applied once. */
  readonly heads: (parts: ReadonlyArray<QueueRange>, skipsApplied?: boolean) => Query<Heads>
  /**
   * Leases the next batch of a queue's records, from the position `from` on. With `before`, only the records of
   * transactions with a lower id count. `earlier` names the rules that come before the queue's rule.
   */
  readonly take: (
    queue: Queue & { readonly earlier: ReadonlyArray<string> },
    from: number,
    before?: number
  ) => Query<Batch>
}

/** The column that orders a queue, and the condition for a part of it. The bounds are SQL expressions. */
const queueSql = (isPostponed: boolean, low: string, high: string, before: string) => {
  const position = isPostponed ? "postponed" : "xid"
  const isInQueue = `postponed is ${isPostponed ? "not null" : "null"}`
  return { position, filter: `${isInQueue} and ${position} between ${low} and ${high} and xid < ${before}` }
}

/** The subquery for the first record of one row of `ranges`, if that row is for this kind of queue. */
const headSql = (records: string, isPostponed: boolean, skipsApplied: boolean) => {
  const { filter, position } = queueSql(isPostponed, "low", "high", "before")
  const isAwaited = isPostponed ? "(since is null or xid >= since and coalesce(replicas, '') not like '%0%')" : "true"
  const wanted = skipsApplied ? `${isAwaited} and replicas is null` : isAwaited
  return `(select ${position} as place, xid, noted from ${records}
          where is_postponed = ${isPostponed} and rule = name and error is null and ${filter} and ${wanted}
          order by ${position}, id limit 1)`
}

/** The rows of `ranges`: one for each range of a cursor. `part` is the index of the cursor's queue. */
const rangesOf = (parts: ReadonlyArray<QueueRange>) =>
  parts.flatMap(({ before = Cursor.maxXid, cursor, isPostponed, minPostponedXid: since, rule: name }, part) =>
    Cursor.rangesOf(cursor).map(([low, high]) => ({ part, name, is_postponed: isPostponed, low, high, before, since }))
  )

/**
 * The `WITH` queries `held` and `early`, for the transactions (`writers`) of the records in `next` and the `earlier`
 * rules in `$2`. `with_new` and `with_postponed` first find the rules that have any such record at all. No index leads
 * from a transaction to its postponed records, so `early` searches the transaction's own block of record ids, which
 * reaches from its `firstId` down by `idSpan`.
 */
const earlierRecords = (records: string) => `
  earlier as materialized (
    select name, low, high from jsonb_array_elements_text($2::text::jsonb) as name,
      (select min(xid) as low, max(xid) as high from next) as span
  ), with_new as materialized (
    select name from earlier, lateral (select from ${records} where rule = name and error is null
      and postponed is null and xid between low and high order by xid, id limit 1) as found
  ), with_postponed as materialized (
    select name from earlier, lateral (select from ${records} where rule = name and error is null
      and postponed > low order by postponed, id limit 1) as found
  ), writers as materialized (select distinct xid as writer from next),
  held as materialized (
    select writer from with_new, writers, lateral (select from ${records} where rule = name and error is null
      and postponed is null and xid = writer order by id limit 1) as found
  ), early as materialized (
    select writer from writers, lateral (select from ${records}
      where id between ${Names.firstId("writer")} - ${Names.idSpan} and ${Names.firstId("writer")} and xid = writer
        and error is null and rule = any (array(select name from with_postponed)) order by id desc limit 1) as found
    where exists (select from with_postponed)
  )`

/** The same two queries without rows, for the first rule. */
const noEarlierRecords = `
  held as (select 0 as writer from jsonb_array_elements($2::text::jsonb) where false), early as (table held)`

/** The columns of a {@link Stored} record, whose table the SQL calls `note`. */
const recordColumns = "note.id::text, to_jsonb(note.noted) #>> '{}' as noted, data::text, replicas"

/** The queries on one table of records. `snapshotColumns` and `fence` give the columns of a `VersionedSnapshot`. */
export const make = (query: Session, records: string, snapshotColumns: string, fence: Fence): LaneQueries => ({
  heads: (parts, skipsApplied = false) =>
    query<Row<"heads">>(
      `select ${snapshotColumns},
           json_agg(json_build_array(part, place, xid, extract(epoch from clock_timestamp() - noted)))::text as heads${fence.column}
         from jsonb_to_recordset($1::text::jsonb) as ranges (part int, name text, is_postponed boolean,
           low bigint, high bigint, before bigint, since bigint), lateral (${headSql(records, false, skipsApplied)} union all ${headSql(records, true, skipsApplied)}) as head`,
      JSON.stringify(rangesOf(parts))
    ).pipe(
      Effect.map(([row]) => {
        const found: ReadonlyArray<readonly [number, number, number, number]> = JSON.parse(row?.heads ?? "[]")
        return {
          ...versionedSnapshotOf(row),
          heads: parts.map((_, at) =>
            found.flatMap(([part, position, xid, age]) => (part === at ? [{ position, xid, age }] : []))
          )
        }
      })
    ),
  take: ({ earlier, isPostponed, rule }, from, before = Cursor.maxXid) => {
    const { filter, position } = queueSql(isPostponed, `${from}`, `${Cursor.maxXid}`, `${before}`)
    // `next` locks the queue's first due records. `counted` leaves out those whose transaction is `held` by an
    // earlier rule, and adds up their rows, so that `taken` leases about `batchSize` rows. If no record is taken, the
    // query still returns one row, with a null `id`, to report `is_held`.
    return query<(Stored | { readonly id: null }) & Record<"xid" | "is_early" | "is_held", string>>(
      `with next as (
           select ctid as address, size, xid from ${records}
           where rule = $1 and error is null and ${filter} and due <= now()
           order by ${position}, id limit ${batchSize} for update skip locked
         ), ${earlier.length > 0 ? earlierRecords(records) : noEarlierRecords},
         counted as (
           select address, sum(size) over (rows unbounded preceding) - size as before from next where xid not in (table held)
         ), taken as (
           update ${records} set ${leased}
           where ctid = any (array(select address from counted where before < ${batchSize}))
           returning ${recordColumns}, xid::text as xid, (xid in (table early))::text as is_early
         )
         select * from (select exists (table held)::text as is_held) as batch left join taken on true`,
      rule,
      JSON.stringify(earlier)
    ).pipe(
      Effect.map((rows) => ({
        taken: rows.flatMap((row) =>
          row.id === null ? [] : [{ ...recordOf(row), rule, xid: row.xid, isOutOfOrder: row.is_early === "true" }]
        ),
        isBlocked: rows[0]?.is_held === "true"
      }))
    )
  }
})
