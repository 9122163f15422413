/**
 * The PL/pgSQL that fails a migration for a mistake in the table and columns that the user has declared, with the
 * remedy. It needs the variables `root`, which is the declared table, and `step`. The errors for missing names have
 * PostgreSQL's own codes, by which drivers classify them.
 */
import { literal } from "../declare/Quote.ts"
import { membersOf } from "./Triggers.ts"

export interface Subject {
  /** The beginning of each message, such as `GhostDB outbox: Outbox.table`. */
  readonly who: string
  /** An expression for the table's name. */
  readonly table: string
}

/** A name in lower case and without underscores, as SQL, so that the error can suggest `org_id` for `orgId`. */
const normalized = (name: string) => `lower(replace(${name}, '_', ''))`

const spellingAdvice = "Name it as PostgreSQL does, without quotes and in its exact case"

/** The `name` of each column that the table lacks, and the column that may be `meant`. */
const missingColumns = (names: string): string => `select name, (select min(attname::text) from pg_attribute
      where attrelid = root and ${normalized("attname")} = ${normalized("name")}) as meant
    from unnest(${names}) as name
    where not exists (select from pg_attribute where attrelid = root and attname = name)`

/** A condition that spares the search if no column is given, or the server has no virtual columns. */
const mayBeVirtual = (columns: string) =>
  `cardinality(${columns}::name[]) > 0 and current_setting('server_version_num')::int >= 180000`

/** The `attname` of each virtual column among these, which a trigger sees as null. */
const virtualColumns = (
  columns: string
): string => `select attname from (${membersOf("root")}) as members, lateral (select attname from pg_attribute
    where attrelid = member and attname = any (${columns}) and attgenerated = 'v' offset 0) as virtual
  where ${mayBeVirtual(columns)}`

/** The `attname` of each virtual column that is computed from an ignored one, and is not ignored itself. */
const computedFrom = (ignored: string): string => `select computed.attname from pg_attribute as computed
    join pg_attrdef on (adrelid, adnum) = (computed.attrelid, computed.attnum)
    join pg_depend on classid = 'pg_attrdef'::regclass and objid = pg_attrdef.oid and refclassid = 'pg_class'::regclass
    join pg_attribute as source on (source.attrelid, source.attnum) = (refobjid, refobjsubid)
    where ${mayBeVirtual(ignored)} and computed.attrelid = root and computed.attgenerated = 'v'
      and source.attname = any (${ignored}) and computed.attname <> all (${ignored})`

const missingTable = `Create it before this migration. ${spellingAdvice}, and give the option schema if the search_path does not find it`

export const checkTable = ({ table, who }: Subject, remedy = missingTable): string => `
  if root is null then
    raise undefined_table using message = ${literal(`${who} names the table `)} || ${table}
      || ${literal(`, which does not exist. ${remedy}`)};
  end if;`

/**
 * `columns` and `ignored` are expressions for arrays of names. A trigger sees a virtual column as null, so it can
 * neither record one, nor notice a change of one that is computed from an ignored column.
 */
export const checkColumns = ({ table, who }: Subject, columns: string, ignored: string): string => `
  for step in ${missingColumns(`${columns} || ${ignored}`)}
  loop
    raise undefined_column using message = ${literal(`${who} names the column "`)} || step.name || '", which the table '
      || ${table} || ' lacks. ${spellingAdvice}' || coalesce(': "' || step.meant || '"', '');
  end loop;
  for step in ${virtualColumns(columns)} loop
    raise exception using message = ${literal(`${who} names the virtual column "`)} || step.attname || '" of ' || ${table}
      || ', which is null in a trigger. Make it stored, or name the columns that it is made of';
  end loop;
  for step in ${computedFrom(ignored)}
  loop
    raise exception using message = ${literal(`${who} ignores a column of `)} || ${table}
      || ' from which the virtual column "' || step.attname || '" is computed. Put both into ignoredColumns, or neither';
  end loop;`
