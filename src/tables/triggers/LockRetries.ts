/**
 * The SQL that runs the steps of a migration on a busy database. All later statements on a table queue behind a
 * statement that waits for a lock. So an attempt waits only briefly, then gives up all its locks and lets the queued
 * statements pass. It is one PL/pgSQL block, whose parts below share these variables:
 *
 * | variable               | what it holds                                                                          |
 * | ---------------------- | -------------------------------------------------------------------------------------- |
 * | `locks`, `works`       | the two texts of each {@link Step}                                                     |
 * | `done`, `last`         | an attempt runs the steps after `done`, up to `last`                                   |
 * | `tables`, `exclusive`  | the tables that it must lock, and those of them whose readers must wait too            |
 * | `contested`            | the tables that earlier attempts did not get, the latest first                         |
 * | `patience`, `blockers` | the milliseconds that it may wait, and the transactions that outlasted such a wait     |
 * | `wanted`               | a scratch record, for the row of any query                                             |
 */
import { dollarQuoted } from "../declare/Quote.ts"

/**
 * One step of a migration. Both members are expressions for texts of SQL, and may use the SQL variable `home`, which is
 * the schema of the table in which the triggers record changes.
 */
export interface Step {
  /**
   * A query for the tables that `work` will alter. `member` is the table, and `is_exclusive` says whether readers must
   * wait too. `$1` is the time of the step's first attempt.
   */
  readonly locks: string
  readonly work: string
}

export interface Plan {
  /** What is migrated, for messages. */
  readonly product: "outbox" | "PgCache"
  /** An expression for the schema of the table of change records. */
  readonly schema: string
  /** A condition under which all steps must commit together. */
  readonly isAtomic: string
  /** The PL/pgSQL that puts the texts of each {@link Step} into the arrays `locks` and `works`. It may use `wanted`. */
  readonly steps: string
}

export const stepsOf = (steps: ReadonlyArray<Step>): string =>
  steps.map(({ locks, work }, at) => `\n  locks[${at + 1}] := ${locks};\n  works[${at + 1}] := ${work};\n`).join("")

/**
 * How long an attempt waits for its locks at first and at most, in milliseconds. A wait of twice the usual
 * `deadlock_timeout` could make another session the victim of a deadlock that the migration has not seen.
 */
const [shortestWait, longestWait] = [100, 1600]

/** An expression for the key of the advisory lock by which migrations run one at a time. */
export const advisoryKey = "hashtext('ghostdb_outbox')"

const takeAdvisoryLock = `perform pg_advisory_xact_lock(${advisoryKey});`

const tableLocks =
  "pg_locks where granted and database = (select oid from pg_database where datname = current_database())"

/**
 * The SQL that sets `may_commit`, which is false if the migration runs inside the caller's transaction. PostgreSQL has
 * no direct way to ask. So this provokes two refused commits: one in an exception block, and one in a nested `do`,
 * which may never commit. The two messages differ only if the migration may commit. Comparing them works in any
 * language.
 */
const findMayCommit = `
  begin commit; exception when invalid_transaction_termination then refusal := sqlerrm; end;
  begin
    execute 'do ''begin commit; end''';
  exception when invalid_transaction_termination then
    may_commit := sqlerrm <> refusal;
  end;`

/**
 * The SQL that lists the tables to lock, in order. The table that the last attempt did not get comes first. The table
 * of records comes last, since a writer also locks its own table first, and that one only in its trigger.
 */
const findTables = `
      tables := '{}';
      exclusive := '{}';
      for at in done + 1..last loop
        for wanted in execute locks[at] using since loop
          tables := tables || wanted.member;
          if wanted.is_exclusive then exclusive := exclusive || wanted.member; end if;
        end loop;
      end loop;
      if tables <> '{}' then
        tables := array(
          select member from unnest(tables) with ordinality as listed (member, at) join pg_class on oid = member
          where relkind in ('r', 'p') and has_table_privilege(member, 'update, delete, truncate')
          group by member, relname order by relname = 'ghostdb_outbox', array_position(contested, member), min(at));
      end if;`

/**
 * The SQL that gets autovacuums out of the way, by asking for a lock. This lock conflicts with vacuums and index
 * builds, but with no reader or writer. PostgreSQL cancels an autovacuum for a statement that has waited for
 * `deadlock_timeout`. Autovacuum workers are recognized by having no user, which every role can see.
 */
const stopVacuums = `
        perform pg_stat_clear_snapshot();
        vacuumed := array(select relation from ${tableLocks}
          and pid in (select pid from pg_stat_activity where usesysid is null));
        perform set_config('lock_timeout', (deadlock_timeout + 1000)::text, true);
        foreach target in array array(select member from unnest(tables) as member order by member = any (vacuumed)) loop
          execute format('lock table only %s in share update exclusive mode %s', target,
            case when target <> all (vacuumed) then 'nowait' end);
        end loop;`

