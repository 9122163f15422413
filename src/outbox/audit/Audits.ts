/** What an outbox adds to the audits of its cache. None of it runs unless the client comes from `GhostDB.audited`. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as AuditAll from "../../cache/audit/AuditAll.ts"
import * as UndeclaredTables from "../../cache/audit/UndeclaredTables.ts"
import * as Service from "../../core/backend/Service.ts"
import { warnOnce } from "../../core/backend/WarningLog.ts"
import { type GhostDB, tag } from "../../GhostDB.ts"
import * as ChildrenRead from "../../tables/audit/ChildrenRead.ts"
import * as ColumnsRead from "../../tables/audit/ColumnsRead.ts"
import * as Replay from "../../tables/audit/Replay.ts"
import * as RowsRead from "../../tables/audit/RowsRead.ts"
import * as TablesRead from "../../tables/audit/TablesRead.ts"
import * as TimeFunctions from "../../tables/audit/TimeFunctions.ts"
import * as Transformer from "../../tables/audit/Transformer.ts"
import type { Pool } from "../../tables/connection/Pool.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as Callers from "../../tables/driver/Callers.ts"
import * as Names from "../declare/Names.ts"

const noAsyncTrackingWarning =
  "GhostDB: the audit cannot follow promises in this runtime, so it may miss the tables of a query through Outbox.driver. Run the tests on Node.js, Bun or Deno"

/**
 * Connects the outbox's database to the audits. This is a separate layer so that it closes before the outbox, whose
 * scope takes no more work once it is closing.
 */
export const layer = <R>(
  rules: ReadonlyArray<Rule>,
  database: Effect.Effect<{ readonly pool: Pool }, never, R>
): Layer.Layer<never, never, GhostDB | R> =>
  Layer.effectDiscard(
    Effect.gen(function* () {
      if (rules.length === 0) return
      const [{ pool }, { context }] = [yield* database, Service.backendOf(yield* tag)]
      const tables = rules.filter(({ kinds }) => kinds !== undefined)
      const replay = Replay.make(pool)
      const ask = TablesRead.make(pool, tables.map(Names.table))
      yield* UndeclaredTables.watch(context, {
        observe: (load, onStatement) =>
          Callers.observe(Transformer.observe(load, onStatement), warnOnce(context, noAsyncTrackingWarning)),
        ask,
        rows: { tables: tables.map(Names.table), ask: RowsRead.make(replay, tables) },
        askColumns: ColumnsRead.make(replay, tables),
        askChildren: ChildrenRead.make(pool, ask, tables),
        clockIn: TimeFunctions.firstOf,
        hasTables: tables.length > 0,
        stores: rules.flatMap(({ store }) => store ?? [])
      })
      // Once the outbox has closed, nothing applies the notes of a test's last writes, and its pool may close too.
      yield* AuditAll.checkAtClose(context)
    })
  )
