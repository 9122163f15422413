/**
 * Keeps this process from applying a change record twice. A change record is a row that a trigger writes to the table
 * `ghostdb_outbox`, and to apply it is to invalidate the cache entries of its changed rows. A writer's call does not
 * wait for the delete of its applied records, so other writers and polls may still read them from the table.
 *
 * A record read from the table is identified by its `id` and its write time, `noted`. A transaction under
 * `Transactions.track` instead reads its own records from a setting before it commits. Such a **pre-commit** record has
 * no write time, so its id, rule and rows identify it.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type { Health } from "../check/Health.ts"
import type { KeyAndRule, PreCommitRecord, PrimaryKey, TakenRecord } from "./ChangeRecord.ts"
import { keyText, rowsOf } from "./ChangeRecord.ts"
import type { Records } from "./Records.ts"

/**
 * The pause after a delete of pre-commit records, in milliseconds, so that many transactions share the next delete.
 * Other deletes have no pause, since writers in other processes would apply the waiting records again meanwhile.
 */
const deletePause = 20

/** How many records are remembered beyond their deletion, for the reads of the outbox that were under way. */
const capacity = 2000

export interface AppliedRecords {
  readonly has: (record: TakenRecord) => boolean
  readonly remember: (records: ReadonlyArray<PrimaryKey>) => void
  /** Deletes records in the background, also if another process has leased them by then. */
  readonly deleteLater: (records: ReadonlyArray<KeyAndRule | PreCommitRecord>) => Effect.Effect<unknown>
}

const preCommitKey = (id: string, rule: string, rows: ReadonlyArray<string>) => `${id} ${rule} ${rows}`

const isPreCommit = (record: KeyAndRule | PreCommitRecord): record is PreCommitRecord => "data" in record

/** Starts the fiber that sends the deletes, one at a time. The last delete is sent when the scope closes. */
export const make = Effect.fnUntraced(function* (
  records: () => Records,
  health: Health
): Effect.fn.Return<AppliedRecords, never, Scope.Scope> {
  const recent = new Lru<string, true>(capacity)
  /**
   * The records to delete. A pre-commit record counts as applied only while it is here, since another record may get
   * its id after a failover. Any other record is found in `recent`.
   */
  const undeleted = new Map<string, KeyAndRule | PreCommitRecord>()
  const hasUndeleted = yield* Latch.make(false)
  let hasFailed = false

  const deleteAll = Effect.gen(function* () {
    const [keys, batch] = [[...undeleted.keys()], [...undeleted.values()]]
    if (batch.length === 0) return batch
    const exit = yield* Effect.exit(records().remove(batch))
    hasFailed = Exit.isFailure(exit)
    yield* Effect.catchCause(exit, (cause) =>
      health.failed("applied changes cannot be deleted from ghostdb_outbox, so they will be applied again", cause)
    )
    for (const [at, key] of keys.entries()) if (undeleted.get(key) === batch[at]) undeleted.delete(key)
    return batch
  }).pipe(Effect.uninterruptible)

  // On a database that hangs, the last delete would hold the closing layer for a further timeout.
  yield* Effect.addFinalizer(() => (hasFailed ? Effect.void : deleteAll))
  yield* Effect.gen(function* () {
    yield* Effect.andThen(hasUndeleted.await, hasUndeleted.close)
    if ((yield* deleteAll).some(isPreCommit)) yield* RealTime.sleep(deletePause)
  }).pipe(Effect.forever, Effect.withTracerEnabled(false), Fibers.forkScoped)

  return {
    has: (record) =>
      recent.get(keyText(record)) ??
      (undeleted.size > 0 && undeleted.has(preCommitKey(record.id, record.rule, record.rows))),
    remember: (applied) => {
      for (const record of applied) recent.set(keyText(record), true)
    },
    deleteLater: (applied) =>
      Effect.suspend(() => {
        for (const record of applied) {
          if (isPreCommit(record)) undeleted.set(preCommitKey(record.id, record.rule, rowsOf(record.data)), record)
          else undeleted.set(keyText(record), { id: record.id, noted: record.noted, rule: record.rule })
        }
        return applied.length === 0 ? Effect.void : hasUndeleted.open
      })
  }
})
