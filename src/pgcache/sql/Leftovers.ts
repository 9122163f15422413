/**
 * Finds and drops leftover triggers: those that a table has kept after it was renamed, swapped out or detached. They
 * cost each write a change record that nobody reads, and name columns that the table may lose.
 *
 * **A trigger is left over only if no program can resolve its declaration (a table as given to `PgCache`) to its table,
 * or to a parent of that.** So the declarations of other programs and releases keep working, also where a `search_path`
 * chooses among tables of one name.
 *
 * The name of the trigger's function tells which table was declared. It ends in `todos@QUEUE.COLUMNS`: the beginning of
 * the table's name, and two hashes. `QUEUE` hashes the table's name, its schema if one was declared, and the option
 * `cache`, which gives each of several caches of a table its own change records.
 */
import { prefix as tagPrefix } from "../../cache/tags/TableTagPrefix.ts"
import { array, dollarQuoted, identifier, literal } from "../../tables/declare/Quote.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as RuleNames from "../../tables/declare/RuleNames.ts"
import * as TableTags from "../../tables/declare/TableTags.ts"
import * as FoundColumns from "../../tables/triggers/FoundColumns.ts"
import { functionPrefix, type Names } from "./LogNames.ts"

/** The `QUEUE` of a table's declarations without the option `cache`. */
const queueOf = ({ schema, table }: Rule) => {
  const name = RuleNames.ofTable(table, [TableTags.ofTable(schema, table), /* cache */ ""], /* columns */ [])
  // Without its `COLUMNS`, the name ends with the eight digits of `QUEUE`.
  return RuleNames.queue(name).slice(-8)
}

/** {@link queueOf} as an expression of SQL, for a name that needs no escape in a tag. */
const queueIn = (name: string) =>
  `left(encode(sha256(convert_to('["${tagPrefix}' || ${name} || '",""]', 'UTF8')), 'hex'), 8)`

/**
 * The SQL condition that the trigger function `noter`, whose name has the parts `beginning` and `queue`, may have been
 * declared for the table `relname`:
 *
 * 1. It may if `queue` is the hash of the table's name, with or without its schema.
 * 2. It cannot if `beginning` does not fit the table's name. An underscore may stand for any other character.
 * 3. Otherwise it may only if the hash cannot be computed here: the name needs escapes, or the declaration may have the
 *    option `cache`. That option is ruled out if `queue` is among this program's `queues`, or if the table was given by
 *    its name alone, in which case the function's source lists the columns.
 */
const mayBeDeclared = `case
          when queue in (${queueIn("relname")},
            ${queueIn("nspname || ':' || relname")}) then true
          when relname !~ ('^' || regexp_replace(beginning, '_+', '[^A-Za-z0-9]+', 'g')
            || case when length(beginning) < ${RuleNames.shownLength} then '$' else '' end) then false
          else concat(nspname, relname) ~ '[^A-Za-z0-9_]'
            or queue <> all (queues) and (select cardinality(${FoundColumns.listedIn("prosrc")}) = 0 from pg_proc where oid = noter) end`

/** A subquery for the parts of the name of `noter`. It has no row unless that is a trigger function of this log. */
const nameParts = ({ schema }: Names) =>
  `(select split_part(substr(proname, ${functionPrefix.length + 1}), '@', 1), left(split_part(proname, '@', 2), 8) from pg_proc
        where oid = noter and pronamespace = to_regnamespace(${literal(identifier(schema))}) and proname ^@ ${literal(functionPrefix)}
        offset 0) as own (beginning, queue)`

/**
 * A subquery over the table `member` and its ancestors: whether any is among this program's (`is_on_listed`), and
 * whether `noter` may have been declared for any (`is_declared`). `offset 0` keeps the planner to the indexes.
 */
const findings = `(with recursive line (ancestor) as (
          select member::oid union select inhparent from line, lateral (select inhparent from pg_inherits where inhrelid = ancestor offset 0) as parents
        ) select bool_or(ancestor = any (roots)) as is_on_listed, bool_or(${mayBeDeclared}) as is_declared
        from line, lateral (select relname::text, (select nspname::text from pg_namespace where oid = relnamespace)
          from pg_class where oid = ancestor offset 0) as named (relname, nspname)) as found`

