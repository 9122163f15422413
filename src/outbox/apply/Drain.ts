/**
 * The loop that empties the outbox: it polls for the change records that triggers write for changed rows, and
 * **applies** them, which is to invalidate their cache entries. A rule maps a table's rows to entries, and has two
 * queues, or **lanes**: one of new records, and one of records that were **postponed**, as in an outage.
 *
 * One query polls all lanes, from cursors of transaction ids on. If they have only a few records, one more query takes
 * them all. Otherwise each lane that has records gets a worker fiber, so that one rule's hanging cache does not hold up
 * the others.
 *
 * The loop competes with **writers**: callers who have committed a change, and apply its records themselves before they
 * return. Taking a record may **lease** it, so that other processes leave it alone for a short time.
 */
import type * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import { timeLimits } from "../../tables/connection/TimeLimits.ts"
import type { Health } from "../check/Health.ts"
import type { Batches } from "./Batches.ts"
import * as Cursor from "./Cursor.ts"
import type { Lane, Lanes, PendingLane, PollResult } from "./Lanes.ts"

/** The pause after a failure or a batch without progress, and the longest while records wait, in milliseconds. */
const retryDelay = 200

/** The shortest pause after a poll unless a batch was full, in milliseconds. Else each commit would cost a poll. */
const shortestPause = 20

/**
 * A sweep is a poll from the start of the queues. It finds records that no cursor expects, such as those of a restored
 * dump. These are the pause after a sweep, and the longest one after another poll has failed, in milliseconds.
 */
const [sweepInterval, sweepRetry] = [60_000, 5000]

/**
 * Once records have waited so many milliseconds for the cache, even a few are taken lane by lane. The cache of only one
 * rule may hang, and the fibers of the others then take their records when the leases have ended.
 */
const slowCacheMillis = 100

/** For how many milliseconds at most a poll leaves the records that it has found to their writers. */
const longestGrace = 400

export interface Settings {
  readonly lanes: Lanes
  readonly batches: Batches
  readonly health: Health
  readonly pollInterval: number
}

export interface Drain {
  /** Runs until it is interrupted. */
  readonly run: Effect.Effect<never, never, Scope.Scope>
  /** Wakes the loop, because there may be new records. */
  readonly wake: Effect.Effect<unknown>
  /** Tells the loop that it has records to retry, so that it does not wait for a long `pollInterval`. */
  readonly requestRetry: Effect.Effect<unknown>
}

