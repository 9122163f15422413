/**
 * The statements that install the outbox and remove a rule. Each is one statement, which any driver can run.
 *
 * The outbox is a table in which triggers write a change record for changed rows, so that `Outbox.layer` can invalidate
 * their cache entries. A rule names a table and the columns to record, and its records form a **queue** of its name.
 * A rule with `kinds` is a declared table (`Outbox.table`), and all declarations of one table share a shorter queue
 * name. They also need the ownership tables, which say which cache gets a queue, and the plan function, which runs
 * `EXPLAIN` on the statements of loads. The query function only speeds up the layer's own queries.
 *
 * The fragments of PL/pgSQL share four variables: `home` is the outbox's schema, `root` the current rule's table,
 * `packs` whether statement triggers can serve that table, and `step` the row of a loop.
 */
import { array, dollarQuoted, identifier, literal } from "../../tables/declare/Quote.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as TableTags from "../../tables/declare/TableTags.ts"
import * as PlanFunction from "../../tables/derive/PlanFunction.ts"
import { rowJsonSql } from "../../tables/triggers/ChangedRows.ts"
import * as LockRetries from "../../tables/triggers/LockRetries.ts"
import * as Mistakes from "../../tables/triggers/Mistakes.ts"
import * as Names from "../declare/Names.ts"
import * as Compat from "./Compat.ts"
import * as OwnershipTables from "./OwnershipTables.ts"
import * as RecordsTable from "./RecordsTable.ts"
import * as RuleFunction from "./RuleFunction.ts"
import * as RuleTriggers from "./RuleTriggers.ts"

const block = (code: string) =>
  `do ${dollarQuoted(`declare
  root regclass;
  packs boolean;
  step record;
begin${code}
end`)}`

const defaultSchema = literal(Names.defaultSchema)

/** An expression for the schema without the option: the one that has an outbox, or else the first that may get one. */
const defaultHome = (rules: ReadonlyArray<string>) => `coalesce((${Names.findSchema(rules)}
  ), case when has_database_privilege(current_database(), 'create') or has_schema_privilege(to_regnamespace(${defaultSchema}), 'create')
    then ${defaultSchema} else 'public' end)`

/** The condition that one of these rules has its trigger function in another schema than `home`, and so moves. */
const anyRuleMoves = (rules: ReadonlyArray<string>) => `exists (
    select from unnest(${array(rules, "text")}) as rule, lateral (
      select bool_or(nspname = home) as is_home from pg_proc join pg_namespace on pg_namespace.oid = pronamespace
      where proname = any (array[${Names.functions("").map((prefix) => `${literal(prefix)} || rule`)}]::name[])
        and nspname in (${defaultSchema}, 'public', home)
    ) as functions where not is_home)`

/** An expression for a text of SQL in which `home` replaces the schema's placeholder when the migration runs. */
const withHome = (sql: string) =>
  `format(${dollarQuoted(sql.replaceAll("%", "%%").replaceAll(Names.schemaPlaceholder, "%1$s"))}, home)`

/** Makes one statement of a migration's steps. A step's `locks` is a query for the tables that its `code` must lock. */
const statement = (
  schema: string | undefined,
  rules: ReadonlyArray<string>,
  stepsOf: (schema: string) => ReadonlyArray<{ readonly locks: string; readonly code: string }>
) => {
  const text = schema === undefined ? withHome : dollarQuoted
  const steps = stepsOf(schema ?? Names.schemaPlaceholder)
  return LockRetries.statement({
    product: "outbox",
    schema: schema === undefined ? defaultHome(rules) : literal(schema),
    // A layer looks for all its rules in one schema, so the steps of a move commit together.
    isAtomic: anyRuleMoves(rules),
    steps: LockRetries.stepsOf(steps.map(({ code, locks }) => ({ locks: text(locks), work: text(block(code)) })))
  })
}

/** Creates the schema if it is missing. As on `public`, everybody gets `USAGE`. The table has its own rights. */
const createSchema = (schema: string) => `
  if to_regnamespace(${literal(identifier(schema))}) is null then
    create schema ${identifier(schema)};
    grant usage on schema ${identifier(schema)} to public;
  end if;`

/**
 * A statement that writes nothing, but fails if a rule's column or a privilege is missing. It reads the rule's table in
 * an unused `WITH` query, which PostgreSQL checks without planning it. Planning would run a row security policy, which
 * may need a setting that only writers have.
 */
const dryRun = (schema: string, rule: Rule) =>
  `with unused as (select ${rowJsonSql("r", rule)} from ${Names.table(rule)} as r)
  insert into ${Names.records(schema)} (data) select null where false`

const setRoot = (rule: Rule) => `\n  root := ${literal(Names.table(rule))}::regclass;`

/** The advice for a missing table whose name seems to include its schema. */
const remedyForDot = ({ schema, table }: Rule) => {
  const [, before, after] = /^([^.]+)\.([^.]+)$/.exec(table) ?? []
  if (schema !== undefined || before === undefined) return undefined
  return `Name the table ${JSON.stringify(after)}, and give ${JSON.stringify(before)} as the option schema`
}

/** Checks a rule, so that a wrong column or a missing right fails the migration before anything is committed. */
const check = (schema: string, rule: Rule) => {
  const who = `GhostDB outbox: ${rule.kinds ? "Outbox.table" : `the rule ${identifier(rule.name)}`}`
  const subject = { who, table: literal(Names.table(rule)) }
  return [
    `\n  root := to_regclass(${subject.table});`,
    Mistakes.checkTable(subject, remedyForDot(rule)),
    Mistakes.checkColumns(subject, array(rule.columns, "name"), array(rule.ignoredColumns ?? [], "name")),
    `\n  execute ${literal(dryRun(schema, rule))};`,
    RuleTriggers.check(schema, rule)
  ].join("")
}

