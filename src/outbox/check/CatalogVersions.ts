/**
 * SQL expressions by which a running `Outbox.layer` learns at once that a migration has moved, upgraded or replaced its
 * outbox: the table in which triggers record changed rows, and the trigger function of each rule (a watched table's
 * mapping to cache entries). They need no rights.
 *
 * `option` is the user's option `schema`. Without it, the outbox may be in `ghostdb` or in `public`, so both are
 * **candidate schemas**. The index `ghostdb_outbox_new` is watched too, since it marks an upgraded table of records.
 */

import { array, identifier, literal } from "../../tables/declare/Quote.ts"
import * as Names from "../declare/Names.ts"
import { startTime } from "./LostCommits.ts"

/**
 * An expression whose text changes when one of these is made, dropped or renamed: the table of change records, the
 * function of one of these rules, or the table and functions that say which cache consumes the records (ownership).
 */
export const exact = (option: string | undefined, rules: ReadonlyArray<string>): string => {
  const candidateSchemas = array(Names.candidateSchemas(option), "name")
  const inCandidateSchema = `in (select oid from pg_namespace where nspname = any (${candidateSchemas}))`
  return `array(
    select oid from pg_class where relname in ('ghostdb_outbox', 'ghostdb_outbox_new', ${literal(Names.ownershipTables[0])}) and relnamespace ${inCandidateSchema}
    union all select oid from pg_proc where proname = any (${array([...rules.flatMap(Names.functions), ...Names.ownershipFunctions], "name")}) and pronamespace ${inCandidateSchema}
    order by 1)::text`
}

/**
 * An expression whose text changes with the table of records, and with the function of any program's rule. It names no
 * rule and has one subquery, so it is cheap enough for each search for records. That subquery reads one range of the
 * index on `pg_proc`, which holds the names of the rules' functions and of the outbox's own.
 */
export const coarse = (option: string | undefined): string => {
  const namespace = (candidateSchema: string) => `to_regnamespace(${literal(identifier(candidateSchema))})`
  const tables = (
    candidateSchema: string
  ) => `case when has_schema_privilege(${namespace(candidateSchema)}, 'usage') then
    concat(to_regclass(${literal(Names.records(candidateSchema))})::oid, '/', to_regclass(${literal(Names.newRecordsIndex(candidateSchema))})::oid) end`
  // This expression is also part of the database function that runs a layer's queries. Layers that name a default
  // schema share that function with layers that name none, so both must get the same expression.
  const candidateSchemas = Names.candidateSchemas(option !== undefined && Names.isDefault(option) ? undefined : option)
  // The range runs from `ghostdb_note_` to the end of `ghostdb_outbox_`, the two prefixes of the functions' names. A
  // backtick is the character after the underscore.
  const [first, last] = Names.functions("")
  return `concat_ws(' ', ${candidateSchemas.map(tables).join(", ")}, (select sum(hashtext(xmin::text)) from pg_proc
    where proname > ${literal(first)} and proname < ${literal(last.replace(/_$/, "`"))} and pronamespace in (${candidateSchemas.map(namespace).join(", ")})))`
}

/** {@link coarse} and, unless the server refuses it, its start time, which tells of a restart or another server. */
export const coarseWithStartTime = (option: string | undefined, hasStartTime: boolean): string =>
  `concat(${coarse(option)}, '/', ${hasStartTime ? startTime : "null"})`