export const make = Effect.fnUntraced(function* ({
  batches,
  health,
  lanes,
  pollInterval
}: Settings): Effect.fn.Return<Drain> {
  const clock = yield* Clock.Clock
  const [wake, hasWaitingRecords] = [yield* Latch.make(false), yield* Latch.make(false)]
  const workers = new Map<Lane, Fiber.Fiber<unknown>>()
  const busy = new Set<Lane>()
  let hasMore = false
  let nextSweep = -Infinity
  /** How many sweeps in a row have failed while the other polls have worked. */
  let failedSweeps = 0
  const onFailure = (cause: Cause.Cause<unknown>) =>
    health.failed("a poll for changes has failed, and will be retried", cause)

  /**
   * A transaction's records are applied in the order of the rules. This waits until the workers of the rules before
   * this lane's have finished their batches, or for `retryDelay` in case one hangs. A lane of new records does not wait
   * for lanes of postponed ones.
   */
  const afterEarlier = ({ earlier, isPostponed }: Lane) => {
    const ahead = [...workers].filter(([lane]) => earlier.includes(lane.rule) && (isPostponed || !lane.isPostponed))
    return Effect.timeoutOption(
      Effect.forEach(ahead, ([, worker]) => Fiber.await(worker)),
      retryDelay
    )
  }

  /**
   * Takes and applies one batch of a lane, and a second batch if records had to wait for earlier rules. After a full
   * batch, the next poll comes at once.
   */
  const work = (found: PendingLane) =>
    Effect.gen(function* () {
      let worked = yield* batches.ofLane(found)
      // `isBlocked`: some records had to wait for those of an earlier rule. `isFull`: more records probably wait.
      if (worked.isBlocked && !(worked.isFull && worked.hasProgressed)) {
        yield* afterEarlier(found.lane)
        worked = yield* batches.ofLane(found)
      }
      if (worked.hasPostponed && !worked.hasProgressed) yield* Effect.sleep(retryDelay)
      return worked.hasProgressed && worked.isFull
    }).pipe(
      Effect.catchCause((cause) => Effect.as(Effect.andThen(onFailure(cause), Effect.sleep(retryDelay)), false)),
      Effect.flatMap((wasFull) => {
        busy.delete(found.lane)
        hasMore ||= wasFull
        return wasFull ? wake.open : Effect.void
      })
    )

  /**
   * Takes the records of all lanes at once, when they are few, and applies them in the background. `since` and `before`
   * bound their transaction ids. It gives the lanes that still have records. The loop waits for the query, so that it
   * sends no more queries than the database answers.
   */
  const take = Effect.fnUntraced(function* (since: number, before: number, isLeased: boolean) {
    // `awaitsReplicas` makes `rest` include the records that have been applied once, but stay in the table to be
    // applied again when a PostgreSQL replica has caught up.
    const { rest, taken } = yield* lanes.take({ since, before, isLeased, awaitsReplicas: true })
    // `ofPeek` applies the taken records and deletes them. Leased records are deleted at once, since their writers wait
    // for that. Its second argument lets the delete of unleased records come later.
    if (taken.length > 0) yield* Fibers.forkScoped(Effect.catchCause(batches.ofPeek(taken, !isLeased), onFailure))
    return rest?.found ?? []
  })

  /**
   * Takes the records that a poll of `pollMillis` has found. A writer needs two round trips to apply and delete its own
   * records, so it gets that time first. Applying them again would invalidate the entries that it has loaded since.
   *
   * A lease keeps the polls of other processes from applying a record too, but the record's writer must then wait for
   * its delete. On a slow database most writers would. So there a first query takes records without a lease, and a
   * second leases only those that are left, such as large ones.
   */
  const takeAll = Effect.fnUntraced(function* ({ found, next }: PollResult, pollMillis: number) {
    // No transaction from the id `next` on had ended at the poll, so the take stops there. But a lane's `position` (its
    // first record's transaction id) may be higher if the record comes from another server's dump.
    const before = found.some(({ position }) => position >= next) ? Cursor.maxXid : next
    yield* RealTime.sleep(Math.min(2 * pollMillis, longestGrace))
    // After a quick poll, the database is not slow, so one query leases all records.
    if (pollMillis < timeLimits.leasingPoll) return yield* Effect.asVoid(take(0, before, true))
    const rest = yield* take(0, before, false)
    if (rest.length > 0) yield* take(Math.min(...rest.map(({ position }) => position)), before, true)
  })

  const poll = Effect.fnUntraced(function* (isSweep: boolean) {
    const askedAt = RealTime.now()
    const result = yield* isSweep ? lanes.sweep : lanes.poll
    // `found` has the lanes with records. `needsPerLane` says that the records are many, or that some are postponed.
    const { found, isPartial, needsPerLane } = result
    if (isSweep) failedSweeps = 0
    if (found.length > 0 && !needsPerLane && !batches.hasWaited(slowCacheMillis)) {
      yield* Effect.catchCause(takeAll(result, RealTime.now() - askedAt), onFailure)
    } else {
      for (const one of found.filter(({ lane }) => !busy.has(lane))) {
        busy.add(one.lane)
        workers.set(one.lane, yield* Fibers.forkScoped(work(one)))
      }
    }
    const ages = new Map<string, number>()
    for (const { age, lane } of found) ages.set(lane.rule, Math.max(age, ages.get(lane.rule) ?? 0))
    // A partial poll has skipped older records, which may be waiting, so it does not count for the health gauge.
    if (!isPartial) yield* health.polled(ages)
    if (found.length > 0 || isPartial) yield* hasWaitingRecords.open
  })

  const pause =
    pollInterval > retryDelay
      ? Effect.race(wake.await, Effect.andThen(hasWaitingRecords.await, Effect.sleep(retryDelay)))
      : wake.await

  const run = Effect.gen(function* () {
    while (true) {
      yield* Effect.andThen(wake.close, hasWaitingRecords.close)
      hasMore = false
      const began = Fibers.now(clock)
      const isSweep = began >= nextSweep
      if (isSweep) nextSweep = began + sweepInterval
      yield* Effect.catchCause(poll(isSweep), (cause) => {
        const now = Fibers.now(clock)
        // A sweep that is too slow must leave time for the other polls, and more with each attempt. Any other failure
        // brings the sweep forward, since the next answer may come from a server whose transactions have other ids.
        const wait = isSweep ? 2 * retryDelay + (now - began) * 2 ** failedSweeps : sweepRetry
        nextSweep = Math.min(nextSweep, now + wait)
        failedSweeps = isSweep ? Math.min(failedSweeps + 1, 16) : 0
        return Effect.all([onFailure(cause), Effect.sleep(retryDelay), hasWaitingRecords.open])
      })
      yield* Effect.timeoutOption(pause, pollInterval)
      const rest = began + Math.min(shortestPause, pollInterval) - Fibers.now(clock)
      if (!hasMore && rest > 0) yield* Effect.sleep(rest)
    }
  })
  return { run, wake: wake.open, requestRetry: hasWaitingRecords.open }
})
