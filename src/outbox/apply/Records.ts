/**
 * The queries on `ghostdb_outbox`, the table of change records, whose columns `RecordsTable.ts` explains. A trigger
 * writes a record for some changed rows, and to apply it is to invalidate their cache entries. A rule maps one table's
 * rows to entries, and rules are applied in the order of their list. A peek is one query that reads a few records of
 * all rules. A cursor names the transaction ids at which there may still be records: all from some id on, and those of
 * earlier transactions that were still `open`. The SQL calls a record a `note`.
 *
 * To **take** a record is to fetch it for applying, often under a short lease that keeps other processes away. A record
 * that would only fail again is rejected, or set aside. One that must be applied again is **postponed**: after an
 * outage of the cache, or while a replica of the database lacks it, since a load from there could store the old row.
 *
 * A **writer** is a caller that has committed, and waits until its records are applied. A record's **position** in its
 * queue is the id of the transaction that wrote it, or that postponed it. If several caches share a database, each
 * queue is owned by one, and the **epoch** is a number in the database that grows whenever a queue changes its owner.
 */
import * as Effect from "effect/Effect"
import type { Query, Session } from "../../tables/connection/Session.ts"
import type { Installation } from "../check/Installation.ts"
import * as Names from "../declare/Names.ts"
import * as Cursor from "./Cursor.ts"
import * as FrequentQueries from "./FrequentQueries.ts"
import * as Peek from "./Peek.ts"
import type * as QueryFunction from "./QueryFunction.ts"
import { batchSize, leased } from "./RecordLeases.ts"

export interface PrimaryKey {
  readonly id: string
  /** When the record was written. */
  readonly noted: string
}

/** A record's primary key, with the rule whose queue it is in. */
export interface KeyAndRule extends PrimaryKey {
  readonly rule: string
}

export interface ChangeRecord extends PrimaryKey {
  /** The JSON text of the rule's columns, for each changed row. */
  readonly rows: ReadonlyArray<string>
  /** Null until the record has been applied. Then a digit for each replica, 1 if that had the record by then. */
  readonly replicas: string | null
}

/**
 * A record that its own transaction has read before the commit, from the setting in which the triggers list them. That
 * list lacks `noted`, and its ids repeat after a `RESET ALL`, so `rule` and `data` help to identify the record.
 */
export interface PreCommitRecord {
  readonly id: string
  readonly rule: string
  readonly data: unknown
}

/** A rule's queue of new records, or that of its postponed ones. They are separate so that neither starves. */
export interface Queue {
  readonly rule: string
  readonly isPostponed: boolean
}

/** The new state of a record that stays in the table. With an error it is set aside, and otherwise it is postponed. */
export interface RecordUpdate extends KeyAndRule {
  /** The rows that are left, if they are fewer than before. */
  readonly rows: ReadonlyArray<string> | undefined
  readonly replicas: string | null
  readonly error: string | undefined
}

/** The first record in one of a cursor's ranges, with its position in the queue, and its age in seconds. */
export interface Head {
  readonly position: number
  readonly xid: number
  readonly age: number
  /** Whether the record has been applied once. Only a peek tells that. */
  readonly isApplied?: boolean
}

/** The part of a queue that a cursor covers. With `before`, only the records of transactions with a lower id count. */
export interface QueueRange extends Queue {
  readonly cursor: Cursor.Cursor
  readonly before?: number | undefined
  /** With this, a postponed record counts only if its transaction's id is at least this, and no replica lacks it. */
  readonly since?: number | undefined
}

/** The transactions whose ids are at least `since`, and less than `before` if that is given. */
export interface XidRange {
  readonly since: number
  readonly before: number | undefined
}

/**
 * The transactions whose records a writer wants to take, and whether it leases them. A lease adds about half to the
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

export interface VersionedSnapshot {
  readonly snapshot: Cursor.Snapshot
  /** A value of that snapshot which changes when a migration alters the outbox, or the server restarts. */
  readonly coarseVersion: string
  /** An outbox without ownership tables has no epoch. */
  readonly epoch?: string | undefined
}

/**
 * How many records a query has changed, and the database's epoch. The query changes none if that is not the expected
 * epoch, since the records may then be another cache's.
 */
export interface FencedWrite {
  readonly count: number
  readonly epoch: string | undefined
}

export interface PeekResult extends VersionedSnapshot {
  /** The records that the query has found, or undefined if they were too many or it may have missed some. */
  readonly seen: ReadonlyArray<Peek.PeekedRecord> | undefined
  /** The records that the peek has taken: all of a transaction or none, which keeps the rules' order. */
  readonly taken: ReadonlyArray<TakenRecord>
}

