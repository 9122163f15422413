/**
 * The query that reads the relations and functions of PostgreSQL's system catalog as one JSON value, and the types of
 * that answer. They tell what a statement's `EXPLAIN` plan hides, such as the tables that a function reads, and which
 * equalities in it can be trusted.
 *
 * A **listed** table is one that the user has given to `PgCache.layer` or `Outbox.layer` ("the layer"), so that
 * triggers record its changes.
 */
import * as ColumnKinds from "../declare/ColumnKinds.ts"
import {
  constraintsOf,
  hashOf,
  isCallable,
  isRelation,
  isUserDefined,
  looseCollations,
  server,
  unnamed,
  version,
  versionOfRelation
} from "./CatalogVersion.ts"
import * as Overloads from "./Overloads.ts"
import * as SideEffects from "./SideEffects.ts"
import * as Types from "./Types.ts"

/** A column whose equal values have equal texts: an integer, a UUID, or a text under a deterministic collation. */
export interface Column {
  readonly kind: ColumnKinds.Plain
  /** An estimate of its distinct values. */
  readonly distinct: number
  /** Whether an index finds its rows by this column alone. */
  readonly isIndexed: boolean
  readonly isUnique: boolean
}

/** A B-tree or hash index that is valid and not partial. */
export interface Index {
  /** An expression has null in place of a name. */
  readonly columns: ReadonlyArray<string | null>
  readonly isUnique: boolean
}

export interface Relation {
  readonly oid: number
  readonly schema: string
  readonly name: string
  /** The letter of `pg_class.relkind`. */
  readonly kind: string
  /** The positions, in the layer's list, of this table and then of those that it inherits from. It is null if none. */
  readonly listed: ReadonlyArray<number> | null
  /** Whether it is an unlisted table that an extension has brought. */
  readonly isOfExtension: boolean
  /** The query of a user's view. */
  readonly view: string | null
  /** The conditions of its policies for reading. It is null unless row-level security is enabled. */
  readonly policies: string | null
  /** The {@link Column}s of a listed table. */
  readonly columns: Readonly<Record<string, Column>> | null
  /** The names of all columns of a listed table, and of those that are generated as they are read. */
  readonly names: ReadonlyArray<string> | null
  readonly virtual: ReadonlyArray<string> | null
  /** Its columns of any type of strings. */
  readonly strings: ReadonlyArray<string> | null
  readonly indexes: ReadonlyArray<Index> | null
  /** The relations that inherit from it directly. */
  readonly children: ReadonlyArray<number> | null
  /** Changes with the constraints on which a plan may rely. It is empty if there are none. */
  readonly constraints: string
  /** Changes with its definition. */
  readonly version: string
}

/** A procedure, or a function whose result may depend on more than its arguments. */
export interface Routine {
  readonly name: string
  /** Whether it is a user's or an extension's, and not built in. */
  readonly isOwn: boolean
  readonly isProcedure: boolean
  /** The letter of `pg_proc.provolatile`. */
  readonly volatility: string
  /** Its code in SQL or PL/pgSQL. For an aggregate, it is a call of each of its functions. */
  readonly source: string | null
  /** A text with the schemas that its own `search_path`, or its owner's name, adds to those of its caller. */
  readonly path: string
  /** Whether it can be called like a column, as `users.full_name`. */
  readonly takesRow: boolean
  /** Whether one of PostgreSQL's own functions has its name. */
  readonly isOverload: boolean
  /** Its input parameters, if it has overloads. They help to rule out those that a statement cannot call. */
  readonly signature: Overloads.Signature | null
  /** The types of its parameters and its result. */
  readonly types: ReadonlyArray<number>
  readonly version: string
}

/** A user's operator or cast whose function is a {@link Routine}. */
export interface Operator {
  /** The operator's symbol. That of a cast is `::`, or the empty text if the cast is implicit. */
  readonly spelling: string
  readonly routine: string
  /** It runs only with a value of the type `from`, and a cast gives the type `to`. The oid 0 means any type. */
  readonly from: number
  readonly to: number
}

