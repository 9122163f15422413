/** `LISTEN`, if the SQL client has it. That of `@effect/sql-pg` takes the connection for it from its pool. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import type * as SqlClient from "effect/sql/SqlClient"
import * as Pool from "../../tables/connection/Pool.ts"

interface Listening {
  readonly listen: (channel: string) => Effect.Effect<Queue.Dequeue<unknown, unknown>, unknown, Scope.Scope>
}

const hasListen = (sql: SqlClient.SqlClient): sql is SqlClient.SqlClient & Listening =>
  "listen" in sql && "config" in sql

/** Whether the client can listen and still have a connection left for its queries. */
export const isPossible = (sql: SqlClient.SqlClient): Effect.Effect<boolean> =>
  hasListen(sql) ? Effect.map(Pool.hasOneConnection(sql), (hasOne) => !hasOne) : Effect.succeed(false)

/**
 * Runs `wake` for each notification, and ends when there has been none for `idleTimeout` milliseconds: a connection can
 * be lost without an error. Never ends if the client cannot listen.
 */
export const untilIdle = Effect.fnUntraced(function* (
  sql: SqlClient.SqlClient,
  channel: string,
  idleTimeout: number,
  wake: Effect.Effect<unknown>
): Effect.fn.Return<void, unknown, Scope.Scope> {
  if (!hasListen(sql)) return yield* Effect.never
  const notifications = yield* sql.listen(channel)
  while (Option.isSome(yield* Effect.timeoutOption(Queue.takeAll(notifications), idleTimeout))) yield* wake
}, Effect.scoped)
