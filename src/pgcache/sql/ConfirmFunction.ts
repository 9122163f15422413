/**
 * The SQL function `confirm(seen, tables, rules)`, by which a process of `PgCache` asks the log what has been committed
 * since its last snapshot, `seen`. In the SQL, a change record is a `note`, and a `rule` is the name of the
 * `PgCache.table` whose trigger has written it. The answer is JSON, and a stored format:
 *
 * - `epoch`: the server's identity, and the time of the last write that left no record.
 * - `snapshot`: the present one, which is the next call's `seen`.
 * - `notes`: `[rule, xid, data]` for each new record, or null if some may be missing.
 * - `due`: whether the caller should prune the log.
 *
 * Usually `tables` and `rules` are null. A caller who passes the oids and the rules of its tables also gets `stamps`,
 * the hashes of their definitions, and `unused`, the next transaction id, below which a writer may still be running.
 *
 * The fragments share the function's variables: `now` is the present snapshot, `high` its `xmax`, and `here` the
 * server's identity. `gone`, `next` and the tombstones are those of `PruneFunction.ts`.
 */
import { identifier, literal } from "../../tables/declare/Quote.ts"
import * as Format from "./Format.ts"
import { functionPrefix, type Names } from "./LogNames.ts"
import { definer, identity, limits, mayRecordLoss, type Routine, writeSignature } from "./LogSql.ts"
import { tombstonesSince } from "./PruneFunction.ts"

/** The code of the error by which the function refuses a standby. */
export const standbyCode = "25006"

/** The condition that a record's transaction has begun since the snapshot `seen`, and has ended. */
const isNew = "xid >= txid_snapshot_xmax(seen) and xid < high"

/** The condition that it was open in that snapshot, and has ended. */
const wasOpen = "xid = any (array(select x from txid_snapshot_xip(seen) as x where txid_visible_in_snapshot(x, now)))"

/**
 * Sets `notes` if the records are few and small, none of them is pruned, and no pruning is due. That is the usual case,
 * in which each node of a plan costs more than its rows. A record that is too large leaves a null in `few`.
 */
const fewNotes = (names: Names) => {
  const most = Math.min(32, Math.floor(limits.notes / 2))
  const longest = Math.floor(limits.bytes / most)
  const where = (condition: string) =>
    `array(select case when pg_column_size(data) <= ${longest} then json_build_array(rule, xid, data) end
          from ${names.log} where ${condition} limit ${most + 1})`
  return `select server, ${where(isNew)}::text[]
        into here, few from ${names.pruned} where server = ${identity(names)}
          and txid_snapshot_xmax(gone) <= txid_snapshot_xmin(seen) and txid_snapshot_xmax(seen) <= high
          and high - txid_snapshot_xmax(next) < ${limits.period};
        if found and txid_snapshot_xmin(seen) < txid_snapshot_xmax(seen) then
          few := few || ${where(wasOpen)}::text[];
        end if;
        notes := case when cardinality(few) <= ${most} and array_position(few, null) is null then '[' || array_to_string(few, ',') || ']' end;`
}

/** The records of the transactions that have ended since the snapshot `seen`. */
const unseen = ({ log }: Names) =>
  `(select rule, xid, data from ${log} where ${isNew} union all select rule, xid, data from ${log} where ${wasOpen})`

/** The condition that the snapshot `seen` sees all that another does. */
const seesAllOf = (snapshot: string) => `(txid_snapshot_xmax(seen) between txid_snapshot_xmax(${snapshot}) and high
          and not exists (select from txid_snapshot_xip(seen) as x where txid_visible_in_snapshot(x, ${snapshot})))`

/**
 * Sets `notes` in any case, unless some may be missing. A `coarse` rule gets one record for its whole table. That names
 * the first transaction which had not ended, since a snapshot that sees this one sees all earlier changes.
 *
 * 1. It counts the new records. The rules with the fewest are served first, and those beyond the limits are coarse, so
 *    a busy table costs the others nothing.
 * 2. If `seen` is behind `gone`, each rule with a tombstone from the `xmin` of `seen` on is coarse too. That covers all
 *    deleted records only if `seen` is not behind `since`, from which on there are tombstones.
 * 3. It reads the records of the other rules.
 */
