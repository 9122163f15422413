/**
 * The SQL of the trigger function that writes change records: the changed rows' columns, from which `Outbox.layer`
 * works out the cache entries to invalidate. A rule names the table and those columns. The function's source is a
 * stored format, and calls a record a `note`. It runs inside the user's write, so it catches its own errors, waits only
 * briefly for a lock, reads no shared table, and leaves `lastval()` alone.
 */

import { array, dollarQuoted, identifier, literal } from "../../tables/declare/Quote.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import {
  columnTextSql,
  jsonObjectSql,
  maxRowsPerRecord,
  readChanges,
  summary
} from "../../tables/triggers/ChangedRows.ts"
import * as IgnoredColumns from "../../tables/triggers/IgnoredColumns.ts"
import * as Names from "../declare/Names.ts"

/**
 * The most bytes in the setting that lists a transaction's records. A longer list is replaced by `tooMany`, because
 * adding a record copies the whole list.
 */
const maxListBytes = 32_768

/**
 * A transaction lists its records in a setting. If the application runs it through this package (it is "tracked"),
 * `OwnRecords.ts` reads that list before the commit, to learn what to invalidate. Its first character tells its state:
 *
 * | list                  | meaning                                                                                   |
 * | --------------------- | ----------------------------------------------------------------------------------------- |
 * | empty                 | The transaction has no record.                                                            |
 * | `,[rule, id, data]`…  | These are its records, the latest first.                                                  |
 * | a space, and the same | The latest could not be written. A tracked transaction applies it all the same.           |
 * | `*` and a number      | Its records are too many, and are found by its id. The number makes the next record's id. |
 */
export const tooMany = "*"

/**
 * The settings under which values become texts, so that the texts do not depend on the writer's session. They are
 * PostgreSQL's defaults, but for the time zone.
 */
const formats =
  "set timezone = 'UTC' set datestyle = 'ISO' set intervalstyle = 'postgres' set bytea_output = 'hex' set extra_float_digits = 1"

/** The types whose text depends on no setting. A function with only such columns saves the cost of `formats`. */
const plainTypes = ["int2", "int4", "int8", "numeric", "text", "varchar", "bpchar", "uuid", "bool"]

/** The id of the transaction's first record. Later ones count down from it, as a sequence would change `lastval()`. */
const firstId = Names.firstId("txid_current()")

/**
 * The PL/pgSQL that opens the cursor `packs` over all changed rows. Each row of the cursor is the data of one record,
 * with up to `maxRowsPerRecord` changed rows. Its query is planned each time, for the number of changed rows.
 */
const openPacks = (rule: Rule) => {
  const texts = literal(
    `select ${["0", ...rule.columns.map((column) => columnTextSql("r", rule, column))].join(", ")} from `
  )
  const names = ["nothing", ...rule.columns.map((_, at) => `c${at}`)].join(", ")
  const before = `select jsonb_agg(${jsonObjectSql(rule, (_, at) => `c${at}`)}), count(*)::int
              from (select *, (row_number() over () - 1) / ${maxRowsPerRecord} as pack from (select distinct * from (`
  return `
            open packs no scroll for execute ${literal(before)} || ${texts} || case tg_op
              when 'UPDATE' then 'old_rows as r union all ' || ${texts} || 'new_rows'
              when 'INSERT' then 'new_rows' when 'DELETE' then 'old_rows' else tg_relid::regclass::text
            end || ${literal(` as r) as texts (${names})) as once) as packed group by pack`)};`
}

/** Opens `packs` for a table of `Outbox.table`, which has `kinds`. Its one record sums all changed rows up. */
const openSummary = (rule: Rule) => `
            open packs no scroll for execute ${summary(rule)};`

/**
 * The PL/pgSQL that reports changes which have left no record: it logs a warning, and stores the time in the sequence
 * that the layers check. `reason` is an SQL expression, and `depth` is the indentation in spaces.
 */
const reportLoss = (schema: string, rule: Rule, reason: string, depth: number) => {
  const line = `\n${" ".repeat(depth)}`
  return [
    "",
    `raise warning using message = ${literal(`GhostDB outbox: a change is not noted for the rule ${identifier(rule.name)}: `)} || ${reason};`,
    "begin",
    "  -- A sequence keeps its value even if the table is gone, and makes no writer wait for another.",
    `  perform setval(${literal(Names.lastLoss(schema))}, (extract(epoch from clock_timestamp()) * 1000)::bigint);`,
    "exception when others then",
    "end;"
  ].join(line)
}

