/**
 * Rules out the overloads, casts and comparisons that a statement cannot call, since it has no value of their types.
 * Otherwise one volatile overload would keep every query with a function of that name out of the cache.
 *
 * PostGIS has an immutable `ST_SRID(geometry)`, a volatile `ST_SRID(topogeometry)`, and a volatile implicit cast from
 * `topogeometry`. No plan tells which of them runs. But a value of a user's type must come from somewhere: a table with
 * such a column, a cast that names it, a function or an operator that gives it, or a parameter. Only an argument
 * without a type of its own, such as a string, can take such a type without any of these. Any other argument is
 * `typed`.
 */
import { type Argument, keyOf } from "../text/Words.ts"
import { isUserDefined } from "./CatalogVersion.ts"

/** Names of types, tables and functions, and symbols of operators. */
interface Names {
  readonly names: ReadonlyArray<string> | null
  readonly operators: ReadonlyArray<string> | null
}

/** The ways in which a statement can get or use a value of a user's type. */
export interface TypeUsage {
  readonly oid: number
  /** The oids of the type itself, and of the arrays, domains, ranges and rows that contain it. */
  readonly holders: ReadonlyArray<number>
  /** The types, tables, functions and operators that can produce a value of it, and those that can consume one. */
  readonly givers: Names
  readonly takers: Names
  /** Whether an implicit cast leads to this type from another. */
  readonly isCastTo: boolean
}

/** The input parameters of a function that shares its name. */
export interface Signature {
  readonly types: ReadonlyArray<number>
  readonly required: number
  readonly isVariadic: boolean
}

const isOverloaded = "exists (select from pg_proc as other where other.proname = p.proname and other.oid <> p.oid)"

/** An expression for the {@link Signature} of the row `p` of `pg_proc`, if that is a plain function with overloads. */
export const signature = `case when prokind = 'f' and ${isOverloaded} then json_build_object('types', proargtypes::oid[]::bigint[],
  'required', pronargs - pronargdefaults, 'isVariadic', provariadic <> 0) end`

/** An expression for the types of that row's parameters and result. */
export const typesOfRoutine = "(coalesce(proallargtypes, proargtypes::oid[]) || prorettype)"

/**
 * A CTE of the types (`whole`) that directly contain a user's type (`part`), as an array, a domain, a range or a row
 * does, or that inherit from it. The `pg_class` subquery turns a table, which `pg_depend` names, into its row type.
 */
const parts = `parts (whole, part) as (
    select coalesce((select reltype from pg_class where tableoid = classid and oid = objid), objid), refobjid from pg_depend
    where refclassid = 'pg_type'::regclass and ${isUserDefined("refobjid")} and classid in ('pg_type'::regclass, 'pg_class'::regclass)
    union select heir.reltype, parent.reltype from pg_inherits
      join pg_class as heir on heir.oid = inhrelid join pg_class as parent on parent.oid = inhparent
  )`

/**
 * A CTE of the user's types (`origin`) in those overloads, casts and operators for which the condition holds, each with
 * every type that contains it at any depth, itself included (`holder`).
 */
const holdersFor = (condition: string) => `holders (origin, holder) as (
    select oid, oid from pg_type where ${isUserDefined()} and typtype in ('b', 'c', 'e') and typcategory <> 'A' and oid = any (array(
      select distinct unnest(${typesOfRoutine}) from pg_proc as p join pg_language as l on l.oid = prolang
      where ${isUserDefined("p.oid")} and ${condition}
        and (${isOverloaded} or p.oid in (select castfunc from pg_cast union select oprcode from pg_operator where ${isUserDefined()}))))
    union select origin, whole from holders join parts on part = holder where whole <> 0
  )`

/**
 * A CTE of the functions that have a holder among their types. One `gives` it if that is the type of an output
 * parameter, or the last type, which is the result's.
 */
const uses = `uses as (
    select origin, p.oid, proname, at > cardinality(${typesOfRoutine}) - 1 or coalesce(proargmodes[at] in ('o', 'b', 't'), false) as gives
    from pg_proc as p cross join unnest(${typesOfRoutine}) with ordinality as used (holder, at) join holders using (holder)
    where ${isUserDefined("p.oid")}
  )`

/** A CTE of the names by which a statement can get or use an origin: its holders, and those functions and operators. */
const spellings = `spellings (origin, name, is_operator, gives) as (
    select origin, typname, false, true from holders join pg_type on oid = holder
    union select origin, proname, false, gives from uses
    union select origin, oprname, true, gives from uses join pg_operator on oprcode::oid = uses.oid
  )`

/** The {@link Names} among some `spellings` of the origin `t.oid`. */
const namesWhere = (
  rows: string
) => `(select json_build_object('names', array_agg(distinct name) filter (where not is_operator),
  'operators', array_agg(distinct name) filter (where is_operator)) from spellings where origin = t.oid and ${rows})`

/** An expression for the {@link TypeUsage} of each type in the functions `p` for which a condition holds. */
export const query = (condition: string): string =>
  `(with recursive ${parts}, ${holdersFor(condition)}, ${uses}, ${spellings} select json_agg(json_build_object('oid', oid::bigint, 'holders', holders, 'givers', ${namesWhere("gives")}, 'takers', ${namesWhere("not gives")},
    'isCastTo', exists (select from pg_cast where casttarget = t.oid and castcontext = 'i')))
  from (select origin as oid, array_agg(holder::bigint) as holders from holders group by origin) as t)`

/** What has been found so far in a statement, and in the views and functions that it uses. */
export interface Seen {
  readonly words: ReadonlySet<string>
  /** The runs of operators' characters. */
  readonly operators: ReadonlySet<string>
  /** The types of its parameters, and of the parameters and results of the functions whose code it runs. */
  readonly types: ReadonlySet<number>
}

const isNamed = ({ names, operators }: Names, seen: Seen) =>
  names?.some((name) => seen.words.has(keyOf(name))) === true ||
  operators?.some((symbol) => seen.operators.values().some((run) => run.includes(symbol))) === true

/** Whether a statement may have a value of a type. If its usage is unknown, as for built-in types, it always may. */
export const mayHave = (usage: TypeUsage | undefined, seen: Seen): boolean =>
  usage === undefined || usage.holders.some((oid) => seen.types.has(oid)) || isNamed(usage.givers, seen)

/** Whether anything in a statement may ask for a value of a type. */
export const mayNeed = (usage: TypeUsage | undefined, seen: Seen): boolean =>
  usage === undefined || mayHave(usage, seen) || isNamed(usage.takers, seen)

/**
 * Whether a call with `args` may resolve to the overload with this signature. A call without arguments always may:
 * where the catalog names a function `f`, our catalog query writes the call as `f()`, whatever its real arguments.
 */
export const mayResolve = (
  { isVariadic, required, types }: Signature,
  args: ReadonlyArray<Argument>,
  usageOf: (type: number) => TypeUsage | undefined,
  seen: Seen
): boolean => {
  if (args.length === 0) return true
  if (args.length < required || (args.length > types.length && !isVariadic)) return false
  return types.slice(0, args.length).every((type, at) => {
    const usage = usageOf(type)
    return args[at] !== "typed" || usage?.isCastTo === true || mayHave(usage, seen)
  })
}
