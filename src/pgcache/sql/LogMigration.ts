/**
 * `PgCache.migration` and `PgCache.removal`. The log is the table in which triggers record changed rows, and a
 * declaration (a `Rule`) is one table as the user has listed it, with its own triggers. Each of the two is one
 * statement, which any driver can run. It has a **step** for each transaction: a query for the tables to lock, and the
 * work to do. The declarations are rows of a list, so that the SQL for them is not repeated. One that `isNamed` has
 * only a table's name, and the migration finds its columns. A declaration that is up to date gets no step, so a second
 * run only reads the catalog: it locks no table, and makes no process drop its entries.
 *
 * The statement first collects the steps as texts in the SQL arrays `locks` and `works`. `LockRetries` then runs them,
 * and tries a step again while its tables are busy. Several releases of this package may share a database, so a
 * function whose source names a later format (`Format.isLater`) is never replaced.
 */
import { array, dollarQuoted, identifier, literal, qualified } from "../../tables/declare/Quote.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as RuleNames from "../../tables/declare/RuleNames.ts"
import * as PlanFunction from "../../tables/derive/PlanFunction.ts"
import * as ChangedRows from "../../tables/triggers/ChangedRows.ts"
import * as IgnoredColumns from "../../tables/triggers/IgnoredColumns.ts"
import * as LockRetries from "../../tables/triggers/LockRetries.ts"
import * as Mistakes from "../../tables/triggers/Mistakes.ts"
import * as PartitionMoves from "../../tables/triggers/PartitionMoves.ts"
import * as Triggers from "../../tables/triggers/Triggers.ts"
import * as Format from "./Format.ts"
import * as Leftovers from "./Leftovers.ts"
import { defaultSchema, functionPrefix, type Names } from "./LogNames.ts"
import * as LogSql from "./LogSql.ts"
import * as SharedFunctions from "./SharedFunctions.ts"
import * as Survey from "./Survey.ts"
import * as TriggerFunction from "./TriggerFunction.ts"

/** The whole statement. It need not be atomic, so each step may commit, and release its locks, before the next. */
const statement = ({ schema }: Names, steps: string) =>
  LockRetries.statement({ product: "PgCache", schema: literal(schema), isAtomic: "false", steps })

/** A step that alters none of the user's tables. */
const withoutLocks = (code: string): LockRetries.Step => ({
  locks: literal("select null::regclass as member, false as is_exclusive where false"),
  work: dollarQuoted(`do ${dollarQuoted(`declare\n  source text;\nbegin${code}\nend`)}`)
})

/** The condition that a function has this source and runs as its owner, or is a later release's. It takes SQL. */
const hasSource = (signature: string, source: string) =>
  `exists (select from pg_proc where oid = to_regprocedure(${signature})
    and (prosecdef and prosrc = ${source} or ${Format.isLater("prosrc")}))`

/** Creates or replaces a function if its source or its rights differ. The members are expressions for texts. */
const ensure = ({ header, signature, source }: LogSql.Routine) => `
  source := ${source};
  if not ${hasSource(signature, "source")} then
    execute format('create or replace function %s %s as %L', ${signature}, ${header}, source);
    execute format('revoke all on function %s from public', ${signature});
  end if;`

/**
 * Installs one of the log's functions. It leaves a later release's function alone, and also another owner's, since any
 * release's function serves all processes. One that `isPublic` has its caller's rights, and anybody may call it.
 */
const ensureOfLog = ({ header, signature, source }: LogSql.Routine, isPublic = false) => `
  source := ${dollarQuoted(source)};
  if not exists (select from pg_proc where oid = to_regprocedure(${literal(signature)})
    and (prosrc = source and prosecdef = ${!isPublic} or not pg_has_role(proowner, 'usage') or ${Format.isLater("prosrc")})) then
    execute format('create or replace function %s %s as %L', ${literal(signature)}, ${dollarQuoted(`    ${header}`)}, source);
    ${isPublic ? `grant execute on function ${signature} to public` : `revoke all on function ${signature} from public`};
  end if;`

/**
 * The columns of a declaration's row. `signature` names its trigger function, and `settings` has that function's `SET`
 * clauses. `reading` is the part of the function that reads the changed rows, and `summary` builds the query that sums
 * up a large statement's rows. `moves` (an id) and `word` (the table's name) go into the conditions of the triggers
 * that record a row which `MERGE` moves to another partition.
 */