/**
 * How long a transaction's first record waits for its lock on the table of records, and how long for any other lock.
 * The other lock is usually the one under which PostgreSQL adds a page to the table, and a stalled backend may hold it.
 */
const [tableTimeout, stallTimeout] = ["250ms", "5s"]

/**
 * COMPAT(0.3.0, data): A declaration that the trigger function of 0.3.0 lacks, by which `Compat.ts` tells it from the
 * current function.
 */
export const releaseMarker = "packs refcursor"

const hasOverflowed = `list ^@ '${tooMany}'`

/** The list begins with `,` or `*`, so it is not empty, and the latest record did not fail. */
const hasWrittenRecord = "ascii(list) > ascii(' ')"

/** The row comes from logical replication, whose worker may reset the list after each row. */
const isReplicated = "tg_level = 'ROW' and current_setting('session_replication_role') = 'replica'"

/** Each record makes the list longer, so the list's length serves as a counter, until a number replaces the list. */
const nextId = `${firstId} - case when ${hasOverflowed} then substr(list, 2)::int else octet_length(list) end`

const settingOf = (schema: string) => literal(Names.recordsSetting(schema))
const queueOf = (rule: Rule) => literal(Names.queue(rule.name))
const into = (schema: string) => `insert into ${Names.records(schema)} (id, rule, data, size) overriding system value`

/** The text that the current record adds to the list. */
const listed = (rule: Rule, id: string) =>
  `${literal(`,[${JSON.stringify(Names.queue(rule.name))},"`)} || ${id} || '",' || note::text || ']'`

/**
 * Reads the changed rows into `note`, which stays null if they do not fit into one record. PostgreSQL prepares each
 * expression anew in each transaction, so the most common write has a short path with few expressions, and ends here.
 */
const readOrTakeShortPath = (schema: string, rule: Rule, notify: string) => `
    begin${readChanges(rule)}
      if cardinality(changes) <= 2 and changes[1] = changes[cardinality(changes)] then
        note := changes[1];
        -- The short path: one row, and the transaction's first note.
        if list = '' and not (${isReplicated}) then
          lock table ${Names.records(schema)} in row exclusive mode nowait;
          ${into(schema)} values (${firstId}, ${queueOf(rule)}, note, 1);
          list := set_config(${settingOf(schema)}, ${listed(rule, `${firstId}::text`)}, true);${notify}
          return null;
        end if;
      elsif cardinality(changes) = 0 then
        return null;
      elsif cardinality(changes) <= ${maxRowsPerRecord} then
        select jsonb_agg(distinct change), count(distinct change) into note, added from unnest(changes) as change;
      end if;
    exception when others then
      -- A note that the short path could not write is tried again below.
      if note is null then${reportLoss(schema, rule, "sqlerrm", 8)}
        return null;
      end if;
    end;`

/** Without a `note`, fetches one from the cursor `packs`, which it opens first. It ends the loop after the last. */
const fetchNextPack = (schema: string, rule: Rule) => `
          if note is null and packs is null then${rule.kinds ? openSummary(rule) : openPacks(rule)}
            if tg_op = 'TRUNCATE' and row_security_active(tg_relid) then${reportLoss(schema, rule, "'row-level security may hide truncated rows'", 14)}
            end if;
          end if;
          if note is null then
            fetch packs into note, added;
            exit when not found;
          end if;`

/** Locks the table for a first record. If replication has reset the list, it may find that this is a later one. */
const lockRecords = (schema: string) => {
  const records = Names.records(schema)
  const recoverList = `select case when exists (select from ${records} where id = $1 and xid = txid_current()) then '${tooMany}1' else '' end`
  return `
          if not ${hasWrittenRecord} then
            perform set_config('lock_timeout', '${tableTimeout}', true);
            if list = '' then
              lock table ${records} in row exclusive mode;
              perform set_config('lock_timeout', '${stallTimeout}', true);
              -- A subscriber may undo the list after each row, so there the table tells of an earlier note.
              if ${isReplicated} and current_setting('transaction_isolation') <> 'serializable' then
                execute ${literal(recoverList)} into list using ${firstId};
              end if;
            else
              -- A transaction that has waited for the table in vain must not wait again for each row.
              lock table ${records} in row exclusive mode nowait;
            end if;
          end if;`
}

