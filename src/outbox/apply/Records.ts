/**
 * The queries on `ghostdb_outbox`, the table of change records. A trigger writes a record for some changed rows, and to
 * apply it is to invalidate their cache entries. This file sends the queries and decodes their answers. A **peek** is
 * one query for a few records of all queues, among the transactions that a cursor covers: all ids from some id on, and
 * some earlier `open` ones. Its SQL is in `FrequentQueries.ts`, and the queries for a backlog are in `LaneQueries.ts`.
 *
 * The SQL calls a record a `note`. Its key is `id` with `noted`, its time, and `rule` names its queue. `data` has its
 * changed rows, and `size` their number. It may be **taken**, or fetched for applying, once it is `due`. A **lease**
 * moves `due` into the future, which keeps other processes away. A record that must be applied again has the id of the
 * transaction that `postponed` it, and one that would only fail again is set aside with an `error`.
 */
import * as Effect from "effect/Effect"
import type { Query, Session } from "../../tables/connection/Session.ts"
import type { Installation } from "../check/Installation.ts"
import * as Names from "../declare/Names.ts"
import type { KeyAndRule, PreCommitRecord, PrimaryKey, RecordUpdate, TakenRecord } from "./ChangeRecord.ts"
import { recordOf, rowsOf } from "./ChangeRecord.ts"
import * as Cursor from "./Cursor.ts"
import * as FrequentQueries from "./FrequentQueries.ts"
import * as LaneQueries from "./LaneQueries.ts"
import * as Peek from "./Peek.ts"
import type * as QueryFunction from "./QueryFunction.ts"
import type { FencedWrite, Row, VersionedSnapshot } from "./QueryGuards.ts"
import { fencedOf, fenceOf, snapshotColumns, versionedSnapshotOf } from "./QueryGuards.ts"
import { batchSize } from "./RecordLeases.ts"

/** The transactions whose ids are at least `since`, and less than `before` if that is given. */
export interface XidRange {
  readonly since: number
  readonly before: number | undefined
}

/**
 * The transactions whose records a caller wants to take, and whether it leases them. A lease adds about half to the
 * time that the database needs for the query.
 */
export interface TakeRequest extends XidRange {
  readonly isLeased: boolean
}

/** The rules that may have records which nobody has applied once, from transactions with an id below `next`. */
export interface Unapplied {
  readonly rules: ReadonlyArray<string>
  readonly next: number
}

export interface PeekResult extends VersionedSnapshot {
  /** The records that the query has found, or undefined if they were too many or it may have missed some. */
  readonly seen: ReadonlyArray<Peek.PeekedRecord> | undefined
  /** The records that the peek has taken: all of a transaction or none, which keeps the rules' order. */
  readonly taken: ReadonlyArray<TakenRecord>
}

export interface Records extends LaneQueries.LaneQueries {
  /**
   * Reads these rules' records from the transactions that `cursor` covers, if there are at most `limit`. The same query
   * takes the `wanted` records that are neither postponed nor leased, unless together they exceed `batchSize` rows.
   */
  readonly peek: (
    rules: ReadonlyArray<string>,
    cursor: Cursor.Cursor,
    wanted: TakeRequest | undefined,
    limit: number
  ) => Query<PeekResult>
  /** Reads these rules' records from the transaction id `since` on, leased or not. Undefined means too many. */
  readonly read: (
    rules: ReadonlyArray<string>,
    since: number
  ) => Query<ReadonlyArray<Pick<TakenRecord, "rule" | "rows">> | undefined>
  /** The keys of the given records that exist in this database. */
  readonly present: (keys: ReadonlyArray<PrimaryKey>) => Query<ReadonlyArray<PrimaryKey>>
  /** Deletes records. One that was taken without a lease stays if another process has leased it. */
  readonly remove: (
    keys: ReadonlyArray<(KeyAndRule | PreCommitRecord) & Pick<TakenRecord, "isUnleased">>
  ) => Query<FencedWrite>
  /** Postpones records, or sets them aside. */
  readonly update: (records: ReadonlyArray<RecordUpdate>) => Query<FencedWrite>
}

/** Makes the rejected records of some rules due again. The parameter is a JSON array of the rules' names. */
export const retryRejected = (schema: string): string =>
  `update ${Names.records(schema)} set due = now(), error = null
   where error is not null and rule in (select jsonb_array_elements_text($1::text::jsonb))`

const keysOf = (keys: ReadonlyArray<PrimaryKey>) => JSON.stringify(keys.map(({ id, noted }) => ({ id, noted })))

const keysInParameter = "jsonb_to_recordset($1::text::jsonb) as given (id bigint, noted timestamptz)"

/**
 * The condition that a record is among the given keys. The comparison of both columns would be enough, but the test of
 * the id alone makes the planner look each id up in the index.
 */
const hasGivenKey = `note.id = any (array(select id from ${keysInParameter})) and (note.id, note.noted) in (select * from ${keysInParameter})`

export const isInRange = ({ before = Cursor.maxXid, since }: XidRange, { xid }: Peek.PeekedRecord): boolean =>
  xid >= since && xid < before

export const exceedBatch = (some: ReadonlyArray<Peek.PeekedRecord>): boolean =>
  some.reduce((rows, { size }) => rows + size, 0) > batchSize

