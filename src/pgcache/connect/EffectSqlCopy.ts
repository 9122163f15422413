/** Copies a client of `@effect/sql-pg`, so that `PgCache.layer` has connections of its own with the same settings. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as SqlClient from "effect/sql/SqlClient"
import * as Clocks from "../../core/runtime/Clocks.ts"
import * as Pool from "../../tables/connection/Pool.ts"
import { limits, type PoolCopy } from "./Copy.ts"

const importPgClient = async () => {
  // A bundler accepts a missing package only in a `try`.
  try {
    const { layer } = await import("@effect/sql-pg/PgClient")
    return layer
  } catch {
    return undefined
  }
}

/** Gives undefined for any other SQL client, or if the copy cannot be made. */
export const of = Effect.fnUntraced(
  function* (sql: SqlClient.SqlClient, size: number) {
    const layer = "~@effect/sql-pg/PgClient" in sql ? yield* Effect.promise(importPgClient) : undefined
    if (layer === undefined) return undefined
    const made = layer({
      ...Object(sql).config,
      maxConnections: size,
      minConnections: 0,
      connectionTTL: limits.lifetime * 1000,
      multiplex: false,
      // The layer backs off by itself, and this hook is about the application's requests.
      connectRetrySchedule: undefined,
      onAcquire: undefined
    })
    const scope = yield* Scope.make()
    const pool = Pool.ofClient(Context.get(yield* Layer.buildWithScope(made, scope), SqlClient.SqlClient))
    const isOriginalSingle = yield* Pool.hasOneConnection(sql)
    return { pool, isOriginalSingle, close: Scope.close(scope, Exit.void) } satisfies PoolCopy
  },
  Effect.provideService(Clock.Clock, Clocks.real()),
  Effect.withTracerEnabled(false),
  Effect.orElseSucceed(() => undefined)
)
