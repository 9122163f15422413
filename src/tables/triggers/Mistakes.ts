/**
 * The queries by which a migration finds a mistake in a declaration. They need the variable `root`, which is the
 * declared table. Their arguments are expressions for arrays of columns' names.
 */
import { membersOf } from "./Triggers.ts"

/**
 * An expression for a name in lower case and without underscores, so that the error can suggest `org_id` for `orgId`.
 */
const normalized = (name: string) => `lower(replace(${name}, '_', ''))`

/** The advice for a name that PostgreSQL does not find. */
export const exactly = "Name it as PostgreSQL does, without quotes and in its exact case"

/** The `name` of each column that the table lacks, and the column that may be `meant`. */
export const missingColumns = (names: string): string => `select name, (select min(attname::text) from pg_attribute
      where attrelid = root and ${normalized("attname")} = ${normalized("name")}) as meant
    from unnest(${names}) as name
    where not exists (select from pg_attribute where attrelid = root and attname = name)`

/** A condition that spares the search if no column is given, or the server has no virtual columns. */
const mayBeVirtual = (columns: string) =>
  `cardinality(${columns}::name[]) > 0 and current_setting('server_version_num')::int >= 180000`

/** The `attname` of each virtual column among these, which a trigger sees as null. */
export const virtualColumns = (
  columns: string
): string => `select attname from (${membersOf("root")}) as members, lateral (select attname from pg_attribute
    where attrelid = member and attname = any (${columns}) and attgenerated = 'v' offset 0) as virtual
  where ${mayBeVirtual(columns)}`

/** The `attname` of each virtual column that is computed from an ignored one, and is not ignored itself. */
export const computedFrom = (ignored: string): string => `select computed.attname from pg_attribute as computed
    join pg_attrdef on (adrelid, adnum) = (computed.attrelid, computed.attnum)
    join pg_depend on classid = 'pg_attrdef'::regclass and objid = pg_attrdef.oid and refclassid = 'pg_class'::regclass
    join pg_attribute as source on (source.attrelid, source.attnum) = (refobjid, refobjsubid)
    where ${mayBeVirtual(ignored)} and computed.attrelid = root and computed.attgenerated = 'v'
      and source.attname = any (${ignored}) and computed.attname <> all (${ignored})`
