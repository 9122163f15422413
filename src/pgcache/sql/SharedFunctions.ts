/**
 * The SQL functions by which all of `PgCache`'s triggers make a record of changed rows, which the SQL calls a `note`,
 * and write it into the log table. Each process reads that log to invalidate its cached results. If the write fails,
 * they record a **loss** instead: they put the current time into a sequence.
 *
 * The functions have the rights and the settings of their caller, so anybody may call them. A variable's type names its
 * schema, since a session's first call resolves the type for all later ones. The functions wait only briefly for a
 * lock, and leave `lastval()` alone.
 *
 * A trigger calls them in an exception block, so that a broken log does not fail the user's write. But a write in such
 * a block is a subtransaction, and more than 64 of those slow the whole server down. So only a transaction's first
 * record is written in the block. Its success proves that the log works, and its lock on the log keeps it so. A
 * setting, the flag, says how far the transaction is:
 *
 * | flag      | meaning                                                                                       |
 * | --------- | --------------------------------------------------------------------------------------------- |
 * | empty     | It has no record.                                                                             |
 * | `written` | It has one, so further records are written outside the block.                                 |
 * | `lost`    | It has recorded a loss. Each reader drops all entries when it ends, so it needs no record.    |
 */
import * as ColumnKinds from "../../tables/declare/ColumnKinds.ts"
import * as NamedTable from "../../tables/declare/NamedTable.ts"
import { literal } from "../../tables/declare/Quote.ts"
import { keptKey, unknownRows } from "../../tables/declare/TableTags.ts"
import * as ChangedRows from "../../tables/triggers/ChangedRows.ts"
import * as Format from "./Format.ts"
import * as KeptColumns from "./KeptColumns.ts"
import type { Names } from "./LogNames.ts"
import { limits, microseconds, type Routine, writeSignature } from "./LogSql.ts"

/**
 * How long a first record waits for its lock on the log, as the trigger function's own `lock_timeout`, and how long for
 * any other lock. That is usually the one under which PostgreSQL adds a page, and a stalled backend may hold it.
 */
export const tableTimeout = "250ms"
const stallTimeout = "5s"

/** The SQLSTATE by which {@link write} asks the trigger to sum the rows up, since they are too many to list. */
export const tooManyRows = "P0003"

/** The start of the statement that writes a record. The check of installed functions looks for it in their source. */
export const insertInto = ({ log }: Names): string => `insert into ${log} (rule, data)`

const setFlag = ({ flag }: Names, state: string) => `set_config('${flag}', '${state}', true)`

const waitFor = (timeout: string) => `ignored := set_config('lock_timeout', '${timeout}', true);`

/** Records a loss. A sequence keeps its value even if the log is gone, and makes no writer wait for another. */
export const recordLoss = (names: Names): string =>
  `${waitFor(stallTimeout)} perform setval(${literal(names.lastLoss)}, ${microseconds()}), ${setFlag(names, "lost")};`

/** SQL for a column's key in a record, such as `digest(id)`. `column` is SQL that gives the column's name. */
const notedName = (column: string) => `'${NamedTable.nameOf(`' || ${column} || '`)}'`

/**
 * The part of {@link write} that sets `note` from the rows in `changes`. If the user has declared the table's columns,
 * each row is an object that goes into the record as it is, such as `{"org": "7"}`. If the table is given only by its
 * name, each row is an array with the values of `columns`, and the record gets their hashes, as in `{"digest(org)":
 * "7902…"}`. `kept` tells the columns that an update has left unchanged. The branches are, in order:
 *
 * 1. One row, or an update that leaves its recorded values alone: the record is one object.
 * 2. No rows: there is no record.
 * 3. The step `further` has its record already, and leaves the enclosing block `first_note` for the insertion.
 * 4. Several rows: the record is an array. A subquery hides their number, for which PostgreSQL would plan each call.
 * 5. Too many rows: the trigger is asked for a summary.
 * 6. Otherwise the record is that summary, or says only that unknown rows have changed.
 */
const makeNote = () => {
  // An SQLSTATE of class 22 or 54 means that the first attempt has failed on the values or their size.
  const isReadable = "(step ~ '^(22|54)') is not true"
  const start = `case when kept is null then '{}' else jsonb_build_object(${literal(keptKey)}, kept) end`
  return `if (cardinality(changes) = 1 or cardinality(changes) = 2 and changes[1] = changes[2]) and ${isReadable} then
      note := case when jsonb_typeof(changes[1]) = 'array' then ${start} else changes[1] end;
      for at in 1..cardinality(columns) loop
        note := note || jsonb_build_object(${notedName("columns[at]")}, ${NamedTable.digestIn("changes[1] ->> at - 1")});
      end loop;
    elsif cardinality(changes) = 0 then
      -- An upsert fires two triggers, and usually one of them has no rows.
      return nothing;
    elsif step = 'further' then
      -- Nothing would catch a timeout here.
      ${waitFor("0")}
      exit first_note;
    elsif cardinality(changes) <= ${ChangedRows.maxRowsPerRecord} and ${isReadable} then
      if jsonb_typeof(changes[1]) = 'array' then
        select jsonb_agg(jsonb_object(
          (select array(select ${notedName("unnest(columns)")}) || case when kept is not null then array[${literal(keptKey)}] end),
          array(select ${NamedTable.digestIn("jsonb_array_elements_text(change)")}) || case when kept is not null then array[kept] end))
        into note from (select distinct unnest((select changes)) order by 1) as changed (change);
      else
        select jsonb_agg(distinct change) into note from unnest((select changes)) as change;
      end if;
    elsif step is null and changes is not null then
      raise sqlstate '${tooManyRows}';
    elsif note is null or not ${isReadable} then
      note := '${unknownRows}';
    end if;`
}

