/**
 * The effects by which a writer waits until the cache entries of its changes are invalidated. Triggers write a **change
 * record** for changed rows, and the outbox **applies** a record by invalidating its entries. Each wait joins a
 * **run** (`CatchUp.ts`), which applies the records that were committed before the run began.
 *
 * A wait returns undefined, or the reason why its run gave up. If the write then returns anyway, its records count as
 * `stuck`, and this process's reads of their tables miss until the background poll has applied them.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as Outboxes from "../../cache/transactions/Outboxes.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import type { Session } from "../../tables/connection/Session.ts"
import * as WriteDetection from "../../tables/text/WriteDetection.ts"
import type { Health } from "../check/Health.ts"
import * as CatchUp from "./CatchUp.ts"
import * as Runs from "./Runs.ts"
import type { StuckRecords } from "./StuckRecords.ts"

/** How many runs start at once. Two can use the outbox's two connections while the third waits for the cache. */
const concurrency = 3

const message = "a writer has not waited for its invalidations, which are left to the next poll"

export interface Settings extends CatchUp.Settings {
  readonly query: Pick<Session, "isFull">
  readonly health: Health
  readonly stuck: StuckRecords
}

/** `all` covers all commits so far. `fromNow()` is made before a write, and covers transactions that begin later. */
export interface WriterWaits extends Pick<Outboxes.Outbox, "all" | "fromNow" | "forWrite" | "forStatements" | "warn"> {
  /** The wait for the transactions from this id on. */
  readonly waitFrom: (xid: number) => Outboxes.WriteWait
}

export const make = Effect.fnUntraced(function* (
  settings: Settings
): Effect.fn.Return<WriterWaits, never, Scope.Scope> {
  const { health, lanes, query, requestRetry, stuck, watch } = settings

  /** Leaves the records to the background poll. */
  const giveUp = (reason: string, log: Effect.Effect<void>) => Effect.as(Effect.andThen(log, requestRetry), reason)
  const execute = (waitsForAll: boolean) => {
    // A wait for all transactions, as by `Outbox.awaitApplied`, also asks the database whether the stuck records are
    // applied now, so that the next reads can hit. Other writers do not wait for that query.
    const applied = waitsForAll ? Effect.as(stuck.check, undefined) : Effect.succeed(undefined)
    const onEnd = (reason: string | undefined): Outboxes.Wait =>
      reason === undefined ? applied : giveUp(reason, health.warn(message, reason))
    return (run: CatchUp.Run) =>
      Effect.catchCause(Effect.flatMap(CatchUp.catchUp(settings, run, waitsForAll), onEnd), (cause) =>
        giveUp(Runs.queryFailed, health.failed(message, cause))
      )
  }
  const fullRuns = yield* Runs.make({ concurrency: 1, mayOvertake: () => false, execute: execute(true) })
  // A further run may start beside slow ones (`mayOvertake`), unless its query would have to queue for a connection.
  const recentRuns = yield* Runs.make({ concurrency, mayOvertake: () => !query.isFull(), execute: execute(false) })

  const waitOf = (join: Runs.Join, since: number): Outboxes.WriteWait => {
    let joined: CatchUp.Run | undefined
    const withoutRestart = join(since, (run) => {
      joined = run
    })
    return {
      // A group of reads (`NearCache.together`) asks only once what has been written. It must ask again, or restart, to
      // see this write. A caller that knows the writer's own group uses `withoutRestart`, and restarts only that.
      wait: Effect.map(withoutRestart, (reason) => {
        ReadGroups.restartAll()
        return reason
      }),
      withoutRestart,
      // The write returns although its run gave up. What the run has left is stuck: everything, if it got no answer.
      onUnapplied: () =>
        stuck.add({ since: joined?.since ?? since, before: joined?.unapplied?.next }, joined?.unapplied?.rules)
    }
  }
  const waitFrom = (xid: number) => waitOf(recentRuns, xid)
  // `lanes` searches for records, and `horizon()` is the next transaction id that it has last seen. A write that has
  // not begun will get at least that id. One that has begun may have any id.
  const forWrite = (hasBegun: boolean) => (hasBegun ? waitOf(fullRuns, 0) : waitFrom(lanes.horizon()))
  const fromNow = () => forWrite(/* hasBegun */ false).wait
  const inspect = Effect.catchCause(watch.check, (cause) => health.failed("its triggers cannot be checked", cause))
  /**
   * The wait to run after these statements, or undefined if they only read. `functions` names the database's functions
   * that may write. After DDL, the triggers are checked first. A caller whose transaction has already begun passes the
   * `wait` that it made before, since one that is made now would cover only later transaction ids.
   */
  const forStatements = (texts: ReadonlyArray<string>, wait?: Outboxes.Wait) => {
    if (!texts.some((text) => WriteDetection.mayWrite(text, watch.current().functions))) return undefined
    const forRecords = wait ?? fromNow()
    return texts.some(WriteDetection.changesCatalog) ? Effect.andThen(inspect, forRecords) : forRecords
  }
  return { all: forWrite(true).wait, fromNow, forWrite, forStatements, waitFrom, warn: health.warn }
})
