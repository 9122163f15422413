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
 * Once records have waited so many milliseconds for the cache, even a few are taken lane by lane. The cache of only one
 * rule may hang, and the fibers of the others then take their records when the leases have ended.
 */
const slowCacheMillis = 100

/** For how many milliseconds at most a poll leaves the records that it has found to their writers. */
const longestGrace = 400

/** The pause after a sweep, and the longest one after another poll has failed, in milliseconds. */
const [sweepInterval, sweepRetry] = [60_000, 5000]

/**
 * Says which polls are **sweeps**. A sweep starts at the beginning of the queues, and so finds records that no cursor
 * expects, such as those of a restored dump.
 */
class SweepSchedule {
  #dueAt = -Infinity
  /** How many sweeps in a row have failed while the other polls have worked. */
  #failures = 0

  /** Whether the poll that begins now is a sweep. */
  begin(now: number): boolean {
    if (now < this.#dueAt) return false
    this.#dueAt = now + sweepInterval
    return true
  }

  onSweepSucceeded(): void {
    this.#failures = 0
  }

  /** A sweep that is too slow must leave time for the other polls: as long as it took, doubled with each attempt. */
  onSweepFailed(now: number, duration: number): void {
    this.#dueAt = Math.min(this.#dueAt, now + (2 * retryDelay + duration * 2 ** this.#failures))
    this.#failures = Math.min(this.#failures + 1, 16)
  }

  /** The sweep is brought forward, since the next answer may come from a server whose transactions have other ids. */
  onPollFailed(now: number): void {
    this.#dueAt = Math.min(this.#dueAt, now + sweepRetry)
    this.#failures = 0
  }
}

export interface Settings {
  readonly lanes: Lanes
  readonly batches: Batches
  readonly health: Health
  readonly pollInterval: number
}

export interface Drain {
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
  const sweeps = new SweepSchedule()
  let hasFullBatch = false
  const onFailure = (cause: Cause.Cause<unknown>) =>
    health.failed("a poll for changes has failed, and will be retried", cause)

  /**
   * A transaction's records are applied in the order of the rules. So this waits for the batches of earlier rules, or
   * for `retryDelay` in case one hangs. A lane of new records does not wait for lanes of postponed ones.
   */
  const afterEarlier = ({ earlier, isPostponed }: Lane) => {
    const ahead = [...workers].filter(([lane]) => earlier.includes(lane.rule) && (isPostponed || !lane.isPostponed))
    return Effect.timeoutOption(
      Effect.forEach(ahead, ([, worker]) => Fiber.await(worker)),
      retryDelay
    )
  }

  /** Applies one batch of a lane, and a second if records were blocked by those of earlier rules. */
  const work = (found: PendingLane) =>
    Effect.gen(function* () {
      let batch = yield* batches.applyLane(found)
      if (batch.isBlocked && !(batch.isFull && batch.hasProgressed)) {
        yield* afterEarlier(found.lane)
        batch = yield* batches.applyLane(found)
      }
      if (batch.hasPostponed && !batch.hasProgressed) yield* Effect.sleep(retryDelay)
      return batch.hasProgressed && batch.isFull
    }).pipe(
      Effect.catchCause((cause) => Effect.as(Effect.andThen(onFailure(cause), Effect.sleep(retryDelay)), false)),
      Effect.flatMap((wasFull) => {
        busy.delete(found.lane)
        hasFullBatch ||= wasFull
        return wasFull ? wake.open : Effect.void
      })
    )

  /**
   * Takes the few records of the transaction ids from `since` to below `before`, and applies them in the background. It
   * gives the lanes that still have records, even ones that only wait for a database replica. The loop waits for the
   * query, so that it sends no more queries than the database answers.
   */
  const take = Effect.fnUntraced(function* (since: number, before: number, isLeased: boolean) {
    const { rest, taken } = yield* lanes.take({ since, before, isLeased, awaitsReplicas: true })
    // Only the delete of unleased records may come later, since writers wait for that of leased ones.
    if (taken.length > 0) yield* Fibers.forkScoped(Effect.catchCause(batches.applyTaken(taken, !isLeased), onFailure))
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
    // The lower bound only narrows the cursors further, so 0 takes all that they cover.
    if (pollMillis < timeLimits.leasingPoll) return yield* Effect.asVoid(take(0, before, /* isLeased */ true))
    const rest = yield* take(0, before, /* isLeased */ false)
    if (rest.length > 0) yield* take(Math.min(...rest.map(({ position }) => position)), before, /* isLeased */ true)
  })

  const poll = Effect.fnUntraced(function* (isSweep: boolean) {
    const askedAt = RealTime.now()
    const result = yield* isSweep ? lanes.sweep : lanes.poll
    // `needsPerLane` says that the records are many, or that some are postponed.
    const { found, isPartial, needsPerLane } = result
    if (isSweep) sweeps.onSweepSucceeded()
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
    // If no sweep has succeeded, polls may be partial: they see only recent records, and so do not count for health.
    if (!isPartial) yield* health.polled(ages)
    if (found.length > 0 || isPartial) yield* hasWaitingRecords.open
  })

  /** Ends the pause between two polls early: at a wake-up, or after `retryDelay` if records are known to wait. */
  const endOfPause =
    pollInterval > retryDelay
      ? Effect.race(wake.await, Effect.andThen(hasWaitingRecords.await, Effect.sleep(retryDelay)))
      : wake.await

  const run = Effect.gen(function* () {
    while (true) {
      yield* Effect.andThen(wake.close, hasWaitingRecords.close)
      hasFullBatch = false
      const began = Fibers.now(clock)
      const isSweep = sweeps.begin(began)
      yield* Effect.catchCause(poll(isSweep), (cause) => {
        const now = Fibers.now(clock)
        if (isSweep) sweeps.onSweepFailed(now, now - began)
        else sweeps.onPollFailed(now)
        return Effect.all([onFailure(cause), Effect.sleep(retryDelay), hasWaitingRecords.open])
      })
      yield* Effect.timeoutOption(endOfPause, pollInterval)
      const rest = began + Math.min(shortestPause, pollInterval) - Fibers.now(clock)
      if (!hasFullBatch && rest > 0) yield* Effect.sleep(rest)
    }
  })
  return { run, wake: wake.open, requestRetry: hasWaitingRecords.open }
})
