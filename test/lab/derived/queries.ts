/** Random queries on the schemas of `schemas.ts`. A third of them are pages in the style of an ORM. */
import * as Columns from "./columns.ts"
import type { Dice } from "./dice.ts"
import * as Functions from "./functions.ts"
import { columns, keys, range, tables } from "./schemas.ts"
import * as Shapes from "./shapes.ts"

export interface Query {
  readonly text: string
  readonly parameters: ReadonlyArray<unknown>
  /** For a query with a limit: the same without it, and how many of the first columns give its order. */
  readonly page: { readonly all: string; readonly keys: number } | undefined
}

type Scope = ReadonlyArray<string>

export const make = (dice: Dice): Query => {
  const { chance, oneOf, pick, upTo } = dice
  const parameters: Array<unknown> = []
  let aliases = 0
  const parameter = (value: unknown = upTo(range)) => `$${parameters.push(value)}`
  const key = () => pick(["id", ...keys])
  const column = (scope: Scope) => `${pick(scope)}.${key()}`
  const all = (t: string) => columns.map((name) => `${t}.${name}`).join(", ")
  const fresh = <A>(use: (alias: string) => A) => use(`t${++aliases}`)
  // Scans of different tables come first, since one scan of a whole table would cover the mistakes of another.
  let scans = upTo(tables.length)
  const stored = () => (chance(0.06) ? "w" : `${tables[scans++ % tables.length]}`)

  const comparison = (scope: Scope): string =>
    oneOf(
      () => `${column(scope)} = ${parameter()}`,
      () => `${column(scope)} = ${parameter()}`,
      () => `${column(scope)} = ${upTo(range)}`,
      () => `${column(scope)} is not distinct from ${parameter(chance(0.5) ? null : upTo(range))}`,
      () => `${column(scope)} in (${Array.from({ length: upTo(3) }, () => (chance(0.8) ? parameter() : upTo(range)))})`,
      () => `${column(scope)} = any (${parameter([upTo(range), upTo(range)])})`,
      () =>
        `${pick(scope)}.s ${oneOf(
          () => `= ${parameter(`s${upTo(range)}`)}`,
          () => `in ('s1', 's${upTo(range)}')`
        )}`,
      () => `(${comparison(scope)} ${pick(["or", "or", "and"])} ${comparison(scope)})`,
      () => `(${column(scope)} = ${parameter()} or ${pick([`${pick(scope)}.v > 60`, `${column(scope)} is null`])})`,
      () =>
        pick([
          `${column(scope)} not in (1, ${upTo(range)})`,
          `${column(scope)} is null`,
          `${column(scope)} is not distinct from ${column(scope)}`,
          `${column(scope)} = ${column(scope)}`,
          `coalesce(${column(scope)}, 1) = ${upTo(range)}`,
          `${pick(scope)}.v > ${upTo(60)}`
        ])
    )

  const scalar = (scope: Scope, depth: number): string =>
    chance(0.08)
      ? `total(${column(scope)})`
      : fresh(
          (t) =>
            `(select ${pick(["sum", "max"])}(${t}.v)::int from ${relation(depth)} ${t} where ${t}.${key()} = ${column(scope)})`
        )

  const filter = (scope: Scope, depth: number): string => {
    if (depth <= 0 || chance(0.6)) return comparison(scope)
    const from = (t: string) => `from ${relation(depth - 1)} ${t} where`
    return fresh((t) =>
      oneOf(
        () =>
          `${pick(["", "not"])} exists (select ${from(t)} ${t}.${key()} = ${column(scope)} and ${chance(0.4) ? filter([t], depth - 1) : true})`,
        () => `${column(scope)} ${pick(["in", "not in"])} (select ${t}.${key()} ${from(t)} ${filter([t], depth - 1)})`,
        () =>
          `${column(scope)} = (select max(${t}.${key()}) ${from(t)} ${comparison(chance(0.5) ? [t] : [t, ...scope])})`,
        () => `${column(scope)} = (select ${t}.${key()} ${from(t)} ${comparison([t])} order by 1 limit 1)`,
        () => `${scalar(scope, depth - 1)} > ${upTo(40)}`
      )
    )
  }

  const relation = (depth: number): string => (depth <= 0 || chance(0.55) ? stored() : subquery(depth))

  /** `by` is the scope to which a lateral subquery refers, or says that it has a parameter. */
  const subquery = (depth: number, by?: Scope | "narrowed"): string => {
    const [t, outer] = [fresh((alias) => alias), by === "narrowed" ? undefined : by]
    const where = () => {
      if (by !== undefined) return `where ${t}.${key()} = ${outer ? column(outer) : parameter()}`
      return chance(0.4) ? `where ${filter([t], depth - 1)}` : ""
    }
    const from = () => `from ${relation(depth - 1)} ${t} ${where()}`
    const sums = (x: string) =>
      `min(${t}.id) as id, max(${t}.r) as r, ${x} as x, count(*)::int as y, min(${t}.s) as s, sum(${t}.v)::int as v`
    const withValue = (v: string) => `${t}.id, ${t}.r, ${t}.x, ${t}.y, ${t}.s, ${v} as v`
    const limited = () =>
      `(select ${all(t)} ${from()} order by ${t}.${pick(["v", "x"])}, ${all(t)} limit ${upTo(3)} offset ${upTo(2) - 1})`
    return oneOf(
      limited,
      limited,
      () =>
        `(select ${all(t)} ${from()} ${pick(["union all", "union all", "union", "except", "intersect"])} select ${all(t)} ${from()})`,
      () =>
        `(select ${all(t).replace(`${t}.x`, `${parameter()}::int as x`)} ${from()} union all select ${all(t)} ${from()})`,
      () => `(select ${sums(`${t}.x`)} ${from()} group by ${pick([`${t}.x`, `${t}.x`, `rollup (${t}.x)`])})`,
      () => `(select ${sums(`min(${t}.x)`)} ${from()})`,
      () => `(select distinct on (${t}.x) ${all(t)} ${from()} order by ${t}.x, ${all(t)})`,
      () => `(select ${withValue(`sum(${t}.v) over (partition by ${t}.${key()})::int`)} ${from()})`,
      () => `(select ${withValue(scalar([t, ...(outer ?? [])], 0))} ${from()})`,
      () => `(with m as ${pick(["materialized", ""])} (select ${all(t)} ${from()}) select * from m)`,
      () => `(with recursive m as (select ${all("k")} from a k where k.x = ${upTo(range)}
        union select ${all("k")} from a k join m on k.${key()} = m.${key()}) select * from m)`,
      () =>
        fresh(
          (
            u
          ) => `(select ${t}.id, ${u}.r, ${u}.x, ${t}.y, ${u}.s, ${t}.v + coalesce(${u}.v, 0) as v from ${relation(depth - 1)} ${t}
          ${pick(["left", "left", "", "full"])} join ${relation(depth - 1)} ${u} on ${u}.${key()} = ${t}.${key()} ${where()})`
        ),
      () => (outer ? `kids(${column(outer)})` : `(select * from ${pick(tables)} renamed_${t} (x, id, y, r))`)
    )
  }

  const word = (rest = "") => parameter(`s${upTo(range)}${rest}`)

  /** A query whose plan does not print a collation or a cast. */
  const unprinted = (from = `select ${all("t0")} from ${stored()} t0`) =>
    oneOf(
      () => `${from} join names n on n.s = t0.s where n.s = ${word()}`,
      () => `${from} where t0.s = ${word()} and t0.s in (select s from names)`,
      () => `select v from named where s = ${word()}`,
      () => `${from} where t0.s = ${word()}::text::${pick(["caseless", "nested"])}`,
      () => `${from} where t0.s::caseless = ${word()}::text`,
      () => `${from} where t0.s = ${word("-1")}::text::${pick(["short", "shorter"])}`,
      () => `${from} where t0.s = any (array[${word("-1")}::text::short, ${word()}::text::short])`,
      () => `${from} where t0.s = cut(${word("-1")})`
    )

  /** A query with a join that a primary key makes needless. */
  const needless = (own = stored()) =>
    `select ${all("t0")} from ${own} t0 ${oneOf(
      () => `left join ${stored()} needless on needless.id = t0.${key()}`,
      () => `${pick(["left", ""])} join ${own} needless on needless.id = t0.id`
    )} where t0.${key()} = ${parameter()}`

  if (chance(0.08)) return { text: Functions.make(dice, range), parameters, page: undefined }
  if (chance(0.2)) return Shapes.make(dice)
  if (chance(0.12)) return { text: Columns.make(dice), parameters, page: undefined }
  if (chance(0.12)) return { text: chance(0.6) ? unprinted() : needless(), parameters, page: undefined }

  // A narrowed table and a subquery that is joined to it, or the other way round, show a wrong rule soonest.
  if (chance(0.3)) {
    const [isOuter, join] = [chance(0.5), `${pick(["", "", "left", "right"])} join`]
    const [first, second] = [isOuter ? stored() : subquery(1, "narrowed"), isOuter ? subquery(1) : stored()]
    const where = isOuter ? `where t0.${key()} = ${parameter()}` : ""
    const text = `select ${all("t0")}, ${all("u")} from ${first} t0 ${join} ${second} u on u.${key()} = t0.${key()} ${where}`
    return { text, parameters, page: undefined }
  }

  const isPage = chance(0.5)
  const depth = isPage ? 0 : 2
  const scope = ["t0"]
  let from = `${relation(depth)} t0`
  for (let joins = upTo(3) - (isPage ? 0 : 1); joins > 0; joins--) {
    const t = fresh((alias) => alias)
    const on = (own = key()) => `${t} on ${t}.${own} = ${column(scope)}`
    from +=
      isPage && chance(0.6)
        ? ` ${pick(["left", "left", "left", ""])} join ${pick(["a", "b", "c"])} ${on(pick(["id", "id", "id", "x"]))}`
        : oneOf(
            () => ` ${pick(["left", "left", "", "", "right", "full"])} join ${relation(depth)} ${on()}`,
            () => ` ${pick(["left", ""])} join ${relation(depth - 1)} ${on()} and ${comparison([t, ...scope])}`,
            () => ` ${pick(["left", "left", ""])} join lateral ${subquery(Math.max(depth, 1), scope)} ${t} on true`
          )
    scope.push(t)
  }
  const extras = Array.from({ length: upTo(3) - 1 }, () => scalar(scope, depth - 1))
  const where = chance(isPage ? 0.5 : 0.9) ? `where ${filter(chance(0.6) ? ["t0"] : scope, isPage ? 1 : 2)}` : ""
  const outputs = [...scope.filter((_, at) => at === 0 || chance(0.85)).map(all), ...extras]
  const rest = `from ${from} ${where}`

  if (isPage || chance(0.2)) {
    const order = [...(chance(0.3) ? [chance(0.3) ? scalar(scope, 0) : `${pick(scope)}.v`] : []), "t0.id"]
    const whole = `select ${order}, ${outputs} ${rest}`
    const text = `${whole} order by ${order.map((_, at) => at + 1)} limit ${upTo(3)} offset ${chance(0.3) ? upTo(2) : 0}`
    return { text, parameters, page: { all: whole, keys: order.length } }
  }
  const text = oneOf(
    () => `select ${outputs} ${rest}`,
    () => `select ${outputs} ${rest}`,
    () => `select distinct ${[column(scope), `${pick(scope)}.v`, ...extras]} ${rest}`,
    () => `select ${[column(scope), `sum(${pick(scope)}.v)`, ...extras.map((one) => `max(${one})`)]} ${rest}
      group by 1 ${pick(["", "having count(*) > 1", "order by 2, 1 limit 2"])}`,
    () => `select ${outputs}, sum(${pick(scope)}.v) over (${pick(["", `partition by ${column(scope)}`])}) ${rest}`,
    () => `select ${outputs}, generate_series(1, ${column(scope)} % 2) ${rest}`
  )
  return { text, parameters, page: undefined }
}
