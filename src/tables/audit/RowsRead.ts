/** Asks PostgreSQL whether a load's `where` covers the rows that its statements read, for audits in tests. */
import * as Effect from "effect/Effect"
import type { Ask, Difference } from "../../cache/audit/UndeclaredRows.ts"
import { hasCode } from "../connection/Pool.ts"
import { qualified } from "../declare/Quote.ts"
import type { Rule } from "../declare/Rule.ts"
import * as Secrets from "../declare/Secrets.ts"
import * as Narrowing from "./Narrowing.ts"
import * as Replay from "./Replay.ts"
import type * as Shadows from "./Shadows.ts"

/**
 * An expression for `Difference.state`, without the declarations. Each version of a row has its own `xmin` and `ctid`.
 */
const stateOf = (tables: ReadonlyArray<Shadows.Table>): string => {
  const versions = tables.map(
    ({ name, schema }) =>
      `(select coalesce(sum(('x' || left(md5(xmin::text || ctid::text), 15))::bit(60)::bigint), 0) from ${qualified(schema, name)})`
  )
  return `case when not exists (select from pg_locks where mode = 'RowExclusiveLock' and relation in (${tables.map(({ oid }) => oid).join(", ")})
    and database = (select oid from pg_database where datname = current_database())) then concat_ws(' ', ${versions.join(", ")}) end`
}

const examine = (seed: number) =>
  Effect.fnUntraced(function* ({ hasSettings, isLate, named, parameters, run, tables, text, undo }: Replay.Query) {
    // The hook of postgres.js gives null for all parameters if it does not know them.
    if (parameters.length > 0 && parameters.every((value) => value === null)) return undefined
    // Policies may show the application's sessions fewer rows than this one, unless the load has set them up itself.
    const maySeeMore = named.some(({ policies }) => policies === "skipped" || (policies === "active" && !hasSettings))
    if (maySeeMore || named.every(({ where }) => where === undefined)) return undefined
    let isSlow = false
    const evaluate: Narrowing.Evaluate = (expressions, zone) => {
      if (isSlow || isLate()) return Effect.succeed(undefined)
      const values = Replay.valuesOf(run, expressions, parameters)
      const inZone = () => Effect.tap(Effect.andThen(run(`set local timezone = '${zone}'`), values), () => undo)
      return Effect.catch(zone === undefined ? values : inZone(), (error) => {
        isSlow = hasCode(error, /^57014$/)
        return Effect.as(undo, undefined)
      })
    }
    const found = yield* Narrowing.tablesOf(evaluate, text, named, seed)
    if (found.length === 0) return undefined
    // The load may have taken a role that cannot read the tables of its earlier queries.
    const [rows] = yield* Effect.catchIf(
      Replay.valuesOf(run, [stateOf(tables)]),
      (error) => hasCode(error, /^42501$/),
      () => Effect.andThen(undo, Replay.valuesOf(run, [stateOf(named)]))
    )
    const values = named.map(({ where = new Map() }) => [...where].map((some) => some.flat().sort()).sort())
    return {
      tables: found.map(({ shown, where = new Map() }) => ({
        name: shown,
        columns: Array.from(where.keys(), (noted) => Secrets.columnOf(noted).column)
      })),
      state: rows ? JSON.stringify([rows, found.map(({ oid }) => oid), values]) : undefined
    } satisfies Difference
  })

/** Makes the function that asks about a load's rows. `rules` are the outbox's declared tables. */
export const make = (replay: Replay.Replay, rules: ReadonlyArray<Rule>): Ask => {
  let seed = 0
  return (sent, tags) => {
    const declared = Replay.declaredBy(tags, rules)
    const isNarrowed = declared.some(({ where }) => where !== undefined)
    return isNarrowed ? replay(sent, declared, examine(seed++)) : Effect.succeed(undefined)
  }
}
