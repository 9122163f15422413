/**
 * The queries by which `PgCache.layer` with `migrate` finds the tables that may need the **migration**, which installs
 * the triggers that record a table's changed rows in the cache's **log** table. The queries lock no table.
 *
 * A **declaration** (a `Rule`) is one table as the user has listed it. In the SQL, `root` is that table, its `members`
 * are the table and all that inherit from it, such as partitions, and `noter` is its trigger function.
 */
import { array, identifier, literal } from "../../tables/declare/Quote.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as RuleNames from "../../tables/declare/RuleNames.ts"
import { advisoryKey } from "../../tables/triggers/LockRetries.ts"
import * as Triggers from "../../tables/triggers/Triggers.ts"
import { functionPrefix, type Names } from "./LogNames.ts"

/** A row of {@link tables}. A table is migrated again when either hash differs from that of its last migration. */
export interface Table {
  readonly name: string
  /** A hash of what decides which triggers the table needs: its partitions, columns, indexes and constraints. */
  readonly shape: string
  /** A hash of what is installed for it: its triggers, their function, and the log. */
  readonly installed: string
  /**
   * Why the layer must not migrate it: the table does not exist, belongs to a role whose rights the layer lacks
   * (`foreign`), or has a trigger that somebody has disabled.
   */
  readonly obstacle: "missing" | "foreign" | "disabled" | null
}

/** The relation `listed`, with the `name` of each declaration and its table as `root`. */
const listed = (rules: ReadonlyArray<Rule>) =>
  `(select name, to_regclass(table_name) as root from unnest(${array(
    rules.map(({ name }) => name),
    "text"
  )},
    ${array(rules.map(RuleNames.table), "text")}) as given (name, table_name)) as listed`

/** An expression for a hash of some catalog rows. It hashes their `xmin`, which changes with each change of a row. */
const hashOf = (rows: string) => `(select sum(hashtext(xmin::text)) from ${rows})`

/** The condition that somebody has disabled a trigger of this function on the table `root` or on a partition. */
export const hasDisabledTrigger = (triggerFunction: string): string =>
  `exists (select from (${Triggers.membersOf("root")}) as members,
    lateral (select from pg_trigger where tgrelid = member and tgfoid = ${triggerFunction} and tgenabled = 'D' offset 0) as disabled)`

export const tables = (names: Names, rules: ReadonlyArray<Rule>): string => {
  const functions = `pg_proc where pronamespace = to_regnamespace(${literal(identifier(names.schema))}) and`
  // The log and its bookkeeping. Their oids change if they are dropped and made again.
  const relations = [names.log, names.pruned, names.lastLoss, names.lastPrune]
  const log = [
    ...relations.map((name) => `to_regclass(${literal(name)})::oid`),
    hashOf(`${functions} proname between 'ghostdb_log_' and 'ghostdb_log_~' and not proname ^@ '${functionPrefix}'`)
  ]
  const shape = [
    "member::oid",
    hashOf("pg_attribute where attrelid = member and attnum > 0"),
    hashOf("pg_index where indrelid = member"),
    hashOf("pg_constraint where conrelid = member"),
    hashOf("pg_inherits where inhrelid = member")
  ]
  const installed = [hashOf("pg_trigger where tgrelid = member"), "(select relowner from pg_class where oid = member)"]
  const ofMembers = (parts: ReadonlyArray<string>) =>
    `md5(string_agg(concat_ws(' ', ${parts.join(", ")}), ',' order by member))`
  return `select name, shape, concat_ws(' ', installed, noter.stamp, ${log.join(", ")}) as installed,
      case when root is null then 'missing'
        when not (select pg_has_role(relowner, 'usage') from pg_class where oid = root) then 'foreign'
        when ${hasDisabledTrigger("noter.oid")} then 'disabled' end as obstacle
    from ${listed(rules)}
    left join lateral (select oid, xmin::text as stamp from ${functions} proname = ('${functionPrefix}' || name)::name offset 0) as noter on true,
    lateral (select ${ofMembers(shape)} as shape, ${ofMembers(installed)} as installed
      from (${Triggers.membersOf("root")}) as members) as found`
}

/** A row of {@link holders}. */
export interface Holder {
  readonly name: string
  readonly transaction: string
}

/**
 * A query for the transactions that a declaration's migration would wait for: those that write or alter its table, and
 * other migrations, whose advisory lock has no `relation`. An autovacuum, which has no user, gives way by itself.
 */
export const holders = (rules: ReadonlyArray<Rule>): string =>
  `with locks as materialized (select relation, virtualtransaction from pg_locks
    where granted and database = (select oid from pg_database where datname = current_database())
      and (locktype = 'advisory' and objid::bigint = ${advisoryKey} & 4294967295
        or locktype = 'relation' and mode not in ('AccessShareLock', 'RowShareLock', 'SIReadLock'))
      and not exists (select from pg_stat_activity where pid = pg_locks.pid and usesysid is null))
  select distinct name, virtualtransaction as transaction from ${listed(rules)}, locks
  where relation is null or relation in (${Triggers.membersOf("root")})`
