/**
 * The SQL that puts a rule's triggers on its table, and replaces those that write to another outbox. A rule names a
 * table whose changed rows the triggers record in the outbox, for cache invalidation. The table's members are itself,
 * its partitions and its children.
 *
 * The fragments share SQL variables: `root` is the rule's table, and `step` a loop's record. `packs` or `can_pack` says
 * whether the table can have statement triggers, which pack many rows into one change record.
 */
import { quoted } from "../../core/model/shown.ts"
import { array, literal } from "../../tables/declare/Quote.ts"
import { describe, type Rule } from "../../tables/declare/Rule.ts"
import * as PartitionMoves from "../../tables/triggers/PartitionMoves.ts"
import * as Triggers from "../../tables/triggers/Triggers.ts"
import { canUseStatementTriggers, membersOf } from "../../tables/triggers/Triggers.ts"
import * as Names from "../declare/Names.ts"
import * as Compat from "./Compat.ts"

const subjectOf = (schema: string, rule: Rule): Triggers.Subject => {
  // The `WHEN` conditions of the extra triggers that record a row which `MERGE` moves to another partition.
  const conditions = PartitionMoves.conditionsOf(PartitionMoves.idOf(rule.name), PartitionMoves.wordOf(rule))
  return {
    name: (event) => literal(Names.trigger(event, rule.name)),
    triggerFunction: literal(Names.triggerFunction(schema, rule.name)),
    clause: (clauseOf) => literal(clauseOf(conditions))
  }
}

/**
 * Before PostgreSQL 15, the migration may be unable to change the state of a row trigger on a partitioned table or a
 * partition. This is the condition that a trigger is such a one, and has the default state `O`, which is then accepted.
 */
const isStuckInDefaultState = `tgenabled is not distinct from 'O' and level = 'for each row'
      and current_setting('server_version_num')::int < 150000
      and (select relkind = 'p' or relispartition from pg_class where oid = member)`

/**
 * A query for the rule's triggers that are missing, superfluous or in the wrong state. `wantedOf` gives each trigger's
 * table (`member`), its `level`, its actual state `tgenabled`, and the wanted `state`, which is null if it must not
 * exist.
 */
export const changes = (schema: string, rule: Rule): string =>
  `select from (select ${canUseStatementTriggers("root")} as can_pack) as way, lateral (${Triggers.wantedOf(subjectOf(schema, rule), "can_pack")}) as triggers
    where tgenabled is distinct from state and not (${isStuckInDefaultState})`

/** The `from` and `where` of a query for the rule's triggers that call another function than its current one. */
const others = (schema: string, rule: Rule) => `(${membersOf("root")}) as members join pg_trigger on tgrelid = member
    join pg_proc on pg_proc.oid = tgfoid join pg_namespace on pg_namespace.oid = pronamespace
    where proname = any (${array(Names.functions(rule.name), "name")})
      and tgfoid is distinct from to_regprocedure(${literal(Names.triggerFunction(schema, rule.name))})`

/**
 * A query for the tables that the migration must lock to change their triggers. Each `member` comes with
 * `is_exclusive`, which says that readers must wait too, as when a trigger is dropped. The `union` adds the tables
 * whose triggers {@link replaceOthers} drops.
 */
export const locks = (schema: string, rule: Rule): string =>
  Triggers.locks(
    literal(Names.table(rule)),
    subjectOf(schema, rule),
    `\n    union all select member, true from ${others(schema, rule)}`
  )

export const create = (schema: string, rule: Rule): string => {
  const subject = subjectOf(schema, rule)
  return `${Triggers.create(subject)}
  -- Who adds a partition copies the row trigger, and needs the right to its function.
  for step in select distinct relowner::regrole as owner from (${membersOf("root")}) as members join pg_class on oid = member loop
    execute format('grant execute on function %s to %s', ${subject.triggerFunction}, step.owner);
  end loop;`
}

/**
 * Drops the rule's triggers that write to an outbox in another schema, and moves the change records from that
 * outbox (`notes`) to this one. Their trigger function (`noter`) is dropped too, unless other tables use it, or
 * it is gone already: a `regprocedure` then prints as its bare oid.
 *
 * COMPAT(0.2.0, data): It also drops the triggers of 0.2.0, whose function has another name.
 */
export const replaceOthers = (schema: string, rule: Rule): string => {
  // `lax $[*]` unpacks a record of many rows into one record for each, which then has the default `size` of 1.
  const move = `with moved as (delete from %s where rule = $1 returning data, noted) insert into %s (rule, data, noted)
        select $1, jsonb_path_query(data, 'lax $[*]'), noted from moved`
  return `
  for step in
    select tgfoid::regprocedure as noter, format('%I.ghostdb_outbox', nspname) as notes,
      array_agg(format('drop trigger if exists %I on %s', tgname, member) order by member <> root) as drops
    from ${others(schema, rule)}
    group by tgfoid, nspname
  loop
    execute array_to_string(step.drops, ';');
    if not exists (select from pg_trigger where tgfoid = step.noter and tgrelid not in (${membersOf("root")}))
      and step.noter::text <> step.noter::oid::text then
      execute format('drop function %s', step.noter);
    end if;
    if to_regclass(step.notes) <> ${literal(Names.records(schema))}::regclass then
      execute format(${literal(move)},
        step.notes, ${literal(Names.records(schema))}) using ${literal(Names.queue(rule.name))};
    end if;
  end loop;`
}

/** Fails the migration if the rule's function also serves a table that lacks one of its columns. */
export const check = (schema: string, rule: Rule): string => {
  const subject = describe(rule)
  const columns = array(rule.columns, "name")
  const removal = `run the SQL of Outbox.removal(${quoted(rule.name)}) first`
  // A rule with `kinds` comes from `Outbox.table`. Its name is generated, so the user cannot choose another.
  const [conflict, remedy] =
    rule.kinds === undefined
      ? ["is also installed on", `give the rule another name, or ${removal}`]
      : ["shares its trigger function with", removal]
  const before = literal(`${subject} ${conflict} the table `)
  const after = literal(`, which lacks one of its columns: ${remedy}`)
  return `
  -- All triggers of a rule's name share one function.
  for step in select distinct tgrelid::regclass as other from pg_trigger
  where tgfoid in (to_regprocedure(${literal(Names.triggerFunction(schema, rule.name))}), to_regprocedure(${literal(Compat.triggerFunction(schema, rule.name))})) loop
    if not ${columns} <@ array(select attname from pg_attribute where attrelid = step.other) then
      raise exception using message = ${before} || step.other || ${after};
    end if;
  end loop;`
}
