/**
 * The SQL function that deletes old change records from `PgCache`'s log. It goes by snapshots, so no clock is involved,
 * and a long transaction does not hold it up. The table `pruned` has two: the records that `gone` sees may have been
 * deleted, and those that `next` sees go at the next pruning.
 *
 * A reader who is behind `gone` must learn whose records it has missed. So each table (`rule`) whose records were
 * deleted keeps a **tombstone**: a row of the log with their highest transaction id, negated. For example:
 *
 * | pruning at | deletes records  | the last of them  | tombstones afterwards            | `gone` | `next` |
 * | ---------- | ---------------- | ----------------- | -------------------------------- | ------ | ------ |
 * | 40,000     | before 20,000    | `todos` at 19,500 | `todos` -19,500                  | 20,000 | 40,000 |
 * | 60,000     | 20,000 to 40,000 | `users` at 31,000 | `todos` -19,500, `users` -31,000 | 40,000 | 60,000 |
 *
 * A reader whose snapshot is from 25,000 then drops its entries of `users`, and keeps those of `todos`.
 */
import { literal } from "../../tables/declare/Quote.ts"
import * as Format from "./Format.ts"
import type { Names } from "./LogNames.ts"
import { definer, identity, limits, type Routine } from "./LogSql.ts"

/**
 * An expression for the snapshot since which each deletion has left a tombstone. The log's row with the id 0 has it,
 * and also the `gone` of its last pruning. If that differs, something else has pruned or emptied the log, and `gone`
 * stands in.
 */
export const tombstonesSince = ({ log }: Names, gone: string) =>
  `coalesce((select data ->> 0 from ${log} where xid = 0 and data ->> 1 = ${gone}::text)::txid_snapshot, ${gone})`

/** Its commit need not last, and so waits for no standby. `here` is the server's identity. */
export const prune = (names: Names): Routine => ({
  signature: `${names.prune}()`,
  header: `returns void language plpgsql ${definer}`,
  source: `${Format.comment}
  declare
    now txid_snapshot := txid_current_snapshot();
    here text := ${identity(names)};
    state record;
    since txid_snapshot;
  begin
    if current_setting('transaction_isolation') <> 'read committed' then
      raise active_sql_transaction using message = 'GhostDB PgCache: pruning needs read committed';
    end if;
    if not pg_try_advisory_xact_lock(hashtext(${literal(names.log)})) then return; end if;
    perform set_config('synchronous_commit', 'off', true);
    select * into state from ${names.pruned} where server = here;
    if not found then
      -- The server has restarted, or the database is a copy.
      delete from ${names.pruned};
      delete from ${names.log};
      insert into ${names.pruned} values (here, txid_current_snapshot(), txid_current_snapshot());
    elsif txid_snapshot_xmax(now) - txid_snapshot_xmax(state.next) >= ${limits.period} then
      with deleted as (delete from ${names.log} where txid_visible_in_snapshot(xid, state.next)
        and (xid >= txid_snapshot_xmax(state.gone) and xid < txid_snapshot_xmax(state.next)
          or xid = any (array(select txid_snapshot_xip(state.gone)))) returning xid, rule)
      insert into ${names.log} (xid, rule, data) select -max(xid), rule, 'null' from deleted group by rule;
      -- If nothing was deleted, no reader has missed anything.
      if found then
        since := ${tombstonesSince(names, "state.gone")};
        delete from ${names.log} where xid <= 0 and (rule, xid) not in (select rule, min(xid) from ${names.log} where xid < 0 group by rule);
        insert into ${names.log} (xid, rule, data) values (0, '', jsonb_build_array(since::text, state.next::text));
        update ${names.pruned} set gone = next;
      end if;
      update ${names.pruned} set next = now;
    end if;
    -- A restore may have set this to any value, and so have stopped the notes.
    perform setval(${literal(names.lastPrune)}, txid_current());
  end`
})