const columns = {
  name: "text",
  table_name: "text",
  columns: "name[]",
  ignored: "name[]",
  signature: "text",
  settings: "text",
  moves: "text",
  word: "text",
  summary: "text",
  reading: "text"
}

const signatureOf = ({ schema }: Names, name: string) => `${qualified(schema, `${functionPrefix}${name}`)}()`

const rowOf = (names: Names, rule: Rule): Record<keyof typeof columns, string> => ({
  name: literal(rule.name),
  table_name: literal(RuleNames.table(rule)),
  columns: array(rule.columns, "name"),
  ignored: array(rule.ignoredColumns ?? [], "name"),
  signature: `\n      ${literal(signatureOf(names, rule.name))}`,
  settings: literal(IgnoredColumns.settings(rule)),
  moves: literal(PartitionMoves.idOf(signatureOf(names, rule.name))),
  // The conditions match `word` against the statement's text, to skip a plain `UPDATE` of the table. If the name is
  // unfit for a regular expression, a semicolon stands in, which never matches there.
  word: literal(PartitionMoves.wordOf(rule) ?? ";"),
  // Both need the table's columns, which for a bare name only the database knows.
  summary: rule.isNamed ? "null::text" : dollarQuoted(ChangedRows.summary(rule)),
  reading: rule.isNamed ? "null" : dollarQuoted(TriggerFunction.reading(rule))
})

/**
 * Tells `Triggers`, which writes the SQL for triggers, a declaration's trigger names, function and conditions. All are
 * SQL expressions over the declaration's row, and `field` gives the SQL for a column of that row.
 */
const subjectOf = (names: Names, field: (column: keyof typeof columns) => string): Triggers.Subject => ({
  name: (event) => `${literal(names.triggerPrefix(event))} || ${field("name")}`,
  triggerFunction: field("signature"),
  clause: (clauseOf) =>
    `format(${literal(clauseOf(PartitionMoves.conditionsOf("%1$s", "%2$s")))}, ${field("moves")}, ${field("word")})`
})

/** For the checks that fail the migration before anything is committed. `wanted` is the loop variable of `stepsOf`. */
const wanted: Mistakes.Subject = { who: "GhostDB PgCache: a declaration", table: "wanted.table_name" }

/** A query for the owner of a trigger function, if that may not use the log. */
const ownerWithoutRights = (names: Names, signature: string) =>
  `select proowner::regrole as owner from pg_proc where oid = to_regprocedure(${signature})
    and not (${LogSql.mayRecordLoss(names, "proowner")}
      and has_table_privilege(proowner, ${literal(names.log)}, 'insert') and has_sequence_privilege(proowner, ${literal(names.lastPrune)}, 'select'))`

/** A query for the owners of the table `root` and its partitions who may not execute its trigger function. */
const ownersWithoutFunction = (signature: string) =>
  `select distinct relowner::regrole as owner from ${Triggers.membersWith("root", "relowner")}
    where not has_function_privilege(relowner, ${signature}, 'execute')`

/** Fails the step of the row `declared` if its function, which runs as its owner, could not use the log. */
const checkRights = (names: Names) => `
  for step in ${ownerWithoutRights(names, "declared.signature")}
  loop
    raise insufficient_privilege using message = format('GhostDB PgCache: the triggers would run as %s, which may not write to the log. '
      'Grant it usage on the log''s schema, select and insert on the log, and select and update on its two sequences', step.owner);
  end loop;`

/**
 * Ends a step if one of its triggers is disabled. The step has its locks by then, so it also notices a trigger that was
 * disabled while it waited for them.
 */
const endIfDisabled = `
  if ${Survey.hasDisabledTrigger("to_regprocedure(declared.signature)")} then return; end if;`

/**
 * The rest of a PL/pgSQL block that installs the function and the triggers of the row in the variable `declared`.
 * `root` is its table, and `guard` is code that may end the block first.
 */
const install = (names: Names, guard: string) => `  root := declared.table_name::regclass;${guard}${ensure({
  signature: "declared.signature",
  header: `${literal(TriggerFunction.header)} || declared.settings`,
  source: "declared.source"
})}${checkRights(names)}${Triggers.create(subjectOf(names, (column) => `declared.${column}`))}
  -- Who adds a partition copies the row trigger, and needs the right to its function.
  for step in ${ownersWithoutFunction("declared.signature")}
  loop
    execute format('grant execute on function %s to %s', declared.signature, step.owner);
  end loop;
end`