/** Reports the loss and lets the user's write go on. The failed record is still listed, after a space. */
const giveUp = (schema: string, rule: Rule) => `
          -- PostgreSQL has already doomed this transaction, so it has no change that could be lost.
          get stacked diagnostics detail = pg_exception_detail;
          if sqlstate = '40001' and detail like '%during conflict % checking%' then raise; end if;${reportLoss(schema, rule, "sqlerrm", 10)}
          if note is not null and octet_length(list) < ${maxListBytes} then
            perform set_config(${settingOf(schema)}, ' ' || ${listed(rule, `(${nextId})::text`)} || list, true);
          end if;
          begin close packs; exception when others then end;
          return null;`

/**
 * Creates a rule's trigger function, in the migration's block, whose variable `root` is the rule's table. It runs with
 * its owner's rights, so that other programs need no rights on the table of records. With `notifies`, each record also
 * sends a `NOTIFY`. In its SQL, `list` is the transaction's list ({@link tooMany}), `note` the data of the next record,
 * and `packs` a cursor that is opened only for `TRUNCATE`, or if the rows do not fit into one record.
 *
 * Each turn of the loop runs one of two inserts. A write inside an exception block is a subtransaction, and more than
 * 64 of those slow the whole server down. So only a transaction's first record is written there, by the first insert.
 * That proves that the table of records works, and the lock keeps it from being altered. Later records are only read
 * inside a block, which costs no subtransaction, and the second insert writes them outside it. `hasWrittenRecord` is
 * tested anew after `lockRecords`, which may change `list`.
 */
export const create = (schema: string, rule: Rule, notifies: boolean): string => {
  const triggerFunction = Names.triggerFunction(schema, rule.name)
  const insert = `${into(schema)} values (note_id, ${queueOf(rule)}, note, coalesce(added, 1));`
  const notify = notifies ? ` perform pg_notify(${literal(Names.channel)}, 'changed');` : ""
  const code = `  declare
    list text := coalesce(current_setting(${settingOf(schema)}, true), '');
    changes jsonb[];
    note jsonb;
    note_id bigint;
    added int;
    ${releaseMarker};
    detail text;
    ignored text;
  begin${IgnoredColumns.skipUnchanged(rule)}${readOrTakeShortPath(schema, rule, notify)}
    -- Each turn writes one note. Only a large statement and TRUNCATE have several.
    loop
      if note is null or not ${hasWrittenRecord} then
        begin${fetchNextPack(schema, rule)}${lockRecords(schema)}
          if not ${hasWrittenRecord} then
            note_id := ${nextId};
            ${insert}
          end if;
        exception when others then${giveUp(schema, rule)}
        end;
      end if;
      if ${hasWrittenRecord} then
        -- Nothing would catch a timeout here. An assignment costs less than PERFORM.
        ignored := set_config('lock_timeout', '0', true);
        note_id := ${nextId};
        ${insert}
      end if;
      list := set_config(${settingOf(schema)}, case when packs is not null or ${hasOverflowed} or octet_length(list) > ${maxListBytes}
        then '${tooMany}' || (${firstId} - note_id + 1) else ${listed(rule, "note_id::text")} || list end, true);${notify}
      if packs is null then return null; end if;
      note := null;
    end loop;
    close packs;
    return null;
  end`
  return `
  create or replace function ${triggerFunction} returns trigger language plpgsql security definer
  set search_path = pg_catalog, pg_temp set lock_timeout = '${stallTimeout}'${IgnoredColumns.settings(rule)} as ${dollarQuoted(code)};
  revoke all on function ${triggerFunction} from public;
  if exists (
    select from pg_attribute where attname = any (${array(rule.columns, "name")})
    and (attrelid = root or attrelid in (select tgrelid from pg_trigger where tgfoid = to_regprocedure(${literal(triggerFunction)})))
    and atttypid <> all (${array(plainTypes, "regtype")})
  ) then
    alter function ${triggerFunction} ${formats};
  end if;`
}
