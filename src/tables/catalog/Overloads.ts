/**
 * Rules out the overloads, casts and comparisons that a statement cannot call, since it has no value of their types.
 * Otherwise one volatile overload would keep every query with a function of that name out of the cache.
 *
 * PostGIS has an immutable `ST_SRID(geometry)`, a volatile `ST_SRID(topogeometry)`, and a volatile implicit cast from
 * `topogeometry`. No plan tells which of them runs. But a value of a user's type must come from somewhere: a table with
 * such a column, a cast that names it, a function or an operator that gives it, or a parameter. Only an argument without
 * a type of its own, such as a string, can become one unnamed.
 */
import { type Argument, keyOf } from "../text/Words.ts"
import { isOwn } from "./CatalogVersion.ts"

/** Names of types, tables and functions, and symbols of operators. */
interface Spellings {
  readonly names: ReadonlyArray<string> | null
  readonly operators: ReadonlyArray<string> | null
}

/** A user's type by which an overload, a cast or a comparison may be ruled out. */
export interface Origin {
  readonly oid: number
  /** The type itself, and the arrays, domains, ranges and rows that hold it. */
  readonly holders: ReadonlyArray<number>
  /** What can produce a value of it, and what can consume one. */
  readonly givers: Spellings
  readonly takers: Spellings
  /** Whether an implicit cast makes it of another type. */
  readonly isCastTo: boolean
}

/** The input parameters of a function that shares its name. */
export interface Signature {
  readonly types: ReadonlyArray<number>
  readonly required: number
  readonly isVariadic: boolean
}

/** The condition that another function has the name of the row `p` of `pg_proc`. */
const isOverloaded = "exists (select from pg_proc as other where other.proname = p.proname and other.oid <> p.oid)"

/** An expression for the {@link Signature} of that row. It is null unless it is a plain function with overloads. */
export const signature = `case when prokind = 'f' and ${isOverloaded} then json_build_object('types', proargtypes::oid[]::bigint[],
  'required', pronargs - pronargdefaults, 'isVariadic', provariadic <> 0) end`

/** An expression for the types of that row's parameters and result. */
export const typesOfRoutine = "(coalesce(proallargtypes, proargtypes::oid[]) || prorettype)"

const spellings = (
  rows: string
) => `(select json_build_object('names', array_agg(distinct name) filter (where not is_operator),
  'operators', array_agg(distinct name) filter (where is_operator)) from spellings where origin = t.oid and ${rows})`

/** An expression for the {@link Origin}s of the types that the functions `p` use for which a condition holds. */
export const query = (condition: string): string => `(with recursive parts (whole, part) as (
    select coalesce((select reltype from pg_class where tableoid = classid and oid = objid), objid), refobjid from pg_depend
    where refclassid = 'pg_type'::regclass and ${isOwn("refobjid")} and classid in ('pg_type'::regclass, 'pg_class'::regclass)
    union select heir.reltype, parent.reltype from pg_inherits
      join pg_class as heir on heir.oid = inhrelid join pg_class as parent on parent.oid = inhparent
  ), holders (origin, holder) as (
    select oid, oid from pg_type where ${isOwn()} and typtype in ('b', 'c', 'e') and typcategory <> 'A' and oid = any (array(
      select distinct unnest(${typesOfRoutine}) from pg_proc as p join pg_language as l on l.oid = prolang
      where ${isOwn("p.oid")} and ${condition}
        and (${isOverloaded} or p.oid in (select castfunc from pg_cast union select oprcode from pg_operator where ${isOwn()}))))
    union select origin, whole from holders join parts on part = holder where whole <> 0
  ), uses as (
    select origin, p.oid, proname, at > cardinality(${typesOfRoutine}) - 1 or coalesce(proargmodes[at] in ('o', 'b', 't'), false) as gives
    from pg_proc as p cross join unnest(${typesOfRoutine}) with ordinality as used (holder, at) join holders using (holder)
    where ${isOwn("p.oid")}
  ), spellings (origin, name, is_operator, gives) as (
    select origin, typname, false, true from holders join pg_type on oid = holder
    union select origin, proname, false, gives from uses
    union select origin, oprname, true, gives from uses join pg_operator on oprcode::oid = uses.oid
  ) select json_agg(json_build_object('oid', oid::bigint, 'holders', holders, 'givers', ${spellings("gives")}, 'takers', ${spellings("not gives")},
    'isCastTo', exists (select from pg_cast where casttarget = t.oid and castcontext = 'i')))
  from (select origin as oid, array_agg(holder::bigint) as holders from holders group by origin) as t)`

/** What the texts that a statement reaches have shown so far. */
export interface Seen {
  readonly words: ReadonlySet<string>
  /** The runs of operators' characters. */
  readonly operators: ReadonlySet<string>
  /** The types of its parameters, and of the parameters and results of the functions whose code it runs. */
  readonly types: ReadonlySet<number>
}

const isSpelled = ({ names, operators }: Spellings, seen: Seen) =>
  names?.some((name) => seen.words.has(keyOf(name))) === true ||
  operators?.some((symbol) => seen.operators.values().some((run) => run.includes(symbol))) === true

/** Whether a statement may have a value of a type. Without an origin, as for PostgreSQL's own types, it always may. */
export const mayHave = (origin: Origin | undefined, seen: Seen): boolean =>
  origin === undefined || origin.holders.some((oid) => seen.types.has(oid)) || isSpelled(origin.givers, seen)

/** Whether anything in a statement may ask for a value of a type. */
export const mayNeed = (origin: Origin | undefined, seen: Seen): boolean =>
  origin === undefined || mayHave(origin, seen) || isSpelled(origin.takers, seen)

/** Whether a call may resolve to a function. Without arguments it may, since that is how the catalog spells any call. */
export const mayResolve = (
  { isVariadic, required, types }: Signature,
  given: ReadonlyArray<Argument>,
  originOf: (type: number) => Origin | undefined,
  seen: Seen
): boolean => {
  if (given.length === 0) return true
  if (given.length < required || (given.length > types.length && !isVariadic)) return false
  return types.slice(0, given.length).every((type, at) => {
    const origin = originOf(type)
    return given[at] !== "typed" || origin?.isCastTo === true || mayHave(origin, seen)
  })
}
