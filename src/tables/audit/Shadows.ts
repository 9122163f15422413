/**
 * Rewrites a query so that it sees only some rows or columns of its tables. A `WITH` of a table's name hides that
 * table, so the query needs no parsing. It does not hide the table from views, functions and policies.
 */
import * as ColumnKinds from "../declare/ColumnKinds.ts"
import { identifier, literal, qualified } from "../declare/Quote.ts"
import * as Secrets from "../declare/Secrets.ts"
import * as TableTags from "../declare/TableTags.ts"

/** A table as {@link catalog} describes it. */
export interface Relation {
  readonly oid: string
  readonly schema: string
  readonly name: string
  /** Its name for a report. */
  readonly shown: string
  readonly columns: ReadonlyArray<string>
  /** The columns that are `NOT NULL`. */
  readonly required: ReadonlyArray<string>
  /** Whether its name without the schema means another table. */
  readonly hasNamesake: boolean
  /** Whether it has policies for row-level security, and whether they apply to this session. */
  readonly policies: "none" | "active" | "skipped"
  /** The table and those of which it is a partition or a child. */
  readonly family: ReadonlyArray<string>
  /** The foreign keys that refer to it: their table, and each of their columns with the column that it refers to. */
  readonly referrers: ReadonlyArray<{ readonly oid: string; readonly pairs: ReadonlyArray<readonly [string, string]> }>
}

const nameOf = (table: string, number: string) =>
  `(select attname from pg_attribute where attrelid = ${table} and attnum = ${number})`

/** An expression for a JSON array of the tables with these quoted names, which has null for each that is missing. */
export const catalog = (names: ReadonlyArray<string>): string => `(select json_agg((select json_build_object(
    'oid', t.oid::text, 'schema', nspname, 'name', relname, 'shown', t.oid::regclass::text,
    'columns', array(select attname from pg_attribute where attrelid = t.oid and attnum > 0 and not attisdropped order by attnum),
    'required', array(select attname from pg_attribute where attrelid = t.oid and attnotnull),
    'hasNamesake', coalesce(to_regclass(quote_ident(relname)) <> t.oid, false),
    'policies', case when not (relrowsecurity and exists (select from pg_policy where polrelid = t.oid)) then 'none'
      when row_security_active(t.oid) then 'active' else 'skipped' end,
    'family', array(with recursive family(id) as (
      select t.oid union select inhparent from family join pg_inherits on inhrelid = id) select id::text from family),
    'referrers', array(select json_build_object('oid', conrelid::text, 'pairs', array(
        select json_build_array(${nameOf("conrelid", "own")}, ${nameOf("confrelid", "other")}) from unnest(conkey, confkey) as pair(own, other)))
      from pg_constraint where contype = 'f' and confrelid = t.oid))
  from pg_class as t join pg_namespace as n on n.oid = relnamespace where t.oid = to_regclass(name)) order by place)
  from unnest(array[${names.map(literal).join(", ")}]) with ordinality as listed(name, place))::text`

/** A table that a load has declared. `where` is undefined if it has declared all rows. */
export interface Table extends Relation {
  readonly where: TableTags.Values | undefined
  /** The columns whose changes do not invalidate the load. */
  readonly ignored: ReadonlyArray<string>
}

const escaped = (text: string) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")

/** A pattern for the ways to write a name: in quotes, or, if that means the same, without them and in any case. */
const spellings = (name: string): string => {
  const bare = escaped(name).replace(/[a-z]/g, (letter) => `[${letter}${letter.toUpperCase()}]`)
  const unquoted = /[A-Z]/.test(name) ? "" : `|(?<![\\w$"\\x80-\\uffff])${bare}(?![\\w$"\\x80-\\uffff])`
  return `(?:${escaped(identifier(name))}${unquoted})`
}

const withSchema = ({ name, schema }: Relation) => new RegExp(`${spellings(schema)}\\s*\\.\\s*${spellings(name)}`, "g")

/** Whether a text may name a table, and names no other table that a `WITH` of that name would hide too. */
export const isIn = (text: string, table: Relation): boolean => {
  const name = spellings(table.name)
  if (!table.hasNamesake) return new RegExp(name).test(text)
  const rest = text.replace(withSchema(table), "")
  return rest !== text && !new RegExp(`(?<!\\.\\s*)${name}(?!\\s*\\.)`).test(rest)
}