/**
 * The milliseconds that an attempt may wait for its tables in all. Once it holds one, it stops waiting for the next
 * before PostgreSQL would abort a writer for a deadlock with it. For the first table that bound is null, which `least`
 * ignores.
 */
const allowedWait = `least(case when is_patient then patience else ${shortestWait} end,
            case when target <> tables[1] then deadlock_timeout * 0.8 end)`

/**
 * The SQL that follows a failed wait for the table `target`. The patience doubles, unless a holder of the table was
 * itself waiting for this attempt (`is_cycle`).
 */
const onLockTimeout = `contested := target || array_remove(contested, target);
            select array_agg(virtualtransaction) as holders, bool_or(pg_backend_pid() = any (pg_blocking_pids(pid))) as is_cycle
            into wanted from ${tableLocks}
              and relation = target and pid is distinct from pg_backend_pid() and (mode <> 'AccessShareLock' or target = any (exclusive));
            if is_patient and wanted.is_cycle is not true then
              blockers := wanted.holders;
              patience := least(patience * 2, ${longestWait});
            end if;`

/**
 * The SQL that locks a step's tables. A longer wait does not help against a long transaction, so the attempt uses its
 * `patience` only if the `blockers` have ended (`is_patient`).
 */
const lockTables = `
        is_patient := not exists (select from pg_locks where virtualtransaction = any (blockers));
        began := clock_timestamp();
        foreach target in array tables loop
          wait := ${allowedWait} - extract(epoch from clock_timestamp() - began) * 1000;
          perform set_config('lock_timeout', greatest(wait, 1)::text, true);
          begin
            execute format('lock table only %s in %s mode %s', target,
              case when target = any (exclusive) then 'access exclusive' else 'share row exclusive' end,
              case when wait < 1 then 'nowait' end);
          exception when lock_not_available then
            ${onLockTimeout}
            raise;
          end;
        end loop;`

/**
 * The statement that runs all steps. Outside a transaction, each step commits by itself, so that no attempt needs the
 * tables of several steps at once. The statement fails when a step has not got its locks for a minute.
 */
export const statement = ({ isAtomic, product, schema, steps }: Plan): string =>
  `do ${dollarQuoted(`declare
  usual text := current_setting('lock_timeout');
  usual_jit text := current_setting('jit');
  usual_messages text := current_setting('client_min_messages');
  deadlock_timeout int := extract(epoch from current_setting('deadlock_timeout')::interval) * 1000;
  home text;
  locks text[];
  works text[];
  refusal text;
  may_commit boolean;
  is_stepwise boolean;
  done int := 0;
  last int;
  since timestamptz;
  wanted record;
  target regclass;
  tables regclass[];
  exclusive regclass[];
  vacuumed oid[];
  contested regclass[] := '{}';
  blockers text[];
  patience int := ${shortestWait};
  is_patient boolean;
  began timestamptz;
  wait int;
begin
  ${takeAdvisoryLock}
  home := ${schema};

  -- Each step has a query for the tables that it must lock, and its work.${steps}
  -- The rest runs the steps, each in a transaction of its own if that is possible.${findMayCommit}
  is_stepwise := may_commit and not ${isAtomic};
  since := clock_timestamp();
  while done < cardinality(works) loop
    last := case when is_stepwise then done + 1 else cardinality(works) end;
    ${takeAdvisoryLock}
    begin
      -- In a large catalog, PostgreSQL would compile the steps' queries, for seconds and while tables are locked.
      perform set_config('jit', 'off', true);
      perform set_config('lock_timeout', '${shortestWait}', true);${findTables}
      if tables <> '{}' then${stopVacuums}${lockTables}
      end if;
      perform set_config('lock_timeout', '${shortestWait}', true);
      -- Each "if exists" would send a notice with this whole statement, and some drivers print those.
      perform set_config('client_min_messages', 'warning', true);
      for at in done + 1..last loop execute works[at]; end loop;
      perform set_config('client_min_messages', usual_messages, true);
      perform set_config('lock_timeout', usual, true);
      perform set_config('jit', usual_jit, true);
      done := last;
      since := clock_timestamp();
      patience := ${shortestWait};
    exception when lock_not_available or deadlock_detected then
      if clock_timestamp() > since + interval '1 minute' then
        raise lock_not_available using
          message = format('GhostDB ${product}: other sessions have kept %s locked for a minute: try again later', coalesce(target::text, 'a table')),
          hint = case when may_commit then 'The steps before this one are committed.'
            else 'Nothing is changed. Outside a transaction, the statement locks only one of your tables at a time.' end;
      end if;
    end;
    if may_commit and done < cardinality(works) then commit; end if;
    if done < last then perform pg_sleep(0.4); end if;
  end loop;
end`)}`
