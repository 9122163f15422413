/**
 * The SQL that puts on a table the triggers which record its changed rows for cache invalidation. A rule is one such
 * table with the columns to record, and has its own triggers.
 *
 * Statement triggers are cheap for large statements, but fire only for the table that a statement names, and not for
 * logical replication. So each table also has a row trigger. Where statement triggers see all other writes, the row
 * trigger fires only in the role `replica`. A partitioned table keeps the row trigger on, because partitions that are
 * made later inherit it. It also has the triggers `merge`, `leave` and `enter` (`PartitionMoves.ts`), which record a
 * row that `MERGE` moves to another partition, since the statement triggers miss such a row.
 */

import type { Conditions } from "./PartitionMoves.ts"
import * as PartitionMoves from "./PartitionMoves.ts"

export type Event = "row" | "insert" | "update" | "delete" | "truncate" | "merge" | "leave" | "enter"

/** One rule's triggers. Each member gives SQL expressions, so that the SQL can serve a list of rules in a loop. */
export interface Subject {
  readonly name: (event: Event) => string
  /** The signature of the triggers' function, as a text. */
  readonly triggerFunction: string
  /** Gives `clauseOf` this rule's conditions for the triggers of moved rows, and quotes the clause that it returns. */
  readonly clause: (clauseOf: (conditions: Conditions) => string) => string
}

/**
 * A query for a table and all that inherit from it, as its partitions do. Other sessions' temporary tables cannot be
 * altered. `pg_partition_tree` would lock each partition, and so could deadlock with a transaction that truncates some.
 * Here and below, `offset 0` keeps the planner to the indexes, whatever the catalog's statistics say.
 */
export const membersOf = (table: string): string =>
  `with recursive tree (member) as (select ${table} union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree`

/** A list for `from` that has each `member` of a table with these columns of `pg_class`. */
export const membersWith = (table: string, columns: string): string =>
  `(${membersOf(table)}) as members, lateral (select ${columns} from pg_class where oid = member offset 0) as class`

/**
 * The SQL condition that statement triggers, which pack many rows into one change record, can record a table's writes.
 * They miss what is written through a parent, and would make writes to a foreign child fail. A partitioned table needs
 * PostgreSQL 15, before which only a superuser can switch a partition's row trigger.
 */
export const canUseStatementTriggers = (table: string): string => `(
      not exists (select from pg_inherits where inhrelid = ${table})
      and case (select relkind from pg_class where oid = ${table})
        when 'r' then not exists (select from pg_inherits where inhparent = ${table})
        when 'p' then current_setting('server_version_num')::int >= 150000
          and not exists (select from ${membersWith(table, "relkind")} where relkind = 'f')
        else false end)`

const transitions = {
  insert: "new table as new_rows",
  update: "old table as old_rows new table as new_rows",
  delete: "old table as old_rows"
}

/**
 * A query for the triggers that a table and its partitions or children should have. It ends in a `where`, to which
 * callers append `and …`. It needs `root`, the rule's table, and `packs`, the result of `canUseStatementTriggers`.
 *
 * A row has a trigger's `name`, its `event`, its `level` (all of `referencing … for each … when …`), the wanted
 * `state`, and the actual `tgenabled`. Both are null for "does not exist", or else a letter: `O` fires for ordinary
 * writes, `R` for those of logical replication, and `A` for all. A foreign table gets only the trigger `row`.
 *
 * The triggers for moved rows are wanted only if every role may call the functions in their conditions (`arePossible`),
 * since they would otherwise make writes fail.
 */
export const wantedOf = ({ clause, name }: Subject, packs = "packs"): string => {
  const ofStatement = (event: keyof typeof transitions) =>
    `(${name(event)}, 'after ${event}', 'referencing ${transitions[event]} for each statement', case when ${packs} then 'O' end)`
  const ofMove = (event: keyof Conditions, time: string, level: string, where: string) =>
    `(${name(event)}, '${time}', ${clause((conditions) => `for each ${level} when (${conditions[event]})`)},
        case when ${packs} and (${where}) and (select ${PartitionMoves.arePossible}) then 'O' end)`
  return `
    select member, due.*, tgenabled::text
    from ${membersWith("root", "relkind, relispartition")}, lateral (values
      (${name("row")}, 'after insert or update or delete', 'for each row', case when ${packs} and relkind = 'r' then 'R' else 'A' end),
      (${name("truncate")}, 'before truncate', 'for each statement', 'A'),
      ${ofStatement("insert")},
      ${ofStatement("update")},
      ${ofStatement("delete")},
      ${ofMove("merge", "before update", "statement", "relkind = 'p'")},
      ${ofMove("leave", "after delete", "row", "relkind = 'p' or relispartition")},
      ${ofMove("enter", "after insert", "row", "relkind = 'p' or relispartition")}
    ) as due (name, event, level, state)
    left join lateral (select tgname, tgenabled from pg_trigger where tgrelid = member and tgname = name offset 0) as has on true
    where (relkind <> 'f' or level = 'for each row')`
}

