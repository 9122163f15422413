/**
 * `LISTEN`, if the client is that of `@effect/sql-pg`. Replaced because the driver for Effect 4 gives a queue and not a
 * stream, and takes the connection from its pool.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import type * as SqlClient from "effect/sql/SqlClient"

interface Listening {
  readonly config: { readonly maxConnections?: number | undefined }
  readonly listen: (channel: string) => Effect.Effect<Queue.Dequeue<unknown, unknown>, unknown, Scope.Scope>
  /** Early versions of the driver lack this. */
  readonly poolStats?: Effect.Effect<{ readonly max: number }>
}

const hasListen = (sql: SqlClient.SqlClient): sql is SqlClient.SqlClient & Listening =>
  "listen" in sql && "config" in sql

/** Whether the client can listen and still have a connection left for its queries. */
export const isPossible = (sql: SqlClient.SqlClient): Effect.Effect<boolean> =>
  Effect.gen(function* () {
    if (!hasListen(sql)) return false
    return (sql.poolStats === undefined ? sql.config.maxConnections : (yield* sql.poolStats).max) !== 1
  })

/**
 * Runs `wake` for each notification, and ends when there has been none for `idleTimeout` milliseconds: a connection can
 * be lost without an error. Never ends if the client cannot listen.
 */
export const untilIdle = (
  sql: SqlClient.SqlClient,
  channel: string,
  idleTimeout: number,
  wake: Effect.Effect<unknown>
): Effect.Effect<void, unknown> =>
  Effect.gen(function* () {
    if (!hasListen(sql)) return yield* Effect.never
    const notifications = yield* sql.listen(channel)
    while (Option.isSome(yield* Effect.timeoutOption(Queue.takeAll(notifications), idleTimeout))) yield* wake
  }).pipe(Effect.scoped)