/** The condition that the row `r` is declared. It compares the texts that the triggers make, so it has no secret. */
const isDeclared = (where: TableTags.Values): string =>
  Array.from(where, ([noted, values]) => {
    const { column, kind } = Secrets.columnOf(noted)
    const text = `(${ColumnKinds.textIn(`r.${identifier(column)}`, kind)})`
    return [
      `coalesce(${text}, ${literal(TableTags.ofNull)}) = any (array[${values.map(literal).join(", ")}]::text[])`,
      // The cut may have split the last character.
      ...values.filter(TableTags.mayBeTruncated).map((value) => `starts_with(${text}, ${literal(value.slice(0, -2))})`)
    ].join(" or ")
  }).join(" or ")

/**
 * Which rows of a table a query sees:
 *
 * - `all`: all rows, by a condition that the planner cannot tell from that of `declared`, so both get the same plan.
 * - `declared`: the rows that the load has named.
 * - `referred`: also the keys, with null in the other columns, of the rows that the query's tables refer to. A foreign
 *   key keeps such a row from vanishing unnoticed, so a load need not name it if it only relies on its being there.
 *   The row also keeps its own foreign keys that are `NOT NULL`, since a further join finds a row whatever they are.
 */
export type VisibleRows = "all" | "declared" | "referred"

/** The foreign keys by which these tables refer to a table. */
export const referrersOf = (table: Relation, tables: ReadonlyArray<Relation>) =>
  table.referrers.flatMap(({ oid, pairs }) =>
    tables.filter((from) => from.oid === oid).map((from) => ({ from, pairs }))
  )

const visibleRowsSql = (table: Table, visibleRows: VisibleRows, tables: ReadonlyArray<Table>): string => {
  const from = `from ${qualified(table.schema, table.name)} as r`
  if (table.where === undefined) return `select * ${from}`
  const declared = `((select ${visibleRows === "all"}) or ${isDeclared(table.where)})`
  const referrers = visibleRows === "referred" ? referrersOf(table, tables) : []
  if (referrers.length === 0) return `select * ${from} where ${declared}`
  const onward = tables.flatMap((other) =>
    referrersOf(other, [table]).flatMap(({ pairs }) => pairs.map(([own]) => own))
  )
  const keys = referrers
    .flatMap(({ pairs }) => pairs.map(([, key]) => key))
    .concat(onward.filter((column) => table.required.includes(column)))
  const columns = table.columns.map((column) => {
    const name = identifier(column)
    return keys.includes(column) ? `r.${name}` : `case when ${declared} then r.${name} end as ${name}`
  })
  const isReferred = referrers.map(({ from, pairs }) => {
    const equal = pairs.map(([own, key]) => `other.${identifier(own)} = r.${identifier(key)}`)
    return `exists (select from ${qualified(from.schema, from.name)} as other where ${equal.join(" and ")})`
  })
  return `select ${columns.join(", ")} ${from} where ${[declared, ...isReferred].join(" or ")}`
}

export interface Options {
  /** The declared tables that the query names. */
  readonly tables: ReadonlyArray<Table>
  /** Which rows of a table the query sees. A table without an answer is not hidden. */
  readonly visibleRows: (table: Table) => VisibleRows | undefined
  /** If this is given, the hidden tables have their rows in an order that it determines. */
  readonly seed?: number | undefined
}

/** Gives a query for the rows of `text`, each as the one column `ghostdb_row`, in which queries stand in for tables. */
const shadowTables = (text: string, replacements: ReadonlyArray<readonly [Relation, query: string]>) => {
  const shadows = new Map<string, string>()
  for (const [table, query] of replacements) {
    const name = identifier(table.name)
    if (shadows.has(name)) continue
    shadows.set(name, `${name} as not materialized (${query})`)
    text = text.replace(withSchema(table), () => name)
  }
  const before = shadows.size === 0 ? "" : `with ${[...shadows.values()].join(", ")} `
  return `${before}select ghostdb_row::text from (${text}\n) as ghostdb_row`
}

/** Rewrites a query so that it sees only some rows of its tables. */
export const withRows = (text: string, { seed, visibleRows, tables }: Options): string => {
  const order = seed === undefined ? "" : ` order by md5(r.ctid::text || '${seed}')`
  const replacements = tables.flatMap((table) => {
    const rows = visibleRows(table)
    return rows === undefined ? [] : [[table, visibleRowsSql(table, rows, tables) + order] as const]
  })
  return shadowTables(text, replacements)
}

/** Rewrites a query so that a table has these columns, which are expressions of its row `r`. */
export const withColumns = (text: string, table: Relation, columns: ReadonlyArray<string>): string =>
  shadowTables(text, [[table, `select ${columns.join(", ")} from ${qualified(table.schema, table.name)} as r`]])
