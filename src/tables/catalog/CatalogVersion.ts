/**
 * The SQL for the **catalog version**, a hash of each definition that a plan or a cached result may depend on.
 * Comparing it detects DDL without any privilege or event trigger, and it is the same for every role. It mostly hashes
 * the `xmin` of catalog rows, which also shows a change that was undone.
 */

/** The condition that an object is a user's or an extension's, and not built in: it was made after `initdb`. */
export const isUserDefined = (oid = "oid"): string => `${oid} >= 16384`

export const hashOf = (rows: string, text = "xmin::text"): string =>
  `(select sum(hashtextextended(${text}, 0)) from ${rows})`

/** An expression for the identity of the server and the database. A standby has another one, and so has a restart. */
export const server = `concat_ws(' ', (extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint,
  current_database(), pg_is_in_recovery()::int)`

/** The condition on a row of `pg_class` that a query can read it. */
export const isRelation = "relkind in ('r', 'p', 'v', 'm', 'f', 'S') and relpersistence <> 't'"

/** The condition on a row of `pg_proc` that a statement can call it. */
export const isCallable = "prorettype not in ('trigger'::regtype, 'event_trigger'::regtype)"

/** A query for the collations under which different texts may be equal. */
export const looseCollations = "select oid from pg_collation where not collisdeterministic"

/**
 * The hashes of the constraints by which the planner leaves work out, for the tables whose oids pass a test: unique
 * indexes, and from PostgreSQL 17 on `NOT NULL`. From 18 on, that has a row in a much smaller catalog.
 */
export const constraintsOf = (test: string): string =>
  [
    hashOf(`pg_index where indisunique and indisvalid and indrelid ${test}`, "indexrelid::text"),
    `case when current_setting('server_version_num')::int >= 180000
      then ${hashOf(`pg_constraint where contype = 'n' and conrelid ${test}`)}
    when current_setting('server_version_num')::int >= 170000
      then ${hashOf(`pg_attribute where attnotnull and attnum > 0 and attrelid ${test}`, "concat(attrelid, ' ', attnum)")} end`
  ].join(", ")

/** Hashes of what a statement may depend on without naming it. A new role without rights changes none of them. */
export const unnamed = [
  server,
  ...["pg_enum", "pg_operator", "pg_cast", "pg_collation", "pg_ts_dict"].map((name) =>
    hashOf(`${name} where ${isUserDefined()}`)
  ),
  hashOf(`pg_ts_config_map where ${isUserDefined("mapcfg")}`),
  hashOf(`pg_constraint where ${isUserDefined("contypid")}`),
  hashOf("pg_auth_members"),
  hashOf("pg_roles where rolsuper or rolbypassrls or not rolinherit", "concat(oid, rolsuper, rolbypassrls, rolinherit)")
].join(", ")

/** The relations whose every column and index matters: tables with this package's triggers, views, composite types. */
const watchedRelations = `select tgrelid from pg_trigger where tgname ^@ 'ghostdb_' union select ev_class from pg_rewrite where ${isUserDefined()}
  union select oid from pg_class where relkind = 'c'`

/**
 * An expression that changes with the row `c` of `pg_class`. `TRUNCATE`, `REFRESH` and `VACUUM FULL` write that row
 * too. So only what a cached result can read counts by its `xmin`. Any other relation, such as a materialized view
 * (`m`), counts by the fields that matter.
 */
export const versionOfRelation = `case when c.relkind <> 'm' and c.oid in (${watchedRelations}) then c.xmin::text
  else concat_ws(' ', c.oid, relname, relnamespace, relnatts, relowner, relacl, relrowsecurity) end`

/**
 * The arrays of oids `temporary` and `watched`. With `offset 0`, each is computed only once. The version leaves
 * temporary relations out, since no cached result reads one.
 */
const lists = `select temporary, array(${watchedRelations} except select unnest(temporary)) as watched
  from (select array(select oid from pg_class where relpersistence = 't') as temporary offset 0) as lists offset 0`

const schemas = hashOf(`pg_namespace where nspname !~ '^pg_'`)
const functions = hashOf(`pg_proc where ${isUserDefined()}`)
const inheritance = hashOf("pg_inherits")
const viewsAndRules = hashOf(`pg_rewrite where ${isUserDefined()} and ev_class <> all (temporary)`)
const relations = hashOf(
  `pg_class as c where ${isUserDefined()} and (${isRelation} or relkind = 'c')`,
  versionOfRelation
)
const looseColumns = `case when exists (${looseCollations}) then ${hashOf(`pg_attribute where ${isUserDefined("attrelid")} and attrelid <> all (temporary) and attcollation in (${looseCollations})`)} end`

/** All types but arrays. A table's type is renamed and moved with it, so it shows such a change that was undone. */
const types = hashOf(
  `pg_type where ${isUserDefined()} and typelem = 0 and typrelid <> all (temporary) and not typname ^@ 'pg_toast'`
)

/** The columns (`objsubid > 0`) that have a user's type. They decide which overloads a statement may call. */
const typedColumns = hashOf(
  `pg_depend where refclassid = 'pg_type'::regclass and ${isUserDefined("refobjid")} and objsubid > 0 and objid <> all (temporary)`
)

// These two cover which further tables a write may change: a foreign key has triggers, and a default or a constraint
// depends on the functions that it calls. The defaults and constraints of temporary tables are left out.
const triggers = hashOf("pg_trigger")
const usesOfFunctions =
  hashOf(`pg_depend where refclassid = 'pg_proc'::regclass and ${isUserDefined("refobjid")} and objid <> all (temporary
    || array(select oid from pg_attrdef where adrelid = any (temporary)) || array(select oid from pg_constraint where conrelid = any (temporary)))`)

export const version = `(select concat_ws(' ', ${[
  unnamed,
  viewsAndRules,
  hashOf(`pg_policy where ${isUserDefined()}`),
  functions,
  schemas,
  relations,
  types,
  looseColumns,
  constraintsOf(`in (select oid from pg_class where ${isUserDefined()} and ${isRelation})`),
  inheritance,
  triggers,
  usesOfFunctions,
  typedColumns,
  hashOf("pg_attribute where attrelid = any (watched)"),
  hashOf("pg_index where indrelid = any (watched)")
].join(",\n  ")}) from (${lists}) as lists)`

/**
 * The **DDL marker**, a cheap substitute for the version that changes at least as often as a definition does. It skips
 * most of the version's rows: the columns, indexes, triggers and row types of relations. In their place, `markerOf`
 * calls an SQL function with the oids of all relations. That function prepares a statement for each list of oids,
 * roughly `select 'now'::timestamptz where true or array['16384'::oid] is null`, and executes it. The time is fixed
 * when the statement is parsed, and PostgreSQL parses it again after any DDL on a relation whose oid it has.
 */
export const ddlMarker = (markerOf: (oids: string) => string): string => {
  const oids = `array(select oid from pg_class where ${isUserDefined()} and (${isRelation} or relkind = 'c') order by 1)::text`
  const scalarTypes = hashOf(`pg_type where ${isUserDefined()} and typelem = 0 and typrelid = 0`)
  return `concat_ws(' ', ${[markerOf(oids), unnamed, functions, schemas, scalarTypes, inheritance].join(", ")})`
}
