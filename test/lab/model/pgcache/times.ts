/** Queries whose results follow `Date.now()`. Each gives a time, which must not be from before its read. */
import { Effect, Schema } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import type { History, Process } from "./History.ts"

/** A window has a row with a time for each step. Both are in milliseconds. */
const [window, step] = [10_000, 200]

const shift = 900_000

/** An interrupted statement would be cancelled, which may hit the next one on its connection. */
const select = (columns: string, parameter: number) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) =>
    sql.unsafe<{ time: number }>(`select ${columns} as time from items where org = 100`, [parameter])
  ).pipe(Effect.orDie, Effect.uninterruptible)

/** The reads of one process. They note a wrong answer in the history. */
export const make = (by: Process, history: History) => {
  const nextIn = (index: number) =>
    Effect.map(
      select(`($1::int8 * ${window} + generate_series(${step}, ${window}, ${step}))::float8`, index),
      (rows) => rows.find(({ time }) => time > Date.now())?.time ?? Number.MAX_SAFE_INTEGER
    )
  const next = PgCache.query("next time", nextIn, { args: Schema.Number, schema: Schema.Number })
  const around = PgCache.query("around the next time", (index: number) => next(index), { ttl: "1 hour" })
  const sent = PgCache.query("sent time", () =>
    Effect.map(select("$1::float8", Date.now() - shift), ([row]) => (row?.time ?? Infinity) + shift)
  )
  return Object.entries({ next, around, sent: () => sent() }).map(([name, query]) =>
    Effect.suspend(() => {
      const now = Date.now()
      return Effect.map(query(Math.floor(now / window)), (time) => {
        if (time < now) history.surprises.push(`${by.name}'s read of ${name} got a time that is ${now - time} ms past`)
      })
    })
  )
}