/** Chooses the records that are taken without a lease, by the same rules as the peek that leases. */
const takeable = (seen: ReadonlyArray<Peek.PeekedRecord>, span: XidRange) => {
  const wanted = seen.filter((record) => isInRange(span, record))
  // The peek gives `content` only for records that may be taken. One without it blocks its whole transaction.
  const blocked = new Set(wanted.flatMap(({ content, xid }) => (content ? [] : xid)))
  return exceedBatch(wanted) ? [] : wanted.filter(({ xid }) => !blocked.has(xid))
}

/**
 * Makes the queries for the outbox in `schema`. `coarseVersion` is an SQL expression by which they notice a migration.
 * `byFunction` runs a query through a function in the database, which saves its planning, or else sends its text.
 */
export const make = (
  query: Session,
  { schema, ownerStatus }: Pick<Installation, "schema" | "ownerStatus">,
  coarseVersion: string,
  byFunction: QueryFunction.Run
): Records => {
  const records = `${Names.records(schema)} as note`
  // With the fence, a write changes nothing if a queue has passed to another cache, which then needs the records.
  const fence = fenceOf(schema, ownerStatus.epoch)
  // A record that another process has locked is left to it, so that two processes never wait for each other.
  const unlocked = `note.ctid = any (array(select ctid from ${records} where ${hasGivenKey} for update skip locked))`

  const sendFrequent = (name: FrequentQueries.Name, extent: Peek.Extent, ...parameters: ReadonlyArray<string>) => {
    const sendText = () => {
      const variant = { ...extent, schema, coarseVersion, fence, isRepeatableRead: query.isRepeatableRead() }
      return query.autocommit<Row<"seen" | "taken" | "gone">>(FrequentQueries.texts[name](variant), ...parameters)
    }
    // The function in the database has the usual limit built in.
    return extent.limit === Peek.maxRecords ? byFunction(name, parameters, fence, sendText) : sendText()
  }

  /** `lease` takes the wanted records. `wait` only reads them, for `takeable` to choose from. `poll` takes nothing. */
  const sendPeek = (
    rules: ReadonlyArray<string>,
    cursor: Cursor.Cursor,
    wanted: TakeRequest | undefined,
    limit: number
  ) => {
    const common = [{ hasOpen: cursor.open.length > 0, limit }, Peek.rangesOf(cursor), JSON.stringify(rules)] as const
    if (wanted?.isLeased)
      return sendFrequent("lease", ...common, `${wanted.since}`, `${wanted.before ?? Cursor.maxXid}`)
    return sendFrequent(wanted === undefined ? "poll" : "wait", ...common)
  }

  return {
    ...LaneQueries.make(query, records, snapshotColumns(coarseVersion), fence),
    peek: (rules, cursor, wanted, limit) =>
      sendPeek(rules, cursor, wanted, limit).pipe(
        Effect.map(([row]) => {
          const [versioned, all] = [versionedSnapshotOf(row), Peek.parseRecords(row?.seen)]
          // Record ids can wrap around, after which a peek from an earlier cursor does not reach the latest records.
          const isComplete = all.length <= limit && Peek.reaches(cursor, versioned.snapshot)
          const seen = all.filter(({ rule }) => rules.includes(rule))
          const isUnleased = wanted?.isLeased === false
          const taken = isUnleased && isComplete ? takeable(seen, wanted) : Peek.parseRecords(row?.taken)
          return {
            ...versioned,
            seen: isComplete ? seen : undefined,
            taken: taken.flatMap(({ content, replicas, rule, xid }) =>
              content
                ? { ...recordOf({ ...content, replicas }), xid: `${xid}`, rule, isOutOfOrder: false, isUnleased }
                : []
            )
          }
        })
      ),
    read: (rules, since) =>
      query<Record<"rule" | "data", string>>(
        Peek.query(records, { hasOpen: false, limit: Peek.maxRecords }, "rule, data::text", "true"),
        Peek.rangesOf(Cursor.since(Cursor.start, since)),
        JSON.stringify(rules)
      ).pipe(
        Effect.map((all) =>
          all.length > Peek.maxRecords
            ? undefined
            : all.map(({ data, rule }) => ({ rule, rows: rowsOf(JSON.parse(data)) }))
        )
      ),
    present: (keys) =>
      query<PrimaryKey>(
        `select value ->> 'id' as id, value ->> 'noted' as noted from jsonb_array_elements($1::text::jsonb), lateral (
           select from ${records} where id = (value ->> 'id')::bigint and noted = (value ->> 'noted')::timestamptz limit 1
         ) as found`,
        keysOf(keys)
      ),
    remove: (keys) => {
      const rows = keys.map((key) =>
        "noted" in key ? { id: key.id, noted: key.noted, is_unleased: key.isUnleased || undefined } : key
      )
      const removed = sendFrequent("remove", { hasOpen: false, limit: Peek.maxRecords }, JSON.stringify(rows))
      return Effect.map(removed, fencedOf)
    },
    update: (kept) =>
      query<Row<"gone">>(
        `with changed as (update ${records} set postponed = txid_current(), replicas = kept.replicas,
           data = coalesce(kept.data::jsonb, note.data), size = coalesce(kept.size, note.size), error = kept.error,
           due = case when kept.error is null then now() else 'infinity' end
         from jsonb_to_recordset(${fence.records}::jsonb)
           as kept (id bigint, noted timestamptz, error text, replicas text, data text, size int)
         where (note.id, note.noted) = (kept.id, kept.noted) and ${unlocked} returning true)
         select count(*)::text as gone${fence.column} from changed`,
        JSON.stringify(
          kept.map(({ rows, ...record }) => ({ ...record, data: rows && `[${rows.join(",")}]`, size: rows?.length }))
        )
      ).pipe(Effect.map(fencedOf))
  }
}