export interface Heads extends VersionedSnapshot {
  /** For each given part of a queue, the first record in each of its cursor's ranges. */
  readonly heads: ReadonlyArray<ReadonlyArray<Head>>
}

export interface TakenRecord extends ChangeRecord, KeyAndRule {
  /** The id of the record's transaction. */
  readonly xid: string
  /** Whether its transaction has a postponed record of an earlier rule. It must be applied again after that one. */
  readonly isOutOfOrder: boolean
  /** Whether the record was taken without a lease, so that another process may take it too. */
  readonly isUnleased?: boolean
}

export interface Batch {
  readonly taken: ReadonlyArray<TakenRecord>
  /** Some records were left alone, because their transactions still have new records of earlier rules. */
  readonly isBlocked: boolean
}

export interface Records {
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
  /** Finds the first records of each part, however many records there are. It can skip those that were applied once. */
  readonly heads: (parts: ReadonlyArray<QueueRange>, skipsApplied?: boolean) => Query<Heads>
  /**
   * Leases the next batch of a queue's records, from the position `from` on. With `before`, only the records of
   * transactions with a lower id count. `earlier` names the rules that come before the queue's rule.
   */
  readonly take: (
    queue: Queue & { readonly earlier: ReadonlyArray<string> },
    from: number,
    before: number | undefined
  ) => Query<Batch>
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

/** A record's primary key as a text, for maps and sets. */
export const keyText = ({ id, noted }: PrimaryKey): string => `${id} ${noted}`

export const rowsOf = (data: unknown): ReadonlyArray<string> =>
  (Array.isArray(data) ? data : [data]).map((row) => JSON.stringify(row))

/** Makes the rejected records of some rules due again. The parameter is a JSON array of the rules' names. */
export const retryRejected = (schema: string): string =>
  `update ${Names.records(schema)} set due = now(), error = null
   where error is not null and rule in (select jsonb_array_elements_text($1::text::jsonb))`

const keyColumns = "note.id::text, to_jsonb(note.noted) #>> '{}' as noted"

const keysOf = (keys: ReadonlyArray<PrimaryKey>) => JSON.stringify(keys.map(({ id, noted }) => ({ id, noted })))

const keysInParameter = "jsonb_to_recordset($1::text::jsonb) as given (id bigint, noted timestamptz)"

/**
 * The condition that a record is among the given keys. The comparison of both columns would be enough, but the test of
 * the id alone makes the planner look each id up in the index.
 */
const hasGivenKey = `note.id = any (array(select id from ${keysInParameter})) and (note.id, note.noted) in (select * from ${keysInParameter})`

type Stored = PrimaryKey & { readonly data: string; readonly replicas: string | null }

const recordOf = ({ data, id, noted, replicas }: Stored): ChangeRecord => ({
  id,
  noted,
  replicas,
  rows: rowsOf(JSON.parse(data))
})

/**
 * Two `WITH` queries that keep the order of the rules. They look at the transactions of the records in `next`, and at
 * the earlier rules in the parameter `$2`. `held` has the transactions with a new record of such a rule, and `early`
 * those with a postponed record. Each first asks whether a rule has any such record at all. No index leads from a
 * transaction to its postponed records, so `early` finds them by the range of record ids that belongs to the
 * transaction.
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

/**
 * The column that orders a queue, and the condition for its rows between the positions `low` and `high`, which are
 * transaction ids. Only the rows of transactions with an id below `before` count. The bounds are SQL expressions.
 */
const queueSql = (isPostponed: boolean, low: string, high: string, before: string) => {
  const position = isPostponed ? "postponed" : "xid"
  const isInQueue = `postponed is ${isPostponed ? "not null" : "null"}`
  return { position, filter: `${isInQueue} and ${position} between ${low} and ${high} and xid < ${before}` }
}

type Row<Column extends string> = Readonly<
  Partial<Record<Column | "snapshot" | "rough_stamp" | "epoch", string | null>>
>

const versionedSnapshotOf = (row: Row<never> | undefined): VersionedSnapshot => {
  const [, next, running] = (row?.snapshot ?? "").split(":")
  return {
    snapshot: { next: Number(next), running: running ? running.split(",").map(Number) : [] },
    coarseVersion: row?.rough_stamp ?? "",
    epoch: row?.epoch ?? undefined
  }
}

const fencedOf = ([row]: ReadonlyArray<Row<"gone">>): FencedWrite => ({
  count: Number(row?.gone),
  epoch: row?.epoch ?? undefined
})

export const isInRange = ({ before = Cursor.maxXid, since }: XidRange, { xid }: Peek.PeekedRecord): boolean =>
  xid >= since && xid < before

export const exceedBatch = (some: ReadonlyArray<Peek.PeekedRecord>): boolean =>
  some.reduce((rows, { size }) => rows + size, 0) > batchSize

/** Chooses the records that a writer takes without a lease, by the same rules as the query `lease`. */
const takeable = (seen: ReadonlyArray<Peek.PeekedRecord>, span: XidRange) => {
  const wanted = seen.filter((record) => isInRange(span, record))
  // The peek gives `content` only for records that may be taken. One without it blocks its whole transaction.
  const blocked = new Set(wanted.flatMap(({ content, xid }) => (content ? [] : xid)))
  return exceedBatch(wanted) ? [] : wanted.filter(({ xid }) => !blocked.has(xid))
}

/**
 * Makes the queries for the outbox in `schema`. `coarseVersion` is the SQL expression that gives {@link
 * VersionedSnapshot.coarseVersion}. `byFunction` runs a query through a function in the database, which saves its
 * planning, or sends the query's text if there is no such function.
 */
export const make = (
  query: Session,
  { schema, ownerStatus }: Pick<Installation, "schema" | "ownerStatus">,
  coarseVersion: string,
  byFunction: QueryFunction.Run
): Records => {
  const records = `${Names.records(schema)} as note`
  const recordColumns = `${keyColumns}, data::text, replicas`
  const snapshotColumns = FrequentQueries.snapshotColumns(coarseVersion)
  // SQL that reads the epoch, and makes a write change nothing if that has moved: the records may be another cache's.
  const fence = FrequentQueries.fenceOf(schema, ownerStatus.epoch)
  // A record that another process has locked is left to it, so that two processes never wait for each other.
  const unlocked = `note.ctid = any (array(select ctid from ${records} where ${hasGivenKey} for update skip locked))`

  /** Sends a peek or the delete. Its text depends on `extent`: its limit, and whether the cursor has open ids. */
  const sendFrequent = (name: FrequentQueries.Name, extent: Peek.Extent, ...parameters: ReadonlyArray<string>) => {
    const sendText = () => {
      const variant = { ...extent, schema, coarseVersion, fence, isRepeatableRead: query.isRepeatableRead() }
      return query.autocommit<Row<"seen" | "taken" | "gone">>(FrequentQueries.texts[name](variant), ...parameters)
    }
    // The function in the database has the usual limit built in.
    return extent.limit === Peek.maxRecords ? byFunction(name, parameters, fence, sendText) : sendText()
  }

  /**
   * There are three peeks. `lease` takes the wanted records in the database. `wait` only reads their content, and
   * `takeable` chooses among them. `poll` takes nothing.
   */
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
    peek: (rules, cursor, wanted, limit) =>
      sendPeek(rules, cursor, wanted, limit).pipe(
        Effect.map(([row]) => {
          const [versioned, all] = [versionedSnapshotOf(row), Peek.parseRecords(row?.seen)]
          // A peek finds records by their ids, which are made of transaction ids and can wrap around. `reaches` is
          // false if they have done so since the cursor's start, so that the latest records may be missing.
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
    heads: (parts, skipsApplied = false) => {
      // The subquery for the first record of one range. A `0` in `replicas` is a replica that lacks the record.
      const head = (isPostponed: boolean) => {
        const { filter, position } = queueSql(isPostponed, "low", "high", "before")
        const isAwaited = isPostponed
          ? "(since is null or xid >= since and coalesce(replicas, '') not like '%0%')"
          : "true"
        const wanted = skipsApplied ? `${isAwaited} and replicas is null` : isAwaited
        return `(select ${position} as place, xid, noted from ${records}
          where is_postponed = ${isPostponed} and rule = name and error is null and ${filter} and ${wanted}
          order by ${position}, id limit 1)`
      }
      const ranges = parts.flatMap(({ before = Cursor.maxXid, cursor, isPostponed, rule: name, since }, part) =>
        Cursor.rangesOf(cursor).map(([low, high]) => ({
          part,
          name,
          is_postponed: isPostponed,
          low,
          high,
          before,
          since
        }))
      )
      return query<Row<"heads">>(
        `select ${snapshotColumns},
           json_agg(json_build_array(part, place, xid, extract(epoch from clock_timestamp() - noted)))::text as heads${fence.column}
         from jsonb_to_recordset($1::text::jsonb) as ranges (part int, name text, is_postponed boolean,
           low bigint, high bigint, before bigint, since bigint), lateral (${head(false)} union all ${head(true)}) as head`,
        JSON.stringify(ranges)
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
      )
    },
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
    },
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