export interface Answer {
  /** A hash of the catalog, by which a cheaper query tells whether this answer is outdated. */
  readonly version: string
  /** Identifies the server and the database. A standby has another identity, and so has a restarted server. */
  readonly server: string
  /**
   * Changes with what a statement may depend on without naming it, such as casts and collations. The entries on cache
   * servers hold a hash of it.
   */
  readonly unnamed: string
  /** Changes with the extensions. It outdates only plans, since a result is tagged with each object that it uses. */
  readonly extensions: string
  /** The schemas of the layer's `search_path`. The texts of views and policies leave those out. */
  readonly schemas: ReadonlyArray<string>
  /** Whether the migration has installed the **planning function**, by which the cache runs `EXPLAIN`. */
  readonly hasPlanFunction: boolean
  /** Whether a collation calls different texts equal. */
  readonly hasLooseCollation: boolean
  /** Whether a user's operator `=` compares integers, UUIDs or texts, so that no equality in a plan can be trusted. */
  readonly hasOwnEquality: boolean
  /** Whether plans print each comparison with a subquery's rows, as they do from PostgreSQL 17 on. */
  readonly printsTests: boolean
  /** The types that change a comparison without a sign in the plan, such as a domain that ignores case. */
  readonly types: Types.Types
  /** What a write sets off, such as cascading foreign keys and triggers, by which it may change further tables. */
  readonly sideEffects: SideEffects.SideEffects
  readonly relations: ReadonlyArray<Relation>
  readonly routines: ReadonlyArray<Routine>
  readonly operators: ReadonlyArray<Operator> | null
  /** Where a value of each user's type can come from. A statement without such a value calls no overload for it. */
  readonly origins: ReadonlyArray<Overloads.TypeUsage> | null
}

const isBtreeOrHash =
  "(select relam from pg_class where oid = indexrelid) in (select oid from pg_am where amname in ('btree', 'hash'))"

const hasIndex = (condition: string) =>
  `exists (select from pg_index where indrelid = c.oid and indkey[0] = attnum and indisvalid and indpred is null and ${condition})`

/**
 * Estimates the distinct values of the column `a`: by the statistics, in which a negative `n_distinct` is a fraction of
 * the rows, or else by the labels of its enum, or else as 100.
 */
const distinctValues = `coalesce((select max(case when n_distinct < 0 then -n_distinct * c.reltuples else n_distinct end) from pg_stats as s
      where (schemaname, tablename, s.attname) = (nspname, c.relname, a.attname) and n_distinct <> 0),
      nullif((select count(*) from pg_enum where enumtypid = atttypid), 0), 100)`

/** The {@link Column}s of the row `c` of `pg_class`. With `offset 0`, each one's kind is computed only once. */
const columns = `select json_object_agg(attname, json_build_object('kind', kind,
    'isIndexed', ${hasIndex(isBtreeOrHash)},
    'isUnique', ${hasIndex("indisunique and indimmediate and indnkeyatts = 1")},
    'distinct', ${distinctValues}))
  from pg_attribute as a, lateral (select ${ColumnKinds.ofAttribute} as kind offset 0) as kinds
  where attrelid = c.oid and attnum > 0 and kind is not null`

const indexes = `select json_agg(json_build_object('isUnique', indisunique, 'columns', array(
      select (select attname from pg_attribute where attrelid = indrelid and attnum = indkey[at]) from generate_series(0, indnkeyatts - 1) as at))
    order by indexrelid)
  from pg_index where indrelid = c.oid and indisvalid and indpred is null and ${isBtreeOrHash}`

const namesOf = (condition: string) =>
  `select json_agg(attname) from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped and ${condition}`

