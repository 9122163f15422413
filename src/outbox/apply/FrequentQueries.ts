/**
 * The most frequent SQL on the table of change records, which triggers write for changed rows: the delete, and three
 * kinds of **peek**, a query for the first few pending records. `QueryFunction.ts` installs the same texts in the
 * database, so their aliases are a stored format. All parameters are texts. In a peek, `$1` has ranges of record ids,
 * and `$2` the names of the caller's rules. `Peek.query(records, variant, COLUMNS, CONDITION)` comes down to this:
 *
 *     select found.* from RANGES_IN_$1, lateral (
 *       select COLUMNS from ghostdb_outbox as note where id between low and high and RULE_IS_IN_$2 order by id
 *     ) as found where CONDITION limit LIMIT + 1
 *
 * A record (`note`) has its transaction in `xid`, its time in `noted`, and its number of rows in `size`. `postponed` is
 * null unless it was put back for later. A **lease** reserves it for one process, by moving `due` into the future.
 *
 * Under `SERIALIZABLE`, the queries touch no record, and `levelColumn` tells the caller so. Those that write evaluate
 * `isNotSerializableWithSettings` for its side effect: it makes settings such as `synchronous_commit = off`.
 */
import { isNotSerializable, isNotSerializableWithSettings, levelColumn } from "../../tables/connection/Session.ts"
import * as Names from "../declare/Names.ts"
import * as Peek from "./Peek.ts"
import { type Fence, snapshotColumns } from "./QueryGuards.ts"
import { batchSize, leased } from "./RecordLeases.ts"

interface QueryVariant extends Peek.Extent {
  readonly schema: string
  /** An expression whose value changes when a migration alters the outbox, or the server restarts. */
  readonly coarseVersion: string
  readonly isRepeatableRead: boolean
  /** Keeps a delete off another cache's records. The text inside the database's function leaves that to its caller. */
  readonly fence?: Fence | undefined
}

/** A query that takes records without a lease fetches a record's rows only if the record has at most this many. */
const maxRowsUnleased = 100

/**
 * The condition that no transaction has locked, changed or deleted a record since the query's snapshot. `xmax` names
 * the last one that did, by the lower 32 bits of its id. `<< 32 >> 32` cuts the difference down to a signed 32-bit
 * number, which is that transaction's distance from the snapshot's end (`horizon`), and so gives its full id.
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

const peekSelect = ({ coarseVersion, fence }: QueryVariant, columns: string) =>
  `select ${levelColumn}, ${snapshotColumns(coarseVersion)}, ${columns}${fence?.column ?? ""}`

/** A peek that only reads. Its column `seen` is a JSON array with the `fields` of each record. */
const reading = (variant: QueryVariant, fields: string) =>
  peekSelect(
    variant,
    `array_to_json(array(${Peek.query(recordsOf(variant), variant, fields, isNotSerializable)}))::text as seen`
  )

const poll = (variant: QueryVariant): string => reading(variant, Peek.json({ age: Peek.age }))

/** The peek of a writer that waits after its commit. It also reads the records that may be taken without a lease. */
const wait = (variant: QueryVariant): string => {
  const isFree = `postponed is null and due <= now() and size <= ${maxRowsUnleased}`
  return reading(variant, Peek.json({ content: `case when ${isFree} then ${Peek.content} end` }))
}

/** The transactions that have a wanted record which is not locked: one that is postponed, leased, locked or changed. */
const incompleteXids = "array(select writer from seen where is_wanted and locked is distinct from address)"

/**
 * The peek that also leases the records of the transactions from the id `$3` to before `$4` (`is_wanted`), all of a
 * transaction or none. `seen` locks them, and `taken` leases them. `seen` renames a record's `ctid`, `xid` and `size`
 * to `address`, `writer` and `weight`, so that the table's own columns can stand beside them.
 *
 * Here and in `remove`, a comparison that is always true (`x = x + 0`) makes the planner expect one record, which it
 * then finds by its `ctid`. For a list of `ctid`s, it would scan a table of up to forty pages.
 */
const lease = (variant: QueryVariant): string => {
  const records = recordsOf(variant)
  const columns = `${Peek.json({})} as fields, note.ctid as address, xid as writer, size as weight,
    postponed is null as is_new, xid >= $3::text::bigint and xid < $4::text::bigint and ${Peek.isOfGivenRules} as is_wanted`
  const peek = Peek.query(records, variant, columns, `(select ${isNotSerializableWithSettings})`)
  // A record that another process has changed since the snapshot has a new `ctid`, and so is not locked.
  const lock = `select ctid from ${records} where ${lockable(variant, "ctid = address and due <= now()")} for update skip locked`
  // A peek that has exceeded its limit may have missed some of a transaction's records.
  const isCompleteAndFitsBatch = `select count(*) <= ${variant.limit} and sum(weight) filter (where is_wanted) <= ${batchSize} from seen`
  return `with seen as materialized (
      select *, case when is_wanted and is_new then
        (${lock}) end as locked
      from (${peek}) as glance
    ), taken as (
      update ${records} set ${leased} from seen where ${isNotSerializable} and ctid = locked and weight = weight + 0
        and writer <> all (${incompleteXids})
        and (${isCompleteAndFitsBatch})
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
  const fromMatching = Peek.byId(records, "given.id", "given.id", lockable(variant, matchesGiven))
  return `with found as materialized (
      select address from jsonb_to_recordset(${variant.fence?.records ?? "$1::text"}::jsonb)
          as given (id bigint, noted timestamptz, rule text, data jsonb, is_unleased boolean),
        lateral (select note.ctid as address ${fromMatching}
          limit 1 for update of note skip locked) as one
      where given.id = given.id + 0
    ), gone as (delete from ${records} using found where ${isNotSerializable} and ctid = address returning true)
    select ${levelColumn}, ${isNotSerializableWithSettings}::text as is_fit, count(*)::text as gone${variant.fence?.column ?? ""} from gone`
}

export const texts = { wait, remove, lease, poll }

export type Name = keyof typeof texts