/** A query for the rows of the declarations. One text gives the `reading` of all tables that have only a name. */
const listOf = (names: Names, rules: ReadonlyArray<Rule>) => {
  const rows = rules.map((rule) => `\n    (${Object.values(rowOf(names, rule)).join(", ")})`)
  const [values, all] = [`values${rows.join(",")}`, Object.keys(columns)]
  if (!rules.some(({ isNamed }) => isNamed)) return values
  const reading = TriggerFunction.readingByName(names, "to_regclass(given.table_name)", "given.name")
  return `select ${all.slice(0, -1).join(", ")}, coalesce(reading, ${reading})
  from (${values}) as given (${all.join(", ")})`
}

/**
 * The condition that {@link install} would neither change nor refuse anything for the row `declared`, whose function
 * has the text `source`. The rights can be asked for only if the log and the function exist. `packs` is true if the
 * table can have statement triggers, which pack many rows into one record of the log.
 */
const isCurrent = (names: Names) => {
  const log = [names.log, names.lastLoss, names.lastPrune].map((name) => `to_regclass(${literal(name)})`)
  return `case when num_nulls(root, ${log.join(", ")}) = 0 and ${hasSource("declared.signature", "source")}
    then not exists (${ownerWithoutRights(names, "declared.signature")})
    and not exists (${ownersWithoutFunction("declared.signature")})
    and (select ${Triggers.areCurrent(subjectOf(names, (column) => `declared.${column}`))}
      from (select ${Triggers.canUseStatementTriggers("root")} as packs offset 0) as way) end`
}

/**
 * Under these settings, a query of the catalog is planned once for all declarations, and reads by indexes. The planner
 * expects a hundred partitions of each table, for which it would scan whole catalogs, and compile its plan.
 */
const planning = {
  jit: "off",
  plan_cache_mode: "force_generic_plan",
  enable_seqscan: "off",
  enable_bitmapscan: "off",
  enable_hashagg: "off",
  enable_hashjoin: "off",
  enable_mergejoin: "off"
}

/** Runs the code that finds the steps under the settings of {@link planning}, and gives the caller's back. */
const planned = (code: string) => {
  const set = (values: string) =>
    `perform set_config(name, value, true) from unnest(planning, ${values}) as settings (name, value);`
  return `
  declare
    planning text[] := ${array(Object.keys(planning), "text")};
    usual_planning text[] := array(select current_setting(name) from unnest(planning) as name);
  begin
  ${set(array(Object.values(planning), "text"))}${code}  ${set("usual_planning")}
  end;
`
}

/**
 * Checks each declaration, and adds a step unless it is up to date. A step runs later, outside this loop, so both its
 * texts begin with `itself`: a query that has the declaration's row as a JSON literal, and gives it as `declared`.
 */
const stepsOf = (names: Names, rules: ReadonlyArray<Rule>, guard: string) => {
  const record = Object.entries({ ...columns, source: "text" }).map((column) => column.join(" "))
  const hasColumns = rules.some(({ isNamed }) => !isNamed)
  const inLocks = (column: string) => `(select ${column} from declared)`
  // A table that has only a name is also locked if its function will read other columns. Otherwise a running writer
  // could go on with the old function, and so record too few columns.
  const ifReplaced = `
    union all select root, false from pg_proc
    where oid = to_regprocedure(${inLocks("signature")}) and strpos(prosrc, ${inLocks("reading")}) = 0
      and not ${Format.isLater("prosrc")}`
  const locks = Triggers.locks(
    inLocks("table_name"),
    subjectOf(names, inLocks),
    rules.some(({ isNamed }) => isNamed) ? ifReplaced : ""
  )
  return `
  -- These are the declarations. The last column is the part of the trigger function that reads the changed rows.
  for wanted in select declared.*, source, ${isCurrent(names)} as is_current
  from (${listOf(names, rules)}
  offset 0) as declared (${Object.keys(columns).join(", ")}), lateral (select to_regclass(table_name) as root,
    ${TriggerFunction.source(names, "name", "reading", "summary")} as source offset 0) as found loop
    declare
      root regclass := to_regclass(wanted.table_name);
      step record;
      itself text;
    begin${Mistakes.checkTable(wanted)}${hasColumns ? Mistakes.checkColumns(wanted, "wanted.columns", "wanted.ignored") : ""}
      continue when wanted.is_current;
      itself := format(${literal(`select * from jsonb_to_record(%L) as declared (${record.join(", ")})`)}, to_jsonb(wanted));
      locks := locks || (format('with declared as (%s)', itself) || ${dollarQuoted(locks.slice(1))});
      works := works || format('do %L', format('declare declared record; root regclass; packs boolean; step record; source text;
        begin execute %L into declared;', itself) || ${dollarQuoted(install(names, guard))});
    end;
  end loop;
`
}

