/**
 * The most frequent SQL on the table of change records, which triggers write for changed rows. A process takes a
 * record, invalidates the cache entries of its rows, and deletes it. A **peek** reads the first few pending records. It
 * is sent by each periodic poll, and by each writer that waits after its commit for those invalidations.
 * `QueryFunction.ts` installs the same texts in the database, so their aliases are a stored format.
 *
 * All parameters are texts. In a peek (`Peek.query`), `$1` has the ranges of record ids to search, and `$2` the names
 * of the rules, which map tables to cache entries. The SQL calls a record a `note`. Its `xid` is its transaction,
 * `noted` its time, and `size` its number of rows. `postponed` is null unless a process has put it back for later.
 * A **lease** reserves a record for one process, by moving `due`, the time from which it may be taken, into the future.
 *
 * Under `SERIALIZABLE`, the queries touch no record (`isNotSerializable`), and `levelColumn` tells the caller the
 * isolation level. The queries that write also evaluate `isNotSerializableWithSettings`, for its side effect: it makes
 * settings such as `synchronous_commit = off`, which a query without `BEGIN` must make by itself.
 */
import { isNotSerializable, isNotSerializableWithSettings, levelColumn } from "../../tables/connection/Session.ts"
import { literal } from "../../tables/declare/Quote.ts"
import * as Names from "../declare/Names.ts"
import * as Peek from "./Peek.ts"
import { batchSize, leased } from "./RecordLeases.ts"

/** What a query's text depends on. */
export interface QueryVariant extends Peek.Extent {
  readonly schema: string
  /** An expression whose value changes when a migration alters the outbox, or the server restarts. */
  readonly coarseVersion: string
  readonly isRepeatableRead: boolean
  /** It is undefined for the text inside the database's function, whose caller adds the fence. */
  readonly fence?: Fence | undefined
}

/**
 * The parts of a query that keep it from deleting another cache's records. They read the epoch, a number in the
 * database that grows whenever a queue of records passes to another cache.
 */
export interface Fence {
  /** The column `epoch`, with a comma before it. It comes last, so that it is read after the records. */
  readonly column: string
  /** The JSON array of records in `$1`, which is empty if the epoch has changed. */
  readonly records: string
}

export const fenceOf = (schema: string, epoch: string | undefined): Fence =>
  epoch === undefined
    ? { column: "", records: "$1::text" }
    : {
        column: `, ${Names.epoch(schema)} as epoch`,
        records: `(case ${Names.epoch(schema)} when ${literal(epoch)} then $1::text else '[]' end)`
      }

/** A query that takes records without a lease fetches a record's rows only if the record has at most this many. */
const maxRowsUnleased = 100

/**
 * The condition that no transaction has locked, changed or deleted a record since the query's snapshot. `xmax` names
 * the last one that did, by the lower half of its id. The shifts give its distance from the snapshot's end.
 */
const isUntouched = `(note.xmax = '0' or (
  select txid_visible_in_snapshot(horizon + ((note.xmax::text::bigint - horizon) << 32 >> 32), snapshot)
  from txid_current_snapshot() as snapshot, txid_snapshot_xmax(snapshot) as horizon))`

/**
 * Adds to the condition under which a record is locked. Under `REPEATABLE READ`, `skip locked` fails on a record that
 * another process has just leased or deleted. The query would be repeated, but PostgreSQL would log an error for many
 * writes. So such a record is skipped before the lock.
 */
const lockable = ({ isRepeatableRead }: QueryVariant, condition: string) =>
  isRepeatableRead ? `${condition} and ${isUntouched}` : condition

const recordsOf = ({ schema }: QueryVariant) => `${Names.records(schema)} as note`

/** The columns that tell which transactions had ended, and whether the outbox is still the same. */
export const snapshotColumns = (coarseVersion: string): string =>
  `txid_current_snapshot()::text as snapshot, ${coarseVersion} as rough_stamp`

const peekSelect = ({ coarseVersion, fence }: QueryVariant, columns: string) =>
  `select ${levelColumn}, ${snapshotColumns(coarseVersion)}, ${columns}${fence?.column ?? ""}`

