/** Random queries that call overloads, casts and immutable wrappers, of which only some read a table or a setting. Others read a view. */
import type { Dice } from "./dice.ts"

const reading = (signature: string) =>
  `create function ${signature} returns int language plpgsql stable as 'begin return (select sum(v) from b); end'`

const immutable = (signature: string, result: string, value: string) =>
  `create function ${signature} returns ${result} language sql immutable as $$ select ${value} $$`

/** A view that narrows by a column, so that a plan is wrong once it is replaced. */
export const viewBy = (column: string): string =>
  `create or replace view some_rows as select ${column} as key, v from a`

export const sql: ReadonlyArray<string> = [
  "create type pair as (first int, second int); create domain pairs as pair[]",
  immutable("weight(int)", "int", "$1"),
  reading("weight(pair)"),
  reading("weight(int, int)"),
  reading("number_of(pair)"),
  "create cast (pair as int) with function number_of as implicit",
  immutable("some_pair()", "pair", "null::pair"),
  immutable("plain(text)", "text", "concat_ws('', $1, null)"),
  immutable("first_key()", "int", "nullif(current_setting('app.key', true), '')::int"),
  viewBy("x"),
  "grant select on some_rows to public"
]

export const make = ({ pick, upTo }: Dice, range: number): string => {
  const from = `from ${pick(["a", "d"])} t`
  const call = pick([
    "weight(t.v)",
    "weight(t.v, 1)",
    "weight(row(t.v, 1))",
    "(select weight(u) from (select 1, 2) u)",
    "weight(some_pair())",
    "weight((null::pairs)[1])",
    "abs(some_pair())",
    "plain(t.s)"
  ])
  return pick([
    `select ${call} as called ${from} where t.x = ${upTo(range)}`,
    `select ${call} as called ${from} where t.x = ${upTo(range)}`,
    `select t.v as called ${from} where t.s = plain('s${upTo(range)}')`,
    `select t.v as called ${from} where t.x = first_key()`,
    `select t.v as called from some_rows t where t.key = ${upTo(range)}`
  ])
}
