/**
 * The query that finds out whether the triggers of each **declaration** (a `PgCache.table`, or a table's name) record
 * all changes of its table in the log. Its relation `given` has a row for each declaration, whose columns include:
 *
 * - `name`, and `root`, which is its table.
 * - `columns`, which the user has declared, for the triggers to record.
 * - `noter_name`, the name of its trigger function. A join adds that function's oid as `noter`, and its `source`.
 */
import { literal } from "../../tables/declare/Quote.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as FoundColumns from "../../tables/triggers/FoundColumns.ts"
import * as Triggers from "../../tables/triggers/Triggers.ts"
import * as Working from "../../tables/triggers/Working.ts"
import * as KeptColumns from "./KeptColumns.ts"
import { functionPrefix, type Names } from "./LogNames.ts"
import * as LogSql from "./LogSql.ts"
import * as SharedFunctions from "./SharedFunctions.ts"
import * as TriggerFunction from "./TriggerFunction.ts"

export interface Findings {
  /** The declarations whose triggers work, each with the columns by which a result can depend on only some rows. */
  readonly working: Readonly<Record<string, ReadonlyArray<string>>>
  /** For each declaration: the columns that its trigger compares to find those that an update has left unchanged. */
  readonly compared: Readonly<Record<string, KeptColumns.List | null>>
  /** The oids of the tables and their partitions, as the text of an array. */
  readonly members: string
}

/** The query's parameter: the rows of `given`, as JSON. */
export const parameterOf = (names: Names, rules: ReadonlyArray<Rule>): string =>
  JSON.stringify(
    rules.map((rule) =>
      Working.rowOf(rule, functionPrefix + rule.name, (event) => names.triggerPrefix(event) + rule.name)
    )
  )

/**
 * Gives one row, with the {@link Findings} as `working`, `lists` and `members`. The caller's expression `answer` and
 * its column `more` are selected too, so that they have the same snapshot.
 */
export const query = (names: Names, answer: string, more: string): string => {
  const members = `array(select distinct member::oid from given, lateral (${Triggers.membersOf("root")}) as members
    where member is not null order by 1)::text as members`
  const schemaOid = `(select oid from pg_namespace where nspname = ${literal(names.schema)})`
  // The recorded columns are those that the user has declared, or for a table that is given only by its name, those
  // that the migration has `found`, and has listed in a comment of the source. So one of the two arrays is empty.
  const found = FoundColumns.listedIn("source")
  const withSources = `from given ${Working.joinFunction("noter_name", schemaOid)} as own (noter, source) on true`
  const lists = `select json_object_agg(name, ${KeptColumns.listIn("source", "root")})::text ${withSources}`
  // COMPAT(0.13.0, data): its trigger functions call no shared one.
  const mayWrite = `(strpos(source, ${literal(TriggerFunction.callOf(names))}) = 0
    or has_function_privilege(proowner, to_regprocedure(${literal(LogSql.writeSignature(names))}), 'execute'))`
  // A declaration works if its table has the recorded columns, each write fires a trigger, and the trigger function
  // inserts into this log, as a role that may write records and record a loss.
  const working = `select json_object_agg(name, ${Working.exactColumns} || ${found})::text
    ${withSources}
    where ${Working.tableHas(`columns || ${found}`)} and strpos(source, ${literal(SharedFunctions.insertInto(names))}) > 0 and ${Working.recordsEachWrite}
      and (select prosecdef and ${LogSql.mayRecordLoss(names, "proowner")} and ${mayWrite} from pg_proc where oid = noter)`
  return `with given as materialized (${Working.rulesQuery()})
          select ${answer} as answer, (${working}) as working, (${lists}) as lists, ${more}, ${members}`
}
