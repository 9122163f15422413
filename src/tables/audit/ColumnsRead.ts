/**
 * Asks PostgreSQL whether a load's queries read a table's `ignoredColumns`, for audits in tests. A query is only
 * planned, with the table hidden behind a `WITH`, so the answer needs no rows.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Ask } from "../../cache/audit/IgnoredColumns.ts"
import { driverErrorOf, type Failure, hasCode } from "../connection/Pool.ts"
import { identifier } from "../declare/Quote.ts"
import type { Rule } from "../declare/Rule.ts"
import * as Replay from "./Replay.ts"
import * as Shadows from "./Shadows.ts"

const marker = "ghostdb.ignored_column"

/** An expression for a column that shows in a plan, unless the planner finds that nothing needs the column. */
const marked = (column: string) =>
  `case when current_setting('${marker}', true) is null then r.${identifier(column)} end as ${identifier(column)}`

/** The codes by which PostgreSQL refuses a query's text, and not the role that has sent it. */
const invalidQueryCodes = /^42(?!501)/

/**
 * The message with which PostgreSQL has refused a query. It is empty if there is a plan, and undefined after any other
 * failure.
 */
const refusalOf = (plan: Result.Result<unknown, Failure>) => {
  if (Result.isSuccess(plan)) return ""
  return hasCode(plan.failure, invalidQueryCodes) ? String(driverErrorOf(plan.failure)) : undefined
}

/**
 * Whether a query reads some `columns` of a table. It does if its plan needs them, or if PostgreSQL refuses the query
 * differently without them. A query that groups by the primary key is refused either way, for the first other column
 * that it selects. These columns are then put first, so that `select *` is refused for one of them.
 */
const reads = Effect.fnUntraced(function* (
  { parameters, run, text, undo }: Replay.Query,
  table: Shadows.Table,
  columns: ReadonlyArray<string>
) {
  const planWith = (list: ReadonlyArray<string>) =>
    run(`explain (verbose, costs off) ${Shadows.withColumns(text, table, list)}`, parameters).pipe(
      Effect.tapError(() => undo),
      Effect.result
    )
  const others = table.columns.filter((column) => !columns.includes(column)).map(identifier)
  const plan = yield* planWith(table.columns.map((column) => (columns.includes(column) ? marked : identifier)(column)))
  if (Result.isSuccess(plan) && JSON.stringify(plan.success).includes(marker)) return true
  const whole = Result.isSuccess(plan) ? plan : yield* planWith([...columns.map(identifier), ...others])
  const refusals = [whole, yield* planWith(others)].map(refusalOf)
  return !refusals.includes(undefined) && refusals[0] !== refusals[1]
})

const examine = Effect.fnUntraced(function* (query: Replay.Query) {
  for (const table of query.named) {
    const ignored = table.ignored.filter((column) => table.columns.includes(column))
    if (ignored.length === 0 || !(yield* reads(query, table, ignored))) continue
    const columns = yield* Effect.filter(ignored, (column) => reads(query, table, [column]))
    if (columns.length > 0) return { table: table.shown, columns }
  }
  return undefined
})

/** Makes the function that asks about a load's columns. `rules` are the outbox's declared tables. */
export const make =
  (replay: Replay.Replay, rules: ReadonlyArray<Rule>): Ask =>
  (sent, tags) => {
    const declared = Replay.declaredBy(tags, rules).filter(({ ignored }) => ignored.length > 0)
    return declared.length > 0 ? replay(sent, declared, examine) : Effect.succeed(undefined)
  }
