/**
 * Schedules the work for writers who wait until the cache reflects their writes. A run invalidates the entries of all
 * rows that were committed before it began (`CatchUp.ts`). A few runs start at once. Further writers share the next
 * run, so that the process sends no more queries than the database answers, however many write. A writer never joins a
 * run that has begun, whose query may not have seen its commit.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import type { Wait } from "../../cache/transactions/Outboxes.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import { timeLimits } from "../../tables/connection/TimeLimits.ts"
import type { Run } from "./CatchUp.ts"

/**
 * After how many milliseconds a further run may start beside a slow one. The slow run may have a large change to apply,
 * or wait for a cache server that the next writer does not need.
 */
const overtakeAfter = 100

/** How often to check whether the queued writers' run can start, or their wait has timed out, in milliseconds. */
const checkInterval = 25

export const queryFailed = "a query has failed, and the log says why"

const layerEnded = "the outbox's layer has ended"

export interface Settings {
  /** How many runs start without waiting for another. */
  readonly concurrency: number
  /** Whether a further run may start beside slow ones. */
  readonly mayOvertake: () => boolean
  /** Does a run's work. It gives {@link queryFailed} if the database is the reason for giving up. */
  readonly execute: (run: Run) => Wait
}

/** Waits for a run that covers the transactions from the id `since` on, and tells `onJoined` which run that is. */
export type Join = (since: number, onJoined: (run: Run) => void) => Wait

interface Writer {
  readonly joinedAt: number
  readonly resume: (result: Wait) => void
}

interface SharedRun extends Run {
  readonly writers: Set<Writer>
  fiber?: Fiber.Fiber<unknown>
}

const emptyRun = (): SharedRun => ({ since: Infinity, writers: new Set() })

/** Ends the waits of a run's writers who joined it before the time `before`. A `reason` says why the run gave up. */
const release = ({ writers }: SharedRun, reason: string | undefined, before = Infinity) => {
  for (const writer of writers) {
    if (writer.joinedAt >= before) return
    writers.delete(writer)
    writer.resume(Effect.succeed(reason))
  }
}

/** The runs are fibers of the scope, so that no writer's interruption ends one. */
export const make = Effect.fnUntraced(function* ({
  concurrency,
  execute,
  mayOvertake
}: Settings): Effect.fn.Return<Join, never, Scope.Scope> {
  const runFork = Effect.runForkWith(yield* Effect.withTracerEnabled(Effect.context<never>(), false))
  const hasQueued = yield* Latch.make(false)
  const running = new Set<SharedRun>()
  let next = emptyRun()
  let latest = { run: next, startedAt: 0 }
  let [hasQueryFailed, isClosed] = [false, false]

  const mayStart = () =>
    running.size < concurrency ||
    ((!running.has(latest.run) || RealTime.now() - latest.startedAt >= overtakeAfter) && mayOvertake())

  const startNext = () => {
    if (next.writers.size === 0 || isClosed || !mayStart()) return
    const run = next
    next = emptyRun()
    running.add(run)
    latest = { run, startedAt: RealTime.now() }
    const work = Effect.map(execute(run), (reason) => {
      running.delete(run)
      hasQueryFailed = reason === queryFailed
      startNext()
      release(run, reason)
    })
    // The run serves several writers, so it must not inherit the async context of the request that starts it.
    run.fiber = AsyncContext.outside(() => runFork(Effect.interruptible(work)))
  }

  /** The runs that have waiting writers, and no answer from the database yet: the first answer sets `unapplied`. */
  const unanswered = () =>
    [...running, next].filter(({ unapplied, writers }) => unapplied === undefined && writers.size > 0)

  yield* Effect.gen(function* () {
    yield* hasQueued.await
    yield* RealTime.sleep(checkInterval)
    startNext()
    // On a database that hangs, a writer would otherwise wait for an earlier run's timeout, and then for its own.
    if (hasQueryFailed) for (const run of unanswered()) release(run, queryFailed, RealTime.now() - timeLimits.query)
    if (unanswered().length === 0) hasQueued.closeUnsafe()
  }).pipe(Effect.forever, Effect.withTracerEnabled(false), Fibers.forkScoped)

  yield* Effect.addFinalizer(() =>
    Effect.gen(function* () {
      isClosed = true
      yield* Fiber.interruptAll([...running].flatMap(({ fiber }) => fiber ?? []))
      for (const run of [...running, next]) release(run, layerEnded)
    })
  )

  return (since, onJoined) =>
    Effect.callback<string | undefined>((resume) => {
      const run = next
      run.since = Math.min(run.since, since)
      onJoined(run)
      if (isClosed) return resume(Effect.succeed(layerEnded))
      run.writers.add({ joinedAt: RealTime.now(), resume })
      startNext()
      if (next === run) Later.open(hasQueued)
    })
})
