/**
 * The SQL that puts a rule's triggers on its table.
 *
 * Statement triggers are cheap for large statements, but fire only for the table that a statement names, and not for
 * logical replication. So each table also has a row trigger. Where statement triggers see every other write, it fires
 * only in the role `replica`. A partitioned table keeps it on, because partitions that are made later inherit it.
 */
import * as Names from "./Names.js"
import { array, identifier, literal } from "./Quote.js"
import type { Rule } from "./Rule.js"

/** A query for a table and its partitions. */
export const membersOf = (table: string): string =>
  `select ${table} as member union select relid from pg_partition_tree(${table})`

/**
 * Whether statement triggers can do the work. They miss what is written through a parent, and would make writes to a
 * foreign child fail. Before PostgreSQL 15, only a superuser can switch a partition's row trigger.
 */
export const canPack = (table: string): string => `(
      not exists (select from pg_inherits where inhrelid = ${table})
      and case (select relkind from pg_class where oid = ${table})
        when 'r' then not exists (select from pg_inherits where inhparent = ${table})
        when 'p' then current_setting('server_version_num')::int >= 150000
          and not exists (select from pg_partition_tree(${table}) join pg_class on oid = relid where relkind = 'f')
        else false end)`

const transitions = {
  insert: "new table as new_rows",
  update: "old table as old_rows new table as new_rows",
  delete: "old table as old_rows"
}

export const statementTriggers = (rule: Rule): ReadonlyArray<string> =>
  (["insert", "update", "delete"] as const).map((event) => Names.trigger(event, rule.name))

/**
 * Changes only what is not as it should be, so that a second run locks no table. It uses the variables `root`, which is
 * the rule's table, `packs` and `step`.
 */
export const create = (schema: string, rule: Rule): string => {
  const name = (event: Parameters<typeof Names.trigger>[0]) => literal(Names.trigger(event, rule.name))
  const noter = Names.noter(schema, rule.name)
  const ofStatement = (event: keyof typeof transitions) =>
    `(${name(event)}, 'after ${event}', 'referencing ${transitions[event]} for each statement', case when packs then 'O' end)`
  const wanted = `
    select member, wanted.*, tgenabled::text, tgname is not null as is_there
    from (${membersOf("root")}) as members join pg_class on oid = member and relkind <> 'f', lateral (values
      (${name("row")}, 'after insert or update or delete', 'for each row', case when packs and relkind = 'r' then 'R' else 'A' end),
      (${name("truncate")}, 'before truncate', 'for each statement', 'A'),
      ${ofStatement("insert")},
      ${ofStatement("update")},
      ${ofStatement("delete")}
    ) as wanted (name, event, level, state)
    left join lateral (select tgname, tgenabled from pg_trigger where tgrelid = member and tgname = name) as has on true`
  return `
  packs := ${canPack("root")};
  for step in ${wanted}
    where (state is null) = (tgname is not null) and (member = root or level <> 'for each row')
  loop
    if step.state is null then
      execute format('drop trigger if exists %I on %s', step.name, step.member);
    else
      begin
        execute format('create trigger %I %s on %s %s execute function %s', step.name, step.event, step.member, step.level, ${literal(noter)});
      exception when duplicate_object then
        -- Another migration has made it after this transaction's snapshot.
      end;
    end if;
  end loop;
  for step in ${wanted}
    where tgenabled::text <> state order by member <> root
  loop
    begin
      execute format('alter table only %s enable %s trigger %I', step.member,
        case step.state when 'A' then 'always' when 'R' then 'replica' else '' end, step.name);
    exception when insufficient_privilege then
      if step.tgenabled <> 'O' or step.state <> 'A' then raise; end if;
    end;
  end loop;
  -- Who adds a partition copies the row trigger, and needs the right to its function.
  for step in select distinct relowner::regrole as owner from (${membersOf("root")}) as members join pg_class on oid = member loop
    execute format('grant execute on function %s to %s', ${literal(noter)}, step.owner);
  end loop;`
}

/**
 * Drops the rule's triggers of 0.2.0, and those that write to an outbox in another schema, whose notes it takes over.
 * A function stays while other tables use it.
 */
export const replaceOthers = (schema: string, rule: Rule): string => {
  const move = `with moved as (delete from %s where rule = $1 returning data, noted) insert into %s (rule, data, noted)
        select $1, jsonb_path_query(data, 'lax $[*]'), noted from moved`
  return `
  for step in
    select tgfoid::regprocedure as noter, format('%I.ghostdb_outbox', nspname) as notes,
      array_agg(format('drop trigger if exists %I on %s', tgname, member) order by member <> root) as drops
    from (${membersOf("root")}) as members join pg_trigger on tgrelid = member
    join pg_proc on pg_proc.oid = tgfoid join pg_namespace on pg_namespace.oid = pronamespace
    where proname = any (${array(Names.functions(rule.name), "name")})
      and tgfoid <> ${literal(Names.noter(schema, rule.name))}::regprocedure
    group by tgfoid, nspname
  loop
    execute array_to_string(step.drops, ';');
    if not exists (select from pg_trigger where tgfoid = step.noter and tgrelid not in (${membersOf("root")}))
      and step.noter::text <> step.noter::oid::text then
      execute format('drop function %s', step.noter);
    end if;
    if to_regclass(step.notes) <> ${literal(Names.notes(schema))}::regclass then
      execute format(${literal(move)},
        step.notes, ${literal(Names.notes(schema))}) using ${literal(rule.name)};
    end if;
  end loop;`
}

/** Fails the migration for a rule whose notes could not be written, or would be wrong. */
export const check = (schema: string, rule: Rule): string => {
  const name = identifier(rule.name)
  const columns = array(rule.columns, "name")
  const before = literal(`the rule ${name} is also installed on the table `)
  const after = literal(", which lacks one of its columns: give the rule another name, or run Outbox.removal first")
  return `
  for step in select attname from (${membersOf("root")}) as members join pg_attribute on attrelid = member
  where attname = any (${columns}) and attgenerated = 'v' loop
    raise exception using message = ${literal(`the rule ${name} names the virtual column `)} || quote_ident(step.attname)
      || ', which is null in a trigger: make it stored, or name the columns that it is made of';
  end loop;
  -- All triggers of a rule's name share one function.
  for step in select distinct tgrelid::regclass as other from pg_trigger
  where tgfoid in (to_regprocedure(${literal(Names.noter(schema, rule.name))}), to_regprocedure(${literal(Names.formerNoter(schema, rule.name))})) loop
    if not ${columns} <@ array(select attname from pg_attribute where attrelid = step.other) then
      raise exception using message = ${before} || step.other || ${after};
    end if;
  end loop;`
}
