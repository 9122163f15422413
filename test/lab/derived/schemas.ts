/** Random schemas, rows and writes. Each table and view has the same six columns, so any of them fits anywhere. */
import * as PgCache from "effect-ghostdb/PgCache"
import type { Dice } from "./dice.ts"
import * as Functions from "./functions.ts"

export const tables = ["a", "b", "c", "d"] as const
export const keys = ["id", "r", "x", "y"] as const
export const columns = [...keys, "s", "v"] as const

/** Keys have so many values, so that most joins find partners and most writes matter to somebody. */
export const range = 7

export type Row = Record<(typeof columns)[number], number | string | null>

export interface Schema {
  /** Creates the tables, a view, a policy, domains and functions in the first schema of the `search_path`. */
  readonly sql: string
  readonly declarations: ReadonlyArray<PgCache.Table | string>
}

const tableOf = (dice: Dice, name: string, isOdd: boolean, integer: () => string) => {
  const create = `create table ${name} (id ${integer()} primary key, r ${integer()}, x int, y int, s ${dice.pick(["text", "varchar(9)"])}, v int)`
  const indexes = ["r", "x", "y", "s", "x, y"]
    .filter(() => dice.chance(0.75))
    .map((key) => `create index on ${name} (${key})`)
  const partitions = [0, 1].map(
    (at) => `create table ${name}${at} partition of ${name} for values with (modulus 2, remainder ${at})`
  )
  const forms = [
    [`${create} partition by hash (id)`, ...partitions],
    [create, `create table ${name}0 () inherits (${name})`]
  ]
  return [...(isOdd ? dice.pick(forms) : [create]), ...indexes]
}

const declarationOf = (dice: Dice, name: string) => {
  const kinds = {
    id: "integer",
    r: "integer",
    x: "integer",
    y: "integer",
    s: dice.pick(["text", "secret"] as const)
  } as const
  return dice.chance(0.5)
    ? name
    : PgCache.table(name, Object.fromEntries(Object.entries(kinds).filter(() => dice.chance(0.9))))
}

/** What a plan does not print: domains that cut a text, and a collation that ignores case, if the server `hasIcu`. */
const unprinted = (hasIcu: boolean) => [
  `create collation any_case ${hasIcu ? "(provider = icu, locale = '@colStrength=secondary', deterministic = false)" : 'from "C"'}`,
  "create domain short as varchar(2); create domain shorter as short",
  "create domain caseless as text collate any_case; create domain nested as caseless",
  "create function cut(text) returns short language sql immutable as 'select $1::short'",
  `create table names (s text collate any_case); insert into names select 's' || at from generate_series(1, ${range}) at`,
  "create view named as select s, v from a union all select s, 0 from names"
]

export const make = (dice: Dice, hasIcu: boolean): Schema => {
  const policy = dice.pick([
    "x = current_setting('app.key')::int or y = current_setting('app.key')::int or v > 70",
    "r in (select id from a where x <> current_setting('app.key')::int)",
    "exists (select from a where a.id = c.r and a.v > 20)"
  ])
  // Casts between the types hide some conditions, so most schemas have one.
  const types = dice.pick([["int"], ["int"], ["int", "bigint", "smallint"]])
  const integer = () => dice.pick(types)
  const statements = [
    ...tables.flatMap((name) => tableOf(dice, name, name === "d", integer)),
    `create view w as select b.id, b.r, c.x, b.y, c.s, b.v + coalesce(c.v, 0) as v
      from b ${dice.pick(["left", "left", ""])} join c on c.${dice.pick(keys)} = b.${dice.pick(keys)}`,
    "create function total(bigint) returns int language plpgsql stable as 'begin return (select sum(v) from b where x = $1); end'",
    "create function kids(bigint) returns setof b language sql stable as 'select * from b where r = $1'",
    "create function some_of(bigint) returns setof int language sql stable as 'select generate_series(1, 9) limit $1'",
    `alter table c enable row level security; create policy own on c using (${policy})`,
    ...unprinted(hasIcu),
    ...Functions.sql,
    `grant select on ${tables}, w, names, named to public`
  ]
  return { sql: statements.join(";\n"), declarations: [...tables.map((name) => declarationOf(dice, name)), "names"] }
}

export const rowOf = (dice: Dice, id: number): Row => {
  const key = () => (dice.chance(0.1) ? null : dice.upTo(range))
  const s = dice.chance(0.1) ? null : `${dice.pick(["s", "s", "S"])}${dice.upTo(range)}`
  return { id, r: key(), x: key(), y: key(), s, v: dice.upTo(99) }
}

const literal = (value: Row["id"]) => (typeof value === "string" ? `'${value}'` : String(value))

export const insertion = (table: string, rows: ReadonlyArray<Row>): string =>
  rows.length === 0
    ? ""
    : `insert into ${table} values ${rows.map((row) => `(${columns.map((name) => literal(row[name]))})`)} on conflict do nothing`

/** A statement that changes a few rows. It may fail for a duplicate key. */
export const writeOf = (dice: Dice): string => {
  const [table, column, row] = [dice.pick(tables), dice.pick([...columns, "v"] as const), rowOf(dice, dice.upTo(range))]
  const where = `where ${dice.pick(["id", "id", "id", "x"])} = ${dice.upTo(range)}`
  const update = `update ${table} set ${column} = ${literal(row[column])} ${where}`
  return dice.pick([
    update,
    update,
    update,
    insertion(table, [row]),
    insertion(table, [row]),
    `delete from ${table} ${where}`
  ])
}