/**
 * A query for each pair of a trigger function (`noter`) and a table (`member`), for the triggers that pass `test`. It
 * needs a relation `listed` with the oids (`roots`) and the `QUEUE` hashes (`queues`) of this program's tables.
 *
 * `is_listed` says that the pair concerns one of those tables. `is_left` says that the triggers are left over, and that
 * this role can drop them, which only the table's owner may.
 */
const triggerTablesOf = (names: Names, test: string) =>
  `select noter, member, is_on_listed or queue = any (queues) as is_listed,
        not is_declared and (select pg_has_role(relowner, 'usage') and relpersistence <> 't' from pg_class where oid = member) as is_left
      from listed, (select distinct tgfoid, tgrelid::regclass from pg_trigger where ${test}) as pairs (noter, member),
      lateral ${nameParts(names)},
      lateral ${findings}`

/** The rest of a block that drops the triggers of the query `leftovers`, and their function if it has no others. */
const drop = `
    begin
      -- The copies on partitions go with their parent's trigger.
      for step in execute format('select noter::regprocedure, member, tgname from (%s) as leftovers
        join pg_trigger on tgfoid = noter and tgrelid = member where not exists (select from pg_depend
          where classid = ''pg_trigger''::regclass and objid = pg_trigger.oid and deptype = ''P'')', leftovers)
      loop
        execute format('drop trigger if exists %I on %s', step.tgname, step.member);
        noter := step.noter;
      end loop;
      begin
        if noter is not null then execute format('drop function if exists %s', noter); end if;
      exception when dependent_objects_still_exist or insufficient_privilege then
      end;
    exception when lock_not_available then
      -- The step has given up on its locks.
    end`

/**
 * PL/pgSQL that adds a step to a migration for each function (`wanted`) with leftover triggers that concerns these
 * tables: it has a trigger on one of them, or declares one. A step is two texts, which `LockRetries` runs later:
 *
 * ```sql
 * -- In the array `locks`, the tables to lock:
 * select * from (LEFTOVERS) as leftovers where clock_timestamp() < $1 + interval '3 seconds'
 * -- In the array `works`, what to do then:
 * do 'declare leftovers text := LEFTOVERS; noter text; step record; DROP'
 * ```
 *
 * So a step looks for its tables again once it has locked them, since one may have been renamed back. After the
 * `patience`, which counts from the step's first attempt (`$1`), it leaves a locked table for the next run.
 */
export const steps = (names: Names, tables: ReadonlyArray<Rule>, patience: string): string => {
  // This becomes LEFTOVERS once the loop has filled in the queues (`%L`) and one function's oid (`%s`). Dropping a
  // trigger needs a lock that stops readers too (`is_exclusive`), and parents are locked before their partitions.
  const ofFunction = `with listed (roots, queues) as (select '{}'::oid[], %L::text[])
      select noter, member, true as is_exclusive from (${triggerTablesOf(names, "tgfoid = %s")}) as places
      where is_left order by (select relispartition from pg_class where oid = member)`
  return `
  -- These steps drop the triggers that a renamed table or a detached partition has kept.
  for wanted in with listed (roots, queues) as materialized (select
      array(select to_regclass(name)::oid from unnest(${array(tables.map(RuleNames.table), "text")}) as name),
      ${array(tables.map(queueOf), "text")})
    select noter, (select queues from listed) as queues from (${triggerTablesOf(names, "tgname ^@ 'ghostdb_'")}) as places
    group by noter having bool_or(is_left) and bool_or(is_listed)
  loop
    declare
      leftovers text := format(${dollarQuoted(`      ${ofFunction}`)}, wanted.queues, wanted.noter);
    begin
      locks := locks || format('select * from (%s) as leftovers where clock_timestamp() < $1 + interval %L', leftovers, '${patience}');
      works := works || format('do %L', format('declare leftovers text := %L; noter text; step record;', leftovers)
        || ${dollarQuoted(drop.slice(1))});
    end;
  end loop;
`
}
