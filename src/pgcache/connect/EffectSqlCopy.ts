/**
 * Copies a client of `@effect/sql-pg`: opens a second pool with the same settings. On that, `PgCache.layer` does not
 * queue behind the application's queries.
 */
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

/** Makes a copy with at most `size` connections. Gives undefined for any other SQL client, or if copying fails. */
export const of = Effect.fnUntraced(
  function* (sql: SqlClient.SqlClient, size: number) {
    const layer = "~@effect/sql-pg/PgClient" in sql ? yield* Effect.promise(importPgClient) : undefined
    if (layer === undefined) return undefined
    const made = layer({
      ...Object(sql).config,
      maxConnections: size,
      minConnections: 0,
      // Connections are replaced regularly, since one that stayed on a former primary would hear of no change.
      connectionTTL: limits.lifetime * 1000,
      multiplex: false,
      // `PgCache.layer` backs off by itself, and `onAcquire` is meant for the application's requests.
      connectRetrySchedule: undefined,
      onAcquire: undefined
    })
    const scope = yield* Scope.make()
    const pool = Pool.ofClient(Context.get(yield* Layer.buildWithScope(made, scope), SqlClient.SqlClient))
    // A client with one connection may lead to a PGlite, which takes no second. The caller checks that.
    const isOriginalSingle = yield* Pool.hasOneConnection(sql)
    return { pool, isOriginalSingle, close: Scope.close(scope, Exit.void) } satisfies PoolCopy
  },
  // The pool's timers follow the system's clock, even where a test has provided another.
  Effect.provideService(Clock.Clock, Clocks.real()),
  Effect.withTracerEnabled(false),
  Effect.orElseSucceed(() => undefined)
)
