/** Random queries that read few columns, most of them in a place that their plan does not print. */
import type { Dice } from "./dice.ts"
import { keys, range, tables } from "./schemas.ts"

export const make = ({ oneOf, pick, upTo }: Dice): string => {
  const at = upTo(tables.length)
  const [own, other] = [tables[at % tables.length], tables[(at + 1) % tables.length]]
  const key = () => pick(keys)
  const among = (value: string) => `(${value} in (select u.${key()} from ${other} u where u.v > 40) or t.id = 1)`
  const from = `select t.id as few from ${own} t`
  return oneOf(
    () => `select count(*) as few from ${own} t ${pick(["", `where t.${key()} = ${upTo(range)}`])}`,
    () => `${from} join ${other} u on u.${key()} = t.${key()} where u.v > 30`,
    () => `${from} where to_jsonb(t) ->> 'x' > '3'`,
    () => `select row_to_json(t)::text as few from ${own} t`,
    () => `${from} where ${among(`t.${key()}`)}`,
    () => `${from} where not exists (select from ${other} u where u.${key()} = t.${key()}) or t.id = 1`,
    () => `${from} where ${among(`(${pick(["to_jsonb(t)", "to_jsonb(t.*)", "t.to_jsonb"])} ->> 'x')::int`)}`,
    () => `select t.id as few from (select * from ${own}) t (id, first, second) where ${among("t.second")}`,
    () =>
      `select t.id as few from (select 0 id, 0 e, 0 f, 0 g, '' h, 0 i union all table ${own}) t where ${among("t.f")}`,
    () => `select t.id as few from (${own} cross join (select) u) t (id, first, second) where ${among("t.second")}`,
    () => `${from} where (t.${key()}, 1) < (select min(u.${key()}), 2 from ${other} u where u.id > t.id)`,
    () => `${from} where t.v > (select count(*) from ${other} u where u.${key()} = t.${key()})`,
    () => `${from} where t.${key()} > 1 and exists (select from ${other} u where u.v > 20)`,
    () => `select t.id + t.${key()} as few from ${own} t where exists (select from ${other} u where u.v > 20)`,
    () =>
      `${from}, lateral (values (${pick(["t.x", "(to_jsonb(t) ->> 'x')::int"])}), (t.y)) l (n) where l.n = ${upTo(range)}`,
    () => `${from}, lateral (select from ${other} u ${pick(["limit", "offset"])} t.${key()}) l`,
    () => `${from}, some_of(t.${key()}) l`,
    () => `select id, rank() over (order by ${key()}) as few from ${own}`,
    () => `select distinct on (${key()}) 1 as few from ${own}`,
    () => `select u.id as few from (select id, x from ${own}) t natural join (select id, y as x from ${other}) u`
  )
}
