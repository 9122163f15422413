/** Work that callers share: one run at a time for each key. The run belongs to the client, not to a caller. */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Scope from "effect/Scope"
import * as DeadlineTimers from "./DeadlineTimers.ts"
import * as Fibers from "./Fibers.ts"
import * as Later from "./Later.ts"

/**
 * Hears that a caller was interrupted. Thousands of callers may wait, and one such function for all of them takes much
 * less memory than an `Effect.onInterrupt` around each.
 */
export type OnInterrupt = (key: string, deadline: number) => void

export interface SharedWork<A, E> {
  /**
   * Joins the key's run in flight, or starts one, and waits for its end. At `deadline` (milliseconds of the monotonic
   * clock), the caller gets the result `late`, and is not interrupted. If a caller leaves early, the run continues for
   * the others.
   */
  readonly run: (key: string, deadline: number, onInterrupt?: OnInterrupt) => Effect.Effect<A, E>
}

interface SharedRun<A, E> {
  readonly key: string
  readonly endsAt: number
  readonly callers: Set<(exit: Exit.Exit<A, E>) => void>
  exit: Exit.Exit<A, E> | undefined
}

/** If a timer is late by more than this share of its duration, this process was blocked. */
const blockedShare = 1 / 16

/** The runs are fibers of the current scope. */
export const make = <A, E>(options: {
  readonly work: (key: string, deadline: number) => Effect.Effect<A, E>
  /** The most time for a run, in milliseconds. */
  readonly timeout: number
  /** Whether each caller has its own run, for platforms on which work may end with the request that has started it. */
  readonly isolated: boolean
  /** The result of a run that takes longer than `timeout`. Default: `late`. */
  readonly timedOut?: (key: string, endsAt: number) => Exit.Exit<A, E>
  /** The result for a caller whose deadline passes first, and of a run during which this process was blocked. */
  readonly late: Exit.Exit<A, E>
  /** The result of a run that the end of the scope interrupts. Default: `late`. */
  readonly closed?: Exit.Exit<A, E>
}): Effect.Effect<SharedWork<A, E>, never, Scope.Scope> =>
  Effect.map(
    Effect.all([Effect.scope, Clock.Clock, DeadlineTimers.make(options.isolated)]),
    ([scope, clock, deadlines]) => {
      const { late, closed = late, timedOut = () => late } = options
      const runs = new Map<string, SharedRun<A, E>>()
      // With `isolated`, a run belongs to its caller's request, so it keeps that request's async context.
      const forkIn = options.isolated ? Effect.forkIn : Fibers.forkIn
      const fork = <B, E2>(effect: Effect.Effect<B, E2>) => forkIn(scope)(Effect.interruptible(effect))

      const start = (key: string, endsAt: number) => {
        const run: SharedRun<A, E> = { key, endsAt, callers: new Set(), exit: undefined }
        if (!options.isolated) runs.set(key, run)
        const settle = (exit: Exit.Exit<A, E>) => {
          if (run.exit !== undefined) return
          if (runs.get(key) === run) runs.delete(key)
          run.exit = exit
          for (const end of [...run.callers]) end(exit)
        }
        return Effect.map(fork(options.work(key, endsAt)), (work) => {
          const end = (exit: Exit.Exit<A, E>) => {
            settle(exit)
            Later.interruptUnsafe(work)
          }
          // The timeout uses `deadlines`, since `Effect.timeout` would need four more fibers for each run. If this
          // process was blocked, the run gets another millisecond, and does not count as timed out.
          let cancelTimer = deadlines.add(endsAt, () => {
            const time = Fibers.now(clock)
            if (time - endsAt <= options.timeout * blockedShare) end(timedOut(key, endsAt))
            else cancelTimer = deadlines.add(time + 1, () => end(late))
          })
          work.addObserver((exit) => {
            cancelTimer()
            settle(Exit.hasInterrupts(exit) ? closed : exit)
          })
          return run
        })
      }

      const awaitRun = (run: SharedRun<A, E>, deadline: number, onInterrupt?: OnInterrupt): Effect.Effect<A, E> =>
        Effect.callback((resume) => {
          if (run.exit !== undefined) return resume(run.exit)
          if (deadline <= Fibers.now(clock)) return resume(late)
          const leave = () => {
            run.callers.delete(end)
            cancelTimer()
          }
          const end = (exit: Exit.Exit<A, E>) => {
            leave()
            resume(exit)
          }
          run.callers.add(end)
          const cancelTimer = run.endsAt <= deadline ? () => {} : deadlines.add(deadline, () => end(late))
          return Effect.sync(() => {
            leave()
            onInterrupt?.(run.key, deadline)
          })
        })

      return {
        run: (key, deadline, onInterrupt) =>
          Effect.suspend(() => {
            const current = runs.get(key)
            if (current !== undefined) return awaitRun(current, deadline, onInterrupt)
            const started = Effect.uninterruptible(start(key, Fibers.now(clock) + options.timeout))
            const first = Effect.flatMap(started, (run) => awaitRun(run, deadline))
            // The first caller can be interrupted after it has started the run, and before it waits.
            return onInterrupt === undefined
              ? first
              : Effect.onInterrupt(first, () => Effect.sync(() => onInterrupt(key, deadline)))
          })
      }
    }
  )
