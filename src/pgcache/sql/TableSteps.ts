/**
 * The part of `PgCache.migration` that installs the triggers of each **declaration** (a `Rule`): a table as the user
 * has listed it. One that `isNamed` has only a table's name, and the migration finds its columns. The SQL does not run
 * the work, but collects it as texts in the arrays `locks` and `works`, each of whose pairs is a **step**:
 *
 * ```sql
 * for wanted in select declared.*, source, (isCurrent) from (listOf) as declared loop
 *   -- Fail here if the table or a column does not exist.
 *   continue when wanted.is_current;
 *   itself := 'select * from jsonb_to_record(the row wanted, as a literal)';
 *   locks := locks || 'with declared as (itself) select the tables whose triggers must change';
 *   works := works || 'do begin execute itself into declared; (install) end';
 * end loop;
 * ```
 *
 * So the SQL stands once for all declarations, and a second run only reads the catalog: it locks no table, and makes no
 * process drop its entries. In the fragments, `root` is the table, `source` the text that its trigger function should
 * have, and `step` a loop variable. `offset 0` keeps the planner from merging a subquery into its surroundings.
 */
import { array, dollarQuoted, literal, qualified } from "../../tables/declare/Quote.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as RuleNames from "../../tables/declare/RuleNames.ts"
import * as ChangedRows from "../../tables/triggers/ChangedRows.ts"
import * as IgnoredColumns from "../../tables/triggers/IgnoredColumns.ts"
import * as Mistakes from "../../tables/triggers/Mistakes.ts"
import * as PartitionMoves from "../../tables/triggers/PartitionMoves.ts"
import * as Triggers from "../../tables/triggers/Triggers.ts"
import * as Format from "./Format.ts"
import { functionPrefix, type Names } from "./LogNames.ts"
import * as LogSql from "./LogSql.ts"
import * as Survey from "./Survey.ts"
import * as TriggerFunction from "./TriggerFunction.ts"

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

export const signatureOf = ({ schema }: Names, name: string): string =>
  `${qualified(schema, `${functionPrefix}${name}`)}()`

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
 * Tells `Triggers`, which writes the SQL for triggers, a declaration's trigger names and function, and how to fill
 * `moves` and `word` into a trigger's `when` clause. `field` gives the SQL for a column of the declaration's row.
 */
const subjectOf = (names: Names, field: (column: keyof typeof columns) => string): Triggers.Subject => ({
  name: (event) => `${literal(names.triggerPrefix(event))} || ${field("name")}`,
  triggerFunction: field("signature"),
  clause: (clauseOf) =>
    `format(${literal(clauseOf(PartitionMoves.conditionsOf("%1$s", "%2$s")))}, ${field("moves")}, ${field("word")})`
})

/** For the checks that fail the migration before anything is committed. `wanted` is the loop variable. */
const wanted: Mistakes.Subject = { who: "GhostDB PgCache: a declaration", table: "wanted.table_name" }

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

/** A query for the owner of a trigger function, if that may not use the log and its two sequences. */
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
 * Checks each declaration, and adds a step unless it is up to date. A step runs later, outside this loop, so it carries
 * its row as the query `itself`. With `sparesDisabled`, it leaves a table alone that has a disabled trigger.
 */
export const collect = (names: Names, rules: ReadonlyArray<Rule>, sparesDisabled: boolean): string => {
  const guard = sparesDisabled ? endIfDisabled : ""
  const record = Object.entries({ ...columns, source: "text" }).map((column) => column.join(" "))
  const hasColumns = rules.some(({ isNamed }) => !isNamed)
  const inLocks = (column: string) => `(select ${column} from declared)`
  // A table that has only a name is also locked if its function will read other columns. Otherwise a running writer
  // could go on with the old function, and so record too few columns.
  const ifReplaced = `
    union all select root, false from pg_proc
    where oid = to_regprocedure(${inLocks("signature")}) and strpos(prosrc, ${inLocks("reading")}) = 0
      and not ${Format.isLater("prosrc")}`
  const more = rules.some(({ isNamed }) => isNamed) ? ifReplaced : ""
  // The query begins with a line break, which `dollarQuoted` puts back.
  const locks = Triggers.locks(inLocks("table_name"), subjectOf(names, inLocks), more).slice(1)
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
      locks := locks || (format('with declared as (%s)', itself) || ${dollarQuoted(locks)});
      works := works || format('do %L', format('declare declared record; root regclass; packs boolean; step record; source text;
        begin execute %L into declared;', itself) || ${dollarQuoted(install(names, guard))});
    end;
  end loop;
`
}