/**
 * The function that makes a record and writes it. `declaration` names the `PgCache.table` whose rows have changed. It
 * returns null (`nothing`) if no record is left to write. A trigger calls it so, with three values of `step`:
 *
 * ```sql
 * begin
 *   note := write(step null);       -- writes a transaction's first record, and returns any later one
 * exception when others then
 *   note := write(step sqlstate);   -- tries again, after tooManyRows with a summary in note. 55P03 is a lock timeout
 * end;
 * if note is not null then write(step 'further'); end if;   -- only inserts the returned record, outside the block
 * ```
 */
const write = (names: Names): Routine => {
  const { log } = names
  const state = `coalesce(current_setting('${names.flag}', true), '')`
  // A subscriber of logical replication applies many rows in one transaction, but may reset the flag after each.
  const isReplica = "current_setting('session_replication_role') = 'replica'"
  // True if some process has deleted old records from the log within the last `limits.unpruned` transactions.
  const isPruned = `abs(txid_current() - coalesce(pg_sequence_last_value(${literal(names.lastPrune)}), 0)) <= ${limits.unpruned}`
  // Only the usual case goes straight to the insertion: the first attempt at a first record, while the log is pruned.
  const needsChecks = `case when ${state} = '' and step is null and not ${isReplica} then not ${isPruned} else true end`
  return {
    signature: writeSignature(names),
    header: "returns jsonb language plpgsql",
    source: `${Format.comment}
  declare
    declaration alias for $1;
    step alias for $2;
    note alias for $3;
    columns alias for $4;
    changes alias for $5;
    kept alias for $6;
    nothing pg_catalog.jsonb;
    has_note boolean;
    ignored pg_catalog.text;
  begin
    <<first_note>> begin
    ${makeNote()}
    if (${needsChecks}) then
      if ${state} = 'written' then return note; end if;
      -- Any writer can set the flag, so it counts only if there has been a loss during this transaction.
      if ${state} = 'lost' then
        if pg_sequence_last_value(${literal(names.lastLoss)}) >= ${microseconds("now()")} then return nothing; end if;
      end if;
      -- No process has pruned for a long time, so the log must not grow.
      if not ${isPruned} then
        ${recordLoss(names)}
        return nothing;
      end if;
      -- After a timeout, the note may wait longer, unless the log itself is locked.
      if step = '55P03' then lock table ${log} in row exclusive mode nowait;
      else lock table ${log} in row exclusive mode;
      end if;
      ${waitFor(stallTimeout)}
      -- A subscriber may undo the flag after each row, so there the log tells of an earlier note.
      if ${isReplica} and current_setting('transaction_isolation') <> 'serializable' then
        execute ${literal(`select exists (select from ${log} where xid = $1)`)} into has_note using txid_current();
        if has_note then return note; end if;
      end if;
    end if;
    -- If the insertion fails, the end of the caller's block takes this back.
    ignored := ${setFlag(names, "written")};
    end;
    ${insertInto(names)} values (declaration, note);
    return nothing;
  end`
  }
}

/**
 * The function that gives the text of the query which sums up a large statement's rows, for a table that is given only
 * by its name. It takes the recorded columns and `tg_op`. For an insert, the text is roughly:
 *
 * ```sql
 * with changed as (table new_rows) select jsonb_agg(entry), count(*) from (
 *   select each distinct digest of "id" in changed, as {"digest(id)": …} union all select the same for "org")
 * ```
 */
const summary = (names: Names): Routine => {
  const ofColumn = ChangedRows.entriesOf("%1$L", NamedTable.digestIn(ColumnKinds.textIn("r.%2$I", undefined)))
  const entries = `(select coalesce(string_agg(format(${literal(ofColumn)}, ${notedName("name")}, name), ' union all '),
      ${literal(ChangedRows.withoutColumns)}) from unnest($1) as name)`
  return {
    signature: `${names.summary}(text[], text)`,
    header: "returns text language plpgsql",
    source: `${Format.comment}
  begin
    return ${ChangedRows.summaryOf("$2", (before, after) => `${literal(before)} || ${entries} || ${literal(after)}`)};
  end`
  }
}

export const all = (names: Names): ReadonlyArray<Routine> => [write(names), summary(names), KeptColumns.compare(names)]
