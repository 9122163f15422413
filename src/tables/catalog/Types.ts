/**
 * The catalog query for the types that change a comparison without a sign in the plan. A plan shows `$1::text::zip` as
 * `($1)::text`, although the domain `zip` may cut the text, or give it a collation that ignores case. A statement with
 * such a type may match other rows than its plan's equalities say, so the cache must not rely on those.
 */
import { isUserDefined, looseCollations } from "./CatalogVersion.ts"

/**
 * A type `converts` if a cast to it may change a value, and `collates` if it has a collation under which different
 * texts are equal. A domain, an array and a row have the traits of their parts.
 */
export type Trait = "converts" | "collates"

/** A name by which a statement can use a type with a trait: the type's own, or that of a routine that uses the type. */
export interface Carrier {
  readonly name: string
  readonly kind: "type" | "function" | "operator"
  readonly trait: Trait
  /** Changes when a domain is replaced. It is empty for all others. */
  readonly version: string
}

export interface Types {
  readonly carriers: ReadonlyArray<Carrier> | null
  /** The columns of tables that have the trait `collates`. */
  readonly looseColumns: ReadonlyArray<readonly [relation: number, column: string]> | null
}

const attributes = `pg_attribute join pg_class as c on c.oid = attrelid and ${isUserDefined("attrelid")} and attnum > 0 and not attisdropped`

export const query = `(with recursive traits (type, trait) as (
    select oid, 'converts' from pg_type where ${isUserDefined()} and typtype = 'd'
      and not (typbasetype = any ('{text, varchar}'::regtype[]) and typtypmod < 0)
    union select oid, 'collates' from pg_type where ${isUserDefined()} and typcollation in (${looseCollations})
    union select reltype, 'collates' from ${attributes} where attcollation in (${looseCollations}) and reltype <> 0
    union select whole, trait from traits join (
      select oid, typbasetype from pg_type where ${isUserDefined()} and typtype = 'd'
      union all select typarray, oid from pg_type where ${isUserDefined()} and typarray <> 0
      union all select reltype, atttypid from ${attributes} where ${isUserDefined("atttypid")} and reltype <> 0
    ) as parts (whole, part) on part = type
  ), uses as (
    select p.oid, proname, type, trait from pg_proc as p
      cross join unnest(coalesce(proallargtypes, proargtypes::oid[]) || prorettype) as used (type) join traits using (type)
    where ${isUserDefined("p.oid")}
  ) select json_build_object(
    'carriers', (select json_agg(carrier) from (
      select typname, 'type', trait, case typtype when 'd' then type::text else '' end from traits join pg_type on oid = type
      union select proname, 'function', trait, '' from uses
      union select oprname, 'operator', trait, '' from uses join pg_operator on oprcode::oid = uses.oid
    ) as carrier (name, kind, trait, version)),
    'looseColumns', (select json_agg(json_build_array(attrelid::bigint, attname)) from ${attributes}
      where exists (${looseCollations}) and relkind in ('r', 'p', 'm', 'f')
        and (attcollation in (${looseCollations}) or atttypid in (select type from traits where trait = 'collates')))))`
