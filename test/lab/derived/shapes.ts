/**
 * Random queries of four shapes whose rules the general ones seldom reach: a subquery with a test, a page with an inner
 * join, scans with several equalities, and a join with a subquery's column. Each has an alias of its own, by which a slip asks for it.
 */
import type { Dice } from "./dice.ts"
import type { Query } from "./queries.ts"
import { keys, range, tables } from "./schemas.ts"

export const make = ({ chance, oneOf, pick, upTo }: Dice): Query => {
  const parameters: Array<unknown> = []
  const parameter = (value: unknown = upTo(range)) => `$${parameters.push(value)}`
  const key = (t: string) => `${t}.${pick(keys)}`
  const nullable = (t: string) => `${t}.${pick(["r", "x", "y"])}`
  // Each scan has another table, since one scan of a whole table would cover the mistakes of another.
  let scans = upTo(tables.length)
  // The last table has partitions or a child, and few joins narrow it.
  const count = chance(0.25) ? tables.length : tables.length - 1
  const stored = () => tables[scans++ % count]
  const equality = (t: string) =>
    oneOf(
      () => `${key(t)} = ${parameter()}`,
      () => `${key(t)} in (${parameter()}, ${parameter()}, ${upTo(range)})`,
      () => `${t}.s in ('s1', 's2', 'S3', 's${upTo(range)}')`
    )
  const filter = (t: string) => (chance(0.5) ? equality(t) : pick(["true", `${t}.v > ${upTo(70)}`]))

  const tested = (): Query => {
    const [own, isJoined] = [stored(), chance(0.25)]
    const joined = isJoined ? `left join ${stored()} j on j.id = ${key("t0")}` : ""
    const outer = () => (chance(0.15) ? `${parameter(chance(0.5) ? null : 1)}::int` : nullable(isJoined ? "j" : "t0"))
    const hasInner = chance(0.25)
    const from = `from ${stored()} tested ${hasInner ? `${pick(["left", "left", ""])} join ${stored()} k on ${key("k")} = ${key("tested")}` : ""}`
    const inner = () => nullable(hasInner ? "k" : "tested")
    const rest = () => `${from} where ${chance(0.2) ? `${key("tested")} = ${key("t0")}` : filter("tested")}`
    const not = pick(["", "not"])
    if (chance(0.1)) {
      const union = `select ${parameter()}::int as x, v from ${own} union all select x, v from ${stored()}`
      const text = `select * from (${union}) as branches where v > 90 or x = any (array(select y from ${stored()} tested))`
      return { text, parameters, page: undefined }
    }
    // A null on the left makes it matter whether the subquery has any row.
    if (chance(0.1)) {
      const left = chance(0.3) ? `${parameter(null)}::int` : "t0.x"
      const test = `${left} ${not} in (select y from ${stored()} sparse where v > 90)`
      return {
        text: `select ${pick(["t0.v", "t0.x"])}, ${test} from ${own} t0 where ${equality("t0")}`,
        parameters,
        page: undefined
      }
    }
    const test = oneOf(
      () => `${not} exists (select 1 ${rest()} and ${inner()} = ${outer()} ${pick(["", "", "limit 1"])})`,
      () => `${not} exists (select ${rest()} and ${inner()} = ${outer()} and tested.s = t0.s)`,
      () =>
        `exists (select from ${stored()} tested left join ${stored()} k on ${key("k")} = ${key("t0")} and ${equality("k")} where ${equality("tested")})`,
      () => `${outer()} ${not} in (select ${pick(["", "", "distinct"])} ${inner()} ${rest()})`,
      () => `${outer()} ${not} in (select ${inner()} ${rest()})`,
      () => `${outer()} ${not} in (select ${inner()} ${rest()} order by 1 limit 2)`,
      () => `t0.s ${not} in (select tested.s ${rest()})`,
      () => `(${outer()}, t0.y) ${not} in (select ${inner()}, tested.y ${rest()})`,
      () => `${outer()} ${pick(["= any", "= any", "<> all", "> any", "= all"])} (select ${inner()} ${rest()})`,
      () => `${outer()} ${pick(["= any", "<> all"])} (array(select ${inner()} ${rest()}))`
    )
    const select = `select t0.id, t0.r, t0.x, t0.y, t0.s, t0.v`
    const text = oneOf(
      () => `${select}, ${test} from ${own} t0 ${joined} where ${equality("t0")}`,
      () => `select t0.v, ${test} from ${own} t0 ${joined} where ${equality("t0")}`,
      () => `${select} from ${own} t0 ${joined} where ${equality("t0")} and (t0.v > 80 or ${test})`,
      () => `${select} from ${own} t0 ${joined} where ${equality("t0")} or ${test}`
    )
    return { text, parameters, page: undefined }
  }

  const paged = (): Query => {
    const on = key("t0")
    const rest = `from ${stored()} t0 join ${stored()} paged on paged.${pick(["id", "id", "x"])} = ${on}
      where ${chance(0.6) ? equality("t0") : "true"} and ${pick(["true", "paged.r > 2", "paged.y < t0.v"])}`
    const order = pick(["t0.id, paged.id", "paged.y, t0.id, paged.id"])
    const text = `select ${pick([on, on, "paged.id"])}, t0.v, paged.v, paged.s ${rest} order by ${order} limit ${upTo(3)}`
    return { text, parameters, page: undefined }
  }

  const several = (): Query => {
    const some = (t: string): string =>
      oneOf(
        () => equality(t),
        () => `${equality(t)} and ${equality(t)}`,
        () => `(${equality(t)} or ${equality(t)})`,
        () => `(${equality(t)} or ${equality(t)} and ${equality(t)}) and (${equality(t)} or ${nullable(t)} is null)`
      )
    const text = `select t0.v, several.v, u.v from ${stored()} t0 join ${stored()} several on ${key("several")} = ${key("t0")}
      left join ${stored()} u on ${key("u")} = ${key("several")} where ${some("t0")} and ${chance(0.6) ? some("several") : "true"}`
    return { text, parameters, page: undefined }
  }

  const origins = (): Query => {
    const select = (t: string) =>
      `select ${key(t)} as one, ${chance(0.15) ? pick([`${t}.x + 1`, "3"]) : key(t)} as other, ${t}.s, ${t}.v from ${stored()} ${t} where ${equality(t)}`
    const source = oneOf(
      () => `${select("t1")} order by t1.id limit 3`,
      () => `${select("t1")} ${pick(["union all", "union all", "union", "except"])} ${select("t2")}`,
      () => `(${select("t1")} order by t1.id limit 3) union all ${select("t2")}`
    )
    const on = pick([
      `${key("u")} = origins.one`,
      `${key("u")} = origins.other`,
      "u.s = origins.s",
      "u.s = 's' || origins.one"
    ])
    const text = `select ${pick(["u.v", "u.v, origins.*"])} from (${source}) as origins ${pick(["", "left"])} join ${stored()} u on ${on}`
    return { text, parameters, page: undefined }
  }

  return oneOf(tested, tested, paged, several, origins)
}