/**
 * A query for the tables whose triggers must change, which a migration has to lock. `is_exclusive` says that a trigger
 * will be dropped, which needs a lock that stops readers too. `table` is an expression for the table's name, and `more`
 * may add tables by a `union`.
 */
export const locks = (table: string, subject: Subject, more = ""): string => `
  select member, is_exclusive from cast(${table} as regclass) as root,
    lateral (select ${canUseStatementTriggers("root")} as packs) as way, lateral (
    select member, state is null as is_exclusive from (${wantedOf(subject)}) as triggers where tgenabled is distinct from state${more}
  ) as changes order by member <> root`

/**
 * The condition that the trigger `row` is in state `O` and should be `A`, but cannot be switched. Before PostgreSQL 15,
 * only a superuser can do that on a partition, or on a table that has partitions.
 */
const isTolerated = `tgenabled = 'O' and state = 'A' and level = 'for each row'
      and current_setting('server_version_num')::int < 150000 and current_setting('is_superuser') = 'off'
      and case when member = root then relkind = 'p' and exists (select from pg_inherits where inhparent = root)
        else relispartition end`

/** The condition that {@link create} would change nothing. It needs `root` and `packs`. */
export const areCurrent = (subject: Subject): string => `not exists (${wantedOf({ ...subject, clause: () => "null" })}
    and tgenabled::text is distinct from state and (${isTolerated}) is not true)`

const isMissingOrUnwanted = "(state is null) = (tgname is not null)"

/** PostgreSQL copies each trigger that is `for each row` from a table to its partitions. */
const isNoCopy = `(member = root or not relispartition or not level ^@ 'for each row')`

/**
 * PL/pgSQL that creates the rule's triggers. It changes only what is not as it should be, so that a second run locks no
 * table. It uses the variables `root`, `packs` and `step`.
 *
 * The first loop drops the row triggers that partitions have of their own. The second creates the missing triggers and
 * drops the unwanted ones. The third puts each trigger into its wanted state.
 */
export const create = (subject: Subject): string => {
  const ofRows = (["row", "leave", "enter"] as const).map(subject.name)
  const wanted = wantedOf(subject)
  return `
  packs := ${canUseStatementTriggers("root")};
  -- A table that was attached with a row trigger of its own cannot get the copy of its parent's.
  for step in select member, tgname from (${membersOf("root")}) as members
    join pg_class on pg_class.oid = member and relispartition and member <> root
    join pg_trigger on tgrelid = member and tgname = any (array[${ofRows.join(", ")}]::name[])
    where not exists (select from pg_depend where classid = 'pg_trigger'::regclass and objid = pg_trigger.oid and deptype = 'P')
  loop
    execute format('drop trigger if exists %I on %s', step.tgname, step.member);
  end loop;
  for step in ${wanted}
    and ${isMissingOrUnwanted} and ${isNoCopy}
  loop
    if step.state is null then
      execute format('drop trigger if exists %I on %s', step.name, step.member);
    else
      begin
        execute format('create trigger %I %s on %s %s execute function %s', step.name, step.event, step.member, step.level, ${subject.triggerFunction});
      exception when duplicate_object then
        -- Another migration has made it after this transaction's snapshot.
      end;
    end if;
  end loop;
  for step in ${wanted}
    and tgenabled::text <> state order by member <> root
  loop
    begin
      execute format('alter table only %s enable %s trigger %I', step.member,
        case step.state when 'A' then 'always' when 'R' then 'replica' else '' end, step.name);
    exception when insufficient_privilege then
      -- Before PostgreSQL 15, a partition's row trigger stays as it is: it notes all but replicated rows.
      if step.tgenabled <> 'O' or step.state <> 'A' then raise; end if;
    end;
  end loop;`
}