/**
 * A recursive CTE that has each listed table (`root`) with its position in the list (`at`), once for each `member`: the
 * table itself, and all that inherit from it.
 */
const family = `family (root, member, at) as (
    select root, root, at - 1 from json_array_elements_text($1::text::json) with ordinality as listed (name, at),
      cast(to_regclass(name) as oid) as root
    union select root, inhrelid, at from family join pg_inherits on inhparent = member)`

const positions = `(select member, array_agg(at order by member <> root, at) as listed from family group by member)`
const heirs = `(select inhparent, array_agg(inhrelid::bigint order by inhrelid) as children from pg_inherits group by inhparent)`

const relationVersion = `concat_ws(' ', c.oid, ${versionOfRelation}, nspname, n.nspacl, children,
      ${hashOf("pg_rewrite where ev_class = c.oid")}, ${hashOf("pg_policy where polrelid = c.oid")},
      case when ${isUserDefined("c.oid")} and (listed is not null or relkind = 'v') then ${hashOf("pg_attribute where attrelid = c.oid")} end)`

const relations = `select json_agg(json_build_object('oid', c.oid::bigint, 'schema', nspname, 'name', relname, 'kind', relkind,
    'listed', listed, 'children', children,
    'isOfExtension', listed is null and relkind = 'r'
      and exists (select from pg_depend where classid = c.tableoid and objid = c.oid and deptype = 'e'),
    'view', case when relkind = 'v' and ${isUserDefined("c.oid")} then pg_get_viewdef(c.oid) end,
    'policies', case when relrowsecurity then (select coalesce(string_agg(pg_get_expr(polqual, polrelid), ' '), '')
      from pg_policy where polrelid = c.oid and polcmd in ('r', '*')) end,
    'columns', case when listed is not null then (${columns}) end,
    'indexes', case when listed is not null then (${indexes}) end,
    'strings', case when listed is not null then (${namesOf("(select typcategory from pg_type where oid = atttypid) = 'S'")}) end,
    'names', case when listed is not null then (${namesOf("true")}) end,
    'virtual', case when listed is not null then (${namesOf("attgenerated = 'v'")}) end,
    'constraints', concat_ws(' ', ${constraintsOf("= c.oid")}),
    'version', ${relationVersion}))
  from pg_class as c join pg_namespace as n on n.oid = relnamespace
    left join ${positions} as lists on member = c.oid
    left join ${heirs} as heirs on inhparent = c.oid
  where ${isRelation} and nspname <> 'information_schema'`

const callOf = (routine: string) => `(select quote_ident(proname) || '()' from pg_proc where oid = ${routine})`

/**
 * The condition that the function `p` may depend on more than its arguments. The label `immutable` is trusted only for
 * a function that is built in, an extension's or in C, since a user's may be labelled falsely.
 */
const needsCheck = `(provolatile <> 'i' or ${isUserDefined("p.oid")} and (prokind = 'a' or lanname not in ('c', 'internal'))
    and not exists (select from pg_depend where classid = 'pg_proc'::regclass and objid = p.oid and deptype = 'e'))`

/** A routine's code. From PostgreSQL 14 on, `prosrc` is empty for a parsed body, which is cut from the definition. */
const source = `case when prokind = 'a' then (select concat_ws(' ', ${["aggtransfn", "aggfinalfn", "aggmtransfn", "aggmfinalfn"].map(callOf).join(", ")})
      from pg_aggregate where aggfnoid = p.oid)
    when lanname in ('sql', 'plpgsql') then concat_ws(E'\\n', pg_get_expr(proargdefaults, 0),
      case when prosrc = '' then substring(pg_get_functiondef(p.oid) from '\\n((?:BEGIN ATOMIC|RETURN ).*)') else prosrc end) end`

