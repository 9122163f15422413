/**
 * Remembers which change records (rows that triggers write to the table `ghostdb_outbox`) this process has applied, by
 * invalidating their cache entries for good. They are deleted only after their writers have returned, so other writers
 * and polls may still read them, and must not apply them again. A tracked transaction is one under
 * `Transactions.track`, which reads its own records before its commit.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type { Health } from "../check/Health.ts"
import * as Records from "./Records.ts"

/**
 * The pause after the records of tracked transactions were deleted, in milliseconds, so that many of them share the
 * next query. Other records start none, since the writers of other processes would apply them again meanwhile.
 */
const deletePause = 20

/** How many records are remembered beyond their deletion, for the reads of the outbox that were under way. */
const capacity = 2000

export interface AppliedRecords {
  readonly has: (record: Records.Taken) => boolean
  readonly remember: (records: ReadonlyArray<Records.PrimaryKey>) => void
  /** Deletes records in the background, also if another process has leased them by then. */
  readonly deleteLater: (records: ReadonlyArray<Records.Listed | Records.Own>) => Effect.Effect<unknown>
}

const ownName = (id: string, rule: string, rows: ReadonlyArray<string>) => `${id} ${rule} ${rows}`

/** Deletes records by one query at a time, and the last ones when the scope closes. */
export const make = Effect.fnUntraced(function* (
  records: () => Records.Records,
  health: Health
): Effect.fn.Return<AppliedRecords, never, Scope.Scope> {
  const recent = new Lru<string, true>(capacity)
  /**
   * A tracked transaction's record is known only while it is here, since another record may get its id after a
   * failover.
   */
  const undeleted = new Map<string, Records.Listed | Records.Own>()
  const hasUndeleted = yield* Latch.make(false)
  let hasFailed = false

  const deleteAll = Effect.gen(function* () {
    const [names, keys] = [[...undeleted.keys()], [...undeleted.values()]]
    if (keys.length === 0) return keys
    const exit = yield* Effect.exit(records().remove(keys))
    hasFailed = Exit.isFailure(exit)
    yield* Effect.catchCause(exit, (cause) =>
      health.failed("applied changes cannot be deleted from ghostdb_outbox, so they will be applied again", cause)
    )
    for (const [at, name] of names.entries()) if (undeleted.get(name) === keys[at]) undeleted.delete(name)
    return keys
  }).pipe(Effect.uninterruptible)

  // On a database that hangs, the last delete would hold the closing layer for a further timeout.
  yield* Effect.addFinalizer(() => (hasFailed ? Effect.void : deleteAll))
  yield* Effect.gen(function* () {
    yield* Effect.andThen(hasUndeleted.await, hasUndeleted.close)
    if ((yield* deleteAll).some((key) => "data" in key)) yield* RealTime.sleep(deletePause)
  }).pipe(Effect.forever, Effect.withTracerEnabled(false), Fibers.forkScoped)

  return {
    has: (record) =>
      recent.get(Records.nameOf(record)) ??
      (undeleted.size > 0 && undeleted.has(ownName(record.id, record.rule, record.rows))),
    remember: (applied) => {
      for (const record of applied) recent.set(Records.nameOf(record), true)
    },
    deleteLater: (applied) =>
      Effect.suspend(() => {
        for (const record of applied) {
          if ("data" in record) undeleted.set(ownName(record.id, record.rule, Records.rowsOf(record.data)), record)
          else undeleted.set(Records.nameOf(record), { id: record.id, noted: record.noted, rule: record.rule })
        }
        return applied.length === 0 ? Effect.void : hasUndeleted.open
      })
  }
})