/** Writes a change record that invalidates all readers of a declared table. */
const recordAllRows = (schema: string, name: string) =>
  `insert into ${Names.records(schema)} (rule, data) values (${literal(Names.queue(name))}, '${TableTags.unknownRows}');`

/**
 * The SQL that invalidates a whole declared table if its triggers are missing or wrong, since the table may have had
 * changes that left no record. This holds for a first installation too: the cache may have old entries, as when the
 * database was recreated and the cache was not.
 */
const invalidateIfTriggersDiffer = (schema: string, rule: Rule) => `
  if exists (${RuleTriggers.changes(schema, rule)}) then
    ${recordAllRows(schema, rule.name)}
  end if;`

const install = (schema: string, rule: Rule, notifies: boolean) =>
  setRoot(rule) +
  (rule.kinds ? invalidateIfTriggersDiffer(schema, rule) : "") +
  RuleFunction.create(schema, rule, notifies) +
  RuleTriggers.replaceOthers(schema, rule) +
  RuleTriggers.create(schema, rule)

/**
 * Creates what is missing of the table of records, the ownership tables and the function for the layer's queries, and
 * then of each rule's triggers. That function is left out without a rule, since no layer would call it. With
 * `notifies`, the triggers also send a `NOTIFY`.
 */
export const up = (
  schema: string | undefined,
  rules: ReadonlyArray<Rule>,
  notifies: boolean,
  createQueryFunction: (schema: string) => string
): string =>
  statement(
    schema,
    rules.map(({ name }) => name),
    (outboxSchema) => [
      {
        locks: RecordsTable.locks(outboxSchema),
        code: [
          createSchema(outboxSchema),
          RecordsTable.create(outboxSchema),
          ...rules.map((rule) => check(outboxSchema, rule)),
          RecordsTable.upgrade(outboxSchema),
          rules.some(({ kinds }) => kinds)
            ? OwnershipTables.create(outboxSchema) + PlanFunction.install(Names.planFunction(outboxSchema))
            : "",
          rules.length > 0 ? createQueryFunction(outboxSchema) : ""
        ].join("")
      },
      ...rules.map((rule) => ({
        locks: RuleTriggers.locks(outboxSchema, rule),
        code: install(outboxSchema, rule, notifies)
      }))
    ]
  )

/**
 * The SQL that deletes a removed rule's records. A declared table keeps its records while another declaration of it is
 * installed. It also gets a record that invalidates all its entries, since an entry may depend on a column that only
 * the dropped triggers recorded.
 */
const dropRecords = (schema: string, name: string) => {
  const queue = Names.queue(name)
  const remove = `delete from ${Names.records(schema)} where rule = ${literal(queue)}`
  const isPlainRule = queue === name
  if (isPlainRule) return `${remove};`
  return `${remove} and not exists (${Names.rulesOfQueue(queue)});\n    ${recordAllRows(schema, name)}`
}

const drop = (schema: string, name: string) => `
  drop function if exists ${Names.triggerFunction(schema, name)}, ${Compat.triggerFunction(schema, name)} cascade;
  if to_regclass(${literal(Names.records(schema))}) is not null then
    ${dropRecords(schema, name)}
  end if;`

/** Drops the ownership tables and the query functions if no rule is left, so that the schema can be dropped. */
const dropUnused = (schema: string) => {
  const inSchema = `from pg_proc where pronamespace = to_regnamespace(${literal(identifier(schema))})`
  const hasNoRule = `not exists (select ${inSchema} and proname ^@ ${literal(Names.functionPrefix)})`
  const plan = literal(PlanFunction.signatureOf(Names.planFunction(schema)))
  return `${OwnershipTables.drop(schema, hasNoRule)}
  for step in select oid::regprocedure as name ${inSchema} and (${Names.isQueryFunction} or oid = to_regprocedure(${plan})) and pg_has_role(proowner, 'usage')
    and ${hasNoRule}
  loop
    execute format('drop function %s', step.name);
  end loop;`
}

/**
 * Drops the triggers and the records of a rule.
 *
 * COMPAT(0.2.0, data): That release gave the trigger function another name, and may have left one in `public`.
 */
export const down = (schema: string | undefined, name: string): string =>
  statement(schema, [name], (outboxSchema) => {
    const inPublic = Compat.leftoverTriggerFunctions(schema, name)
    const triggerFunctions = [
      Names.triggerFunction(outboxSchema, name),
      Compat.triggerFunction(outboxSchema, name),
      ...inPublic
    ]
    const locks = `
  select tgrelid::regclass as member, true as is_exclusive from pg_trigger join pg_class on pg_class.oid = tgrelid
  where tgfoid in (${triggerFunctions.map((triggerFunction) => `to_regprocedure(${literal(triggerFunction)})`).join(", ")}) order by relispartition`
    const dropInPublic = inPublic.map(
      (triggerFunction) => `
  if to_regprocedure(${literal(triggerFunction)}) is not null then${drop("public", name)}
  end if;`
    )
    return [{ locks, code: drop(outboxSchema, name) + dropInPublic.join("") + dropUnused(outboxSchema) }]
  })