const allNotes = (
  names: Names
) => `select coalesce(sum(count), 0) <= ${limits.counted}, coalesce(array_agg(rule) filter (where not fits), '{}')
        into is_complete, coarse
        from (select rule, count, sum(count) over smaller <= ${limits.notes} and sum(bytes) over smaller <= ${limits.bytes} as fits
          from (select rule, count(*), sum(size) as bytes from (select rule collate "C", pg_column_size(data) as size
            from ${unseen(names)} as unseen limit ${limits.counted + 1}) as counted group by rule) as sums
          window smaller as (order by greatest(count * ${limits.bytes}, bytes * ${limits.notes}), rule)) as rules;
        -- The identity is read after the log is locked.
        here := ${identity(names)};
        select is_complete and ${seesAllOf("since")},
          case when ${seesAllOf("gone")} then coarse
            else coarse || array(select rule from ${names.log} where xid <= -txid_snapshot_xmin(seen)) end,
          greatest(high - txid_snapshot_xmax(next), abs(high - pg_sequence_last_value(${literal(names.lastPrune)}))) >= ${limits.period}
        into is_complete, coarse, is_due
        from ${names.pruned}, lateral (select ${tombstonesSince(names, "gone")} as since offset 0) as tombstones where server = here;
        is_due := is_due is not false;
        if is_complete then
          select coalesce(json_agg(json_build_array(rule, xid, data)), '[]') into notes from (
            select * from ${unseen(names)} as unseen where rule <> all (coarse)
            union all select unnest(coarse), high, null) as found;
        end if;`

/**
 * Sets `stamps`: for each table, a hash of the catalog's rows on which its records and its values depend. `noter` is
 * its trigger function. A row's `xmin` also shows an undone change. `offset 0` keeps the planner to the indexes.
 */
const stamps = (names: Names) => `select json_agg((
        with recursive tree (member) as (
          select root union select inhrelid from tree, lateral (select inhrelid from pg_inherits where inhparent = member offset 0) as children
        ) select md5(string_agg(concat_ws(' ', member, noter.oid, noter.stamp,
          (select xmin from pg_class where oid = member),
          (select sum(hashtext(xmin::text)) from pg_trigger where tgrelid = member and tgfoid = noter.oid),
          (select sum(hashtext(xmin::text)) from pg_attribute where attrelid = member and attnum > 0),
          (select sum(hashtext(xmin::text)) from pg_inherits where inhrelid = member),
          (select sum(hashtext(xmin::text)) from pg_policy where polrelid = member),
          exists (select from pg_subscription_rel where srrelid = member offset 0)), ',' order by member)) from tree
      ) order by at) into stamps
      from unnest(tables, rules) with ordinality as declared (root, rule, at) left join lateral (
        select oid, concat_ws(' ', xmin, (select xmin from pg_namespace where oid = pronamespace),
          (select xmin from pg_proc where oid = to_regprocedure(${literal(writeSignature(names))})),
          ${mayRecordLoss(names, "proowner")}) as stamp
        from pg_proc where proname = (${literal(functionPrefix)} || rule)::name
          and pronamespace = to_regnamespace(${literal(identifier(names.schema))}) offset 0) as noter on true`

/**
 * `stable` gives all its statements the caller's snapshot. The planner's settings force index scans, since the log
 * changes too fast for its statistics. PostgreSQL sets each expression up anew in each transaction, so the usual call,
 * without `tables`, tries the short way first, and passes few of them.
 */
export const confirm = (names: Names): Routine => {
  const loss = `pg_sequence_last_value(${literal(names.lastLoss)})`
  const answer = (lastLoss: string, more: string) =>
    `json_build_object('epoch', concat_ws(' ', here, ${lastLoss}), 'snapshot', now::text, 'notes', notes, 'due', is_due is true, ${more})`
  return {
    signature: `${names.confirm}(txid_snapshot, oid[], text[])`,
    header: `returns json language plpgsql stable ${definer}
    set enable_seqscan = off set enable_bitmapscan = off set plan_cache_mode = force_generic_plan`,
    source: `${Format.comment}
  declare
    seen alias for $1;
    tables alias for $2;
    rules alias for $3;
    now txid_snapshot := txid_current_snapshot();
    high bigint;
    few text[];
    is_complete boolean;
    coarse text[];
    notes json;
    is_due boolean;
    here text;
    loss bigint;
    stamps json;
  begin
    if pg_is_in_recovery() or txid_current_if_assigned() is not null or current_setting('transaction_isolation') = 'serializable' then
      if pg_is_in_recovery() then
        raise sqlstate '${standbyCode}' using message = 'GhostDB PgCache: a standby cannot confirm';
      end if;
      raise active_sql_transaction using message = 'GhostDB PgCache: a transaction that writes or is serializable cannot confirm';
    end if;
    if seen::text = now::text then
      notes := '[]';
      here := ${identity(names)};
    else
      high := txid_snapshot_xmax(now);
      if tables is null then
        ${fewNotes(names)}
      end if;
      if notes is null then
        ${allNotes(names)}
      end if;
    end if;
    if tables is null then
      return ${answer(loss, "'stamps', null")};
    end if;
    ${stamps(names)};
    loss := ${loss};
    high := txid_snapshot_xmax(now);
    -- "unused" is the next transaction id. It is read after the loss, so the transaction of that loss is below it.
    return ${answer("loss", "'stamps', stamps,\n      'unused', high + age((high % 4294967296)::text::xid)")};
  end`
  }
}