/**
 * Creates what is missing of the log, and then of each declaration's triggers. At last it drops leftover triggers:
 * those that a table has kept after it was renamed, swapped out or detached. A layer that migrates by itself passes
 * `sparesDisabled`, so that it does not enable a trigger that somebody has disabled.
 */
export const up = (names: Names, rules: ReadonlyArray<Rule>, { sparesDisabled = false } = {}): string => {
  const guard = sparesDisabled ? endIfDisabled : ""
  // The log's tables and sequences, and its functions: `confirm` reads new records, `prune` deletes old ones, and
  // `watch` detects DDL. The shared functions write records for all triggers, and `PlanFunction` gives queries' plans.
  const log =
    LogSql.create(names) +
    ensureOfLog(LogSql.confirm(names)) +
    ensureOfLog(LogSql.prune(names)) +
    [LogSql.watch(names), ...SharedFunctions.all(names)].map((routine) => ensureOfLog(routine, true)).join("") +
    PlanFunction.install(names.plan)
  // A table with leftover triggers that stays locked for 3 seconds is left for the next run. It may be a detached
  // partition that is dumped for hours, which must not fail an application's start.
  const leftovers = Leftovers.steps(names, rules, "3 seconds")
  const ofTables = rules.length > 0 ? planned(stepsOf(names, rules, guard) + leftovers) : ""
  return statement(names, LockRetries.stepsOf([withoutLocks(log)]) + ofTables)
}

/** Drops the log if no declaration is left, and its schema too if that is the default and has nothing else. */
const dropUnused = (names: Names) => {
  const schema = identifier(names.schema)
  const dropSchema = `
    begin
      drop schema if exists ${schema};
    exception when dependent_objects_still_exist or insufficient_privilege then
    end;`
  return `
  if not exists (select from pg_proc where pronamespace = to_regnamespace(${literal(schema)}) and proname ^@ ${literal(functionPrefix)}) then
    drop function if exists ${LogSql.confirm(names).signature}, ${LogSql.prune(names).signature}, ${LogSql.watch(names).signature},
      ${SharedFunctions.all(names)
        .map(({ signature }) => signature)
        .join(", ")},
      ${PlanFunction.signatureOf(names.plan)};
    drop table if exists ${names.log}, ${names.pruned};
    drop sequence if exists ${names.lastLoss}, ${names.lastPrune};${names.schema === defaultSchema ? dropSchema : ""}
  end if;`
}

/** Drops the triggers of some declarations, which may be given by their names, and their tables' leftover ones. */
export const down = (names: Names, rules: ReadonlyArray<Rule | string>): string => {
  const drop = (signature: string): LockRetries.Step => ({
    locks:
      dollarQuoted(`  select tgrelid::regclass as member, true as is_exclusive from pg_trigger join pg_class on pg_class.oid = tgrelid
  where tgfoid = to_regprocedure(${literal(signature)}) order by relispartition`),
    work: literal(`drop function if exists ${signature} cascade`)
  })
  const steps = rules.map((rule) => drop(signatureOf(names, typeof rule === "string" ? rule : rule.name)))
  const [tables, last] = [rules.filter((rule) => typeof rule !== "string"), withoutLocks(dropUnused(names))]
  const leftovers = tables.length > 0 ? planned(Leftovers.steps(names, tables, "1 day")) : ""
  return statement(
    names,
    `${LockRetries.stepsOf(steps)}${leftovers}
  locks := locks || ${last.locks}::text;
  works := works || ${last.work}::text;
`
  )
}