/** The {@link Routine}s: first the built-in ones, one for each name and volatility, and then the users'. */
const routines = `select json_agg(routine) from (
    select distinct on (proname, provolatile) json_build_object('name', proname, 'isOwn', false, 'isProcedure', false, 'volatility', provolatile,
      'source', null, 'path', '', 'takesRow', false, 'isOverload', false, 'signature', null, 'types', '[]'::json, 'version', '') as routine
    from pg_proc where not ${isUserDefined()} and provolatile <> 'i'
    union all
    select json_build_object('name', proname, 'isOwn', true, 'isProcedure', prokind = 'p', 'volatility', provolatile, 'source', ${source},
      'path', concat_ws(' ', proconfig, case when prosecdef then proowner::regrole end),
      'takesRow', exists (select from pg_type where oid = proargtypes[0] and typtype in ('c', 'p', 'd')),
      'isOverload', exists (select from pg_proc as other where other.proname = p.proname and not ${isUserDefined("other.oid")}),
      'signature', ${Overloads.signature}, 'types', ${Overloads.typesOfRoutine}::bigint[],
      'version', concat_ws(' ', p.oid, p.xmin, pronamespace::regnamespace))
    from pg_proc as p join pg_language as l on l.oid = prolang where ${isUserDefined("p.oid")} and ${isCallable} and ${needsCheck}
  ) as routines`

/**
 * The {@link Operator}s. A comparison of two values of a user's type has that type as `from`: it cannot run in a
 * statement without such a value, since PostgreSQL compares two untyped operands as texts, and two rows as rows. Any
 * other operator may itself give untyped operands their types, so its `from` is 0.
 */
const operators = `select json_agg(json_build_object('spelling', spelling, 'routine', proname, 'from', source::bigint, 'to', target::bigint)) from (
    select oprname::text, oprcode::oid, case when oprleft = oprright and oprname in ('=', '<>', '<', '<=', '>', '>=')
      and not exists (select from pg_cast where casttarget = oprleft and castcontext = 'i') then oprleft else 0 end, 0::oid
    from pg_operator where ${isUserDefined()}
    union select case castcontext when 'i' then '' else '::' end, castfunc, castsource, casttarget from pg_cast where ${isUserDefined()}
  ) as operators (spelling, routine, source, target) join pg_proc as p on p.oid = routine join pg_language as l on l.oid = prolang
  where ${needsCheck}`

/** A hash of the fields of composite types, and of the tables whose row types are used as types elsewhere. */
const fields = hashOf(
  `pg_attribute where attrelid = any (array(select typrelid from pg_type as t where ${isUserDefined()} and typtype = 'c' and exists (
    select from pg_depend where refclassid = t.tableoid and refobjid in (t.oid, typarray) and deptype = 'n'
    union all select from pg_class where oid = typrelid and relkind = 'c')))`
)

/**
 * Gives an {@link Answer}. `$1` is a JSON array of the listed tables' quoted names, and `$2` the planning function's
 * signature. Printing a view locks its tables, so the query gives up on a lock soon. Its `case` makes that setting
 * apply before anything else is evaluated.
 */
export const query = `with recursive ${family}
  select case when set_config('lock_timeout', '50', true) > '' then json_build_object('version', ${version}, 'server', ${server}, 'unnamed', concat_ws(' ', ${unnamed}, ${fields}),
    'extensions', ${hashOf("pg_extension")}::text, 'schemas', current_schemas(true), 'hasPlanFunction', to_regprocedure($2::text) is not null,
    'hasLooseCollation', exists (${looseCollations}), 'types', ${Types.query}, 'sideEffects', ${SideEffects.query},
    'hasOwnEquality', exists (select from pg_operator where ${isUserDefined()} and oprname = '='
      and ${ColumnKinds.ofType("oprleft")} is not null and ${ColumnKinds.ofType("oprright")} is not null),
    'printsTests', current_setting('server_version_num')::int >= 170000,
    'relations', (${relations}), 'routines', (${routines}),
    'operators', (${operators}), 'origins', ${Overloads.query(needsCheck)}
  )::text end as answer`
