/** A process with a layer's trusted tables and nothing that runs by itself, so a test decides when it checks the catalog. */

import { Effect } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, type GhostDBService, TestCluster } from "effect-ghostdb"
import type * as Outbox from "effect-ghostdb/Outbox"
import * as Service from "../../src/core/backend/Service.ts"
import * as Health from "../../src/outbox/check/Health.ts"
import * as Installation from "../../src/outbox/check/Installation.ts"
import * as TrustedTables from "../../src/outbox/check/TrustedTables.ts"
import * as Pool from "../../src/tables/connection/Pool.ts"
import * as Session from "../../src/tables/connection/Session.ts"
import { addOutbox } from "../support/outboxes.ts"
import { until } from "../support/until.ts"

export interface Options {
  /** By default, the process has a new client of the test's cluster. */
  readonly client?: GhostDBService
  readonly trustsRestarts?: boolean
}

/** A load that begins in the millisecond of another process's invalidation is not stored. */
const nextMillisecond = Effect.flatMap(Effect.sync(Date.now), (now) => until(() => Date.now() > now + 1))

export const guardedProcess = Effect.fnUntraced(function* (rules: ReadonlyArray<Outbox.Rule>, options: Options = {}) {
  const { trustsRestarts = false } = options
  const client = options.client ?? (yield* (yield* TestCluster).client({ deadline: "1 minute" }))
  const backend = Service.backendOf(client)
  const reader = Installation.reader(undefined, rules, trustsRestarts)
  const read = Effect.flatMap(SqlClient.SqlClient, (sql) => reader(Session.withoutTimeout(Pool.ofClient(sql))))
  const health = yield* Health.make(rules, 200)
  const guard = yield* TrustedTables.make({ rules, backend, health, installation: yield* read, trustsRestarts })
  const [all, cache] = [Effect.succeed(undefined), backend.context]
  yield* addOutbox({ all, warn: health.warn, clients: [cache], cache, tables: guard.tables })
  yield* Effect.andThen(guard.start(Effect.void), nextMillisecond)
  return {
    client,
    /** Checks the database of the caller's SQL client. */
    check: Effect.andThen(Effect.flatMap(read, guard.onChecked), nextMillisecond),
    run: <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.provideService(effect, GhostDB, client)
  }
})
