/**
 * Runs callbacks at deadlines, on shared timers. With tens of thousands of callers, a fiber and a timer for each would
 * take more memory than the callers.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import * as AsyncContext from "./AsyncContext.ts"
import * as Fibers from "./Fibers.ts"
import * as Later from "./Later.ts"

export interface Deadlines {
  /**
   * Calls `callback` at `deadline` (milliseconds of the monotonic clock), or up to one millisecond later if it shares a
   * timer; immediately if that has passed. Returns a function that cancels it.
   */
  readonly add: (deadline: number, callback: () => void) => () => void
}

interface Timer {
  readonly callbacks: Set<() => void>
  fiber?: Fiber.Fiber<void>
}

/**
 * After the scope closes, no callback runs. Callbacks of the same millisecond share a timer. With `isolated`, each has
 * its own, for runtimes on which a timer ends with the request that has started it.
 */
export const make = Effect.fnUntraced(function* (isolated = false): Effect.fn.Return<Deadlines, never, Scope.Scope> {
  const clock = yield* Clock.Clock
  const runFork = Effect.runForkWith(yield* Effect.context())
  const timers = new Map<unknown, Timer>()
  let closed = false

  const start = (key: unknown, at: number, first: () => void) => {
    const timer: Timer = { callbacks: new Set([first]) }
    timers.set(key, timer)
    // The runtime may be that of an uninterruptible region, whose timers could not be cancelled.
    const sleep = Effect.interruptible(Fibers.sleepUntil(clock, at))
    // A shared timer outlives the request that starts it, so it runs in an empty async context.
    timer.fiber = AsyncContext.outside(() => runFork(sleep))
    timer.fiber.addObserver((exit) => {
      if (timers.get(key) === timer) timers.delete(key)
      if (Exit.isSuccess(exit)) for (const callback of timer.callbacks) callback()
    })
    return timer
  }

  const stop = ({ fiber }: Timer) => Later.interruptUnsafe(fiber)

  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      closed = true
      for (const timer of timers.values()) stop(timer)
      timers.clear()
    })
  )

  return {
    add: (deadline, callback) => {
      if (closed) return () => {}
      const at = isolated ? deadline : Math.ceil(deadline)
      const key = isolated ? {} : at
      const known = timers.get(key)
      const timer = known ?? start(key, at, callback)
      if (known !== undefined) known.callbacks.add(callback)
      return () => {
        timer.callbacks.delete(callback)
        if (timer.callbacks.size > 0 || timers.get(key) !== timer) return
        timers.delete(key)
        stop(timer)
      }
    }
  }
})