/** A peek that only reads. Its column `seen` is a JSON array with the `fields` of each record. */
const reading = (variant: QueryVariant, fields: string) =>
  peekSelect(
    variant,
    `array_to_json(array(${Peek.query(recordsOf(variant), variant, fields, isNotSerializable)}))::text as seen`
  )

/** The peek of a poll. It also reads the records' ages. */
const poll = (variant: QueryVariant): string => reading(variant, Peek.json({ age: Peek.age }))

/** The peek of a waiting writer. It also reads the content of the records that may be taken without a lease. */
const wait = (variant: QueryVariant): string => {
  const isFree = `postponed is null and due <= now() and size <= ${maxRowsUnleased}`
  return reading(variant, Peek.json({ content: `case when ${isFree} then ${Peek.content} end` }))
}

/**
 * The peek that also leases the records of the transactions from the id `$3` to before `$4` (`is_wanted`). `seen` locks
 * those records, and `taken` leases them. A transaction's records are taken all or none: none if one is postponed,
 * leased or locked, or has a new `ctid` because another process has changed it since the snapshot. Nothing is taken if
 * the peek has exceeded its limit, and so may have missed records, or if the rows are too many for one batch.
 *
 * Here and in `remove`, a comparison that is always true (`x = x + 0`) makes the planner expect one record, which it
 * then finds by its `ctid`. For a list of `ctid`s, it would scan a table of up to forty pages.
 */
const lease = (variant: QueryVariant): string => {
  const records = recordsOf(variant)
  const columns = `${Peek.json({})} as fields, note.ctid as address, xid as writer, size as weight,
    postponed is null as is_new, xid >= $3::text::bigint and xid < $4::text::bigint and ${Peek.isOfGivenRules} as is_wanted`
  return `with seen as materialized (
      select *, case when is_wanted and is_new then
        (select ctid from ${records} where ${lockable(variant, "ctid = address and due <= now()")} for update skip locked) end as locked
      from (${Peek.query(records, variant, columns, `(select ${isNotSerializableWithSettings})`)}) as glance
    ), taken as (
      update ${records} set ${leased} from seen where ${isNotSerializable} and ctid = locked and weight = weight + 0
        and writer <> all (array(select writer from seen where is_wanted and locked is distinct from address))
        and (select count(*) <= ${variant.limit} and sum(weight) filter (where is_wanted) <= ${batchSize} from seen)
      returning ${Peek.json({ content: Peek.content })} as fields
    ) ${peekSelect(variant, "array_to_json(array(select fields from seen))::text as seen, array_to_json(array(select fields from taken))::text as taken")}`
}

/**
 * Deletes the records in the JSON array `$1`, and counts them. A record is given by `id` and `noted`. If its own
 * transaction has read it before the commit, `noted` is unknown, and `rule` and `data` identify it instead. A record
 * that was taken without a lease (`is_unleased`) stays if another process has leased it since.
 */
const remove = (variant: QueryVariant): string => {
  const records = recordsOf(variant)
  const matchesGiven = `coalesce(note.noted = given.noted, note.rule = given.rule and note.data = given.data)
    and (is_unleased is null or due <= now())`
  return `with found as materialized (
      select address from jsonb_to_recordset(${variant.fence?.records ?? "$1::text"}::jsonb)
          as given (id bigint, noted timestamptz, rule text, data jsonb, is_unleased boolean),
        lateral (select note.ctid as address ${Peek.byId(records, "given.id", "given.id", lockable(variant, matchesGiven))}
          limit 1 for update of note skip locked) as one
      where given.id = given.id + 0
    ), gone as (delete from ${records} using found where ${isNotSerializable} and ctid = address returning true)
    select ${levelColumn}, ${isNotSerializableWithSettings}::text as is_fit, count(*)::text as gone${variant.fence?.column ?? ""} from gone`
}

export const texts = { wait, remove, lease, poll }

export type Name = keyof typeof texts
