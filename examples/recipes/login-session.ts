/**
 * A login session on Effect SQL. The cache and the log get only the token's hash. The session's end is compared
 * after the read, since a cached query with `now()` would not notice that time passes. The query has `reads` only so
 * that it also works with the outbox.
 */
import { Clock, Effect, Redacted, Schema } from "effect"
import { SqlClient, SqlSchema } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"

export const sessionRows = PgCache.table("sessions", { token: "secret" }) // for PgCache.layer

const Session = Schema.Struct({ user_id: Schema.Number, ends: Schema.Number })

export const makeSessions = Effect.gen(function* () {
  const sql = yield* SqlClient.SqlClient
  const select = SqlSchema.findAll({
    Request: Schema.String,
    Result: Session,
    execute: (token) => sql`select user_id, 1000 * date_part('epoch', expires_at) as ends
      from sessions where token = ${token}`
  })
  const find = (token: Redacted.Redacted<string>) => select(Redacted.value(token))
  const sessionsOf = yield* PgCache.query("session", find, {
    args: Schema.Redacted(Schema.String),
    schema: Schema.Array(Session),
    ttl: "1 hour",
    reads: (token) => [sessionRows.where({ token })]
  }).bound

  const byToken = Effect.fnUntraced(function* (token: Redacted.Redacted<string>) {
    const rows = yield* sessionsOf(token)
    const time = yield* Clock.currentTimeMillis
    return rows.find(({ ends }) => ends > time)
  })
  return { byToken }
})
