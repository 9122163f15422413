/**
 * Cached queries under the policies of `row-level-security.sql`, on Effect SQL. The tenant and the user make the
 * key, and the role is always the same. Every query must run in `asUser`, or it sees all rows.
 *
 * With the outbox, write `Outbox` for `PgCache`, and take its layers. Only then is the option `reads` needed, and
 * another program's write takes effect at the next poll.
 */
import { PgClient } from "@effect/sql-pg"
import { Effect, Layer, Redacted, Schema } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"

const User = Schema.Struct({ tenant: Schema.String, id: Schema.Number })
export type User = typeof User.Type

// With true, a setting ends with its transaction, so the pool's next user does not get it.
export const asUser = <A, E, R>(user: User, body: Effect.Effect<A, E, R>) =>
  Effect.flatMap(PgClient.PgClient, (sql) => {
    const settings = sql`select set_config('role', 'app_user', true),
      set_config('app.tenant_id', ${user.tenant}, true),
      set_config('app.user_id', ${String(user.id)}, true)`
    return sql.withTransaction(Effect.andThen(settings, body))
  })

const draftRows = PgCache.table("drafts", { author: "integer" })
const memberRows = PgCache.table("memberships", { user_id: "integer" })
const tables = [draftRows, memberRows]

const findDrafts = Effect.fn(function* (user: User) {
  const sql = yield* PgClient.PgClient
  const query = sql<{ title: string }>`select title from drafts order by title`
  return (yield* asUser(user, query)).map(({ title }) => title)
})
const draftsOf = PgCache.query("drafts", findDrafts, {
  args: User,
  schema: Schema.Array(Schema.String),
  ttl: "1 hour",
  reads: ({ id }) => [
    draftRows.where({ author: id }),
    memberRows.where({ user_id: id }) // for the policy
  ]
})
// This drops a user's other properties, which a key refuses.
export const listDrafts = ({ tenant, id }: User) => draftsOf({ tenant, id })

export const addDraft = (user: User, title: string) =>
  Effect.flatMap(PgClient.PgClient, (sql) =>
    asUser(user, sql`insert into drafts values (${user.tenant}, ${user.id}, ${title})`)
  )

const url = Redacted.make(process.env.DATABASE_URL ?? "")

export const Live = PgCache.layer(tables, { migrate: true }).pipe(Layer.provideMerge(PgClient.layer({ url })))
