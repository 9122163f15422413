/**
 * The catalog query for what a write to a table sets off: cascading foreign keys, and the code of triggers, rules,
 * defaults, constraints and policies. `Written.ts` follows these to the further tables that a statement may change.
 */
import { isUserDefined } from "./CatalogVersion.ts"

/** A foreign key by which a change of one table changes another. */
export interface Cascade {
  readonly from: number
  readonly to: number
  /** The columns whose update sets it off. It is null if that of any column may, as for a generated key. */
  readonly columns: ReadonlyArray<string> | null
}

/** Code that a write of a table runs. */
export interface Code {
  /** The table's oid. It is 0 for the constraint or the default of a domain, which any table may use. */
  readonly table: number
  /** Its SQL or PL/pgSQL. It is null for a rule, and for a trigger in another language. */
  readonly source: string | null
}

export interface SideEffects {
  readonly cascades: ReadonlyArray<Cascade> | null
  readonly code: ReadonlyArray<Code> | null
}

const cascades = `select json_agg(json_build_object('from', confrelid::bigint, 'to', conrelid::bigint,
    'columns', (select case when bool_and(attgenerated = '') then array_agg(attname) end from pg_attribute
      where attrelid = confrelid and attnum = any (confkey))))
  from pg_constraint where contype = 'f' and (confupdtype not in ('a', 'r') or confdeltype not in ('a', 'r'))`

/** Functions in C are left out of defaults, constraints and policies, since they are mostly generators of ids. */
const code = `select json_agg(json_build_object('table', owner::bigint, 'source', source)) from (
    select tgrelid, case when lanname = 'plpgsql' then prosrc end
    from pg_trigger join pg_proc as p on p.oid = tgfoid join pg_language as l on l.oid = prolang
    where ${isUserDefined("tgfoid")} and not tgname ^@ 'ghostdb_'
    union select ev_class, null from pg_rewrite where ${isUserDefined()} and ev_type <> '1'
    union select owner, quote_ident(proname) || '()'
    from (select tableoid, oid, adrelid from pg_attrdef union all select tableoid, oid, conrelid from pg_constraint
        union all select tableoid, oid, polrelid from pg_policy union all select tableoid, oid, tgrelid from pg_trigger
        union all select tableoid, oid, 0 from pg_type where typtype = 'd') as parts (class, part, owner)
      join pg_depend on (classid, objid, refclassid) = (class, part, 'pg_proc'::regclass)
      join pg_proc as p on p.oid = refobjid join pg_language as l on l.oid = prolang
    where ${isUserDefined("refobjid")} and lanname not in ('c', 'internal') and prorettype <> 'trigger'::regtype
  ) as code (owner, source)`

export const query = `json_build_object('cascades', (${cascades}), 'code', (${code}))`
