/**
 * `PgCache.migration` and `PgCache.removal`. The log is the table in which triggers record changed rows, and a
 * declaration (a `Rule`) is one table as the user has listed it, with its own triggers. Each of the two is one `do`
 * block, which any driver can run. It first collects **steps** as texts in two SQL arrays: `locks` has a step's query
 * for the tables to lock, and `works` what to do then. `LockRetries` then runs each step in a transaction, and tries it
 * again while its tables are busy. `migration.sql` is a sample of the whole.
 *
 * Several releases of this package may share a database, so a function whose source names a later format
 * (`Format.isLater`) is never replaced.
 */
import { array, dollarQuoted, identifier, literal } from "../../tables/declare/Quote.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as PlanFunction from "../../tables/derive/PlanFunction.ts"
import * as LockRetries from "../../tables/triggers/LockRetries.ts"
import { confirm } from "./ConfirmFunction.ts"
import * as Format from "./Format.ts"
import * as Leftovers from "./Leftovers.ts"
import { defaultSchema, functionPrefix, type Names } from "./LogNames.ts"
import * as LogSql from "./LogSql.ts"
import { prune } from "./PruneFunction.ts"
import * as SharedFunctions from "./SharedFunctions.ts"
import * as TableSteps from "./TableSteps.ts"

/** The whole statement. It need not be atomic, so each step may commit, and release its locks, before the next. */
const statement = ({ schema }: Names, steps: string) =>
  LockRetries.statement({ product: "PgCache", schema: literal(schema), isAtomic: "false", steps })

/** A step that alters none of the user's tables. Its code may use the variable `source`. */
const withoutLocks = (code: string): LockRetries.Step => ({
  locks: literal("select null::regclass as member, false as is_exclusive where false"),
  work: dollarQuoted(`do ${dollarQuoted(`declare\n  source text;\nbegin${code}\nend`)}`)
})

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
 * Creates what is missing of the log, and then of each declaration's triggers. At last it drops leftover triggers, as
 * of a renamed table. A layer that migrates by itself passes `sparesDisabled`, so that it does not enable a trigger
 * that somebody has disabled.
 */
export const up = (names: Names, rules: ReadonlyArray<Rule>, { sparesDisabled = false } = {}): string => {
  const log =
    LogSql.create(names) +
    ensureOfLog(confirm(names)) +
    ensureOfLog(prune(names)) +
    [LogSql.watch(names), ...SharedFunctions.all(names)]
      .map((routine) => ensureOfLog(routine, /* isPublic */ true))
      .join("") +
    PlanFunction.install(names.plan)
  // A table with leftover triggers that stays locked for 3 seconds is left for the next run. It may be a detached
  // partition that is dumped for hours, which must not fail an application's start.
  const leftovers = Leftovers.steps(names, rules, "3 seconds")
  const ofTables = rules.length > 0 ? planned(TableSteps.collect(names, rules, sparesDisabled) + leftovers) : ""
  return statement(names, LockRetries.stepsOf([withoutLocks(log)]) + ofTables)
}

/** Drops the log and its bookkeeping if no declaration is left, and the default schema too if that is empty then. */
const dropUnused = (names: Names) => {
  const schema = identifier(names.schema)
  const shared = SharedFunctions.all(names).map(({ signature }) => signature)
  const dropSchema = `
    begin
      drop schema if exists ${schema};
    exception when dependent_objects_still_exist or insufficient_privilege then
    end;`
  return `
  if not exists (select from pg_proc where pronamespace = to_regnamespace(${literal(schema)}) and proname ^@ ${literal(functionPrefix)}) then
    drop function if exists ${confirm(names).signature}, ${prune(names).signature}, ${LogSql.watch(names).signature},
      ${shared.join(", ")},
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
  const steps = rules.map((rule) => drop(TableSteps.signatureOf(names, typeof rule === "string" ? rule : rule.name)))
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
