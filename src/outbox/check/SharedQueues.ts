/**
 * Finds the other tables whose triggers write to the same **queue** as a rule's. A queue is the records of changed rows
 * that the outbox keeps under one name, until a program takes them and invalidates its cache. A rule is what
 * `Outbox.rule` makes (a plain rule), or `Outbox.table` (a declared table, which has `kinds`).
 *
 * Queues are shared when tables of the same name are in different schemas, because a queue's name does not say which
 * one the `search_path` has found. Each record is applied only once, so a program with the other table and another
 * cache would discard this program's records.
 */
import { quoted } from "../../core/model/shown.ts"
import { array, identifier, literal } from "../../tables/declare/Quote.ts"
import { describe, type Rule } from "../../tables/declare/Rule.ts"
import * as TableTags from "../../tables/declare/TableTags.ts"
import * as Names from "../declare/Names.ts"

/** A rule that is installed on a table. The table's partitions and children do not count. */
export interface Installed {
  readonly rule: string
  readonly oid: string
  readonly schema: string
  readonly table: string
}

/**
 * An expression for the JSON of each {@link Installed} that may write to the queues of these rules. `schemaOid` is an
 * expression for the oid of the outbox's schema.
 */
export const installed = (schemaOid: string, rules: ReadonlyArray<string>): string => {
  const prefix = Names.trigger("row", "")
  const starts = rules.map((rule) => prefix + Names.queue(rule))
  return `(select coalesce(json_agg(json_build_object('rule', substr(tgname, ${prefix.length + 1}), 'oid', tgrelid::text,
        'schema', nspname, 'table', relname) order by nspname, relname, tgname), '[]')
      from pg_trigger as own join pg_class on pg_class.oid = tgrelid join pg_namespace on pg_namespace.oid = relnamespace
      where tgname ^@ ${literal(prefix)} and tgname ^@ any (${array(starts, "text")})
        and (select pronamespace from pg_proc where oid = tgfoid) = ${schemaOid}
        and not exists (select from pg_inherits join pg_trigger on tgrelid = inhparent
          where inhrelid = own.tgrelid and tgname = own.tgname))`
}

/**
 * Whether a program that uses this other table may take the records in `rule`'s queue. For a plain rule that is always
 * so. A declared table's queue is named after the table, and after its schema unless that is `public`. So another
 * program takes from it only if the other table has the same name, and the queue's name has no schema. A table that was
 * renamed still writes to its old queue, but that only causes needless invalidations.
 */
export const mayBeTaken = (rule: Rule, { table }: Installed): boolean =>
  rule.kinds === undefined ||
  (table === rule.table && TableTags.ofTable(rule.schema, table) === TableTags.ofTable(undefined, table))

export const warning = (rule: Rule, others: ReadonlyArray<Installed>): string => {
  const tables = [...new Set(others.map(({ schema, table }) => `${identifier(schema)}.${identifier(table)}`))]
  const listed = tables.slice(0, 3).join(", ") + (tables.length > 3 ? ` and ${tables.length - 3} more` : "")
  const removals = [...new Set(others.map(({ rule }) => `Outbox.removal(${quoted(rule)})`))].join(" and ")
  const leftover = "If the other table is a leftover, drop it or its triggers ghostdb_on_*, and flush the cache"
  return rule.kinds === undefined
    ? `GhostDB outbox: ${describe(rule)} is also installed on ${listed}, and each change invalidates only one cache. ` +
        `If another cache depends on that table, both keep old values: give each program's rule a name of its own, run the SQL of ${removals} when no process uses the old name, and flush the caches. ${leftover}`
    : `GhostDB outbox: values that read ${describe(rule)} are not cached, because it shares its queue of changes with ${listed}, whose program may discard them. ` +
        `Give Outbox.table the option schema in each program, run the SQL of ${removals} when no process uses a declaration without it, and flush the caches. ${leftover}`
}

/**
 * The queues to leave alone. If a declared table's triggers are broken and another table writes to the same queue, the
 * records there belong to another program.
 */
export const foreign = (found: {
  readonly broken: ReadonlyArray<string>
  readonly shared: ReadonlyMap<string, unknown>
}): ReadonlyArray<string> =>
  // Only a declared table's name differs from that of its queue.
  found.broken.filter((name) => found.shared.has(name) && Names.queue(name) !== name).map(Names.queue)
