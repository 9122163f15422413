/**
 * Tells audits which loads a driver's statement belongs to. A promise belongs to the loads of the fiber that has made
 * it, and so do the promises that its callbacks make. Promises are followed only while an audited load runs.
 */
import * as Effect from "effect/Effect"
import * as UndeclaredTables from "../../cache/audit/UndeclaredTables.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import type { Step } from "../text/Steps.ts"
import * as Trackers from "./Trackers.ts"

export type Callback = (...parts: Array<unknown>) => void

let tracking: Trackers.Tracker | undefined
let isEnabled = false
let runningLoads = 0

/** Turns the tracking on. This is called when a driver is wrapped. */
export const enable = (): void => {
  isEnabled = true
}

/** Whether any driver has been wrapped. */
export const areFollowed = (): boolean => isEnabled

/** Runs an audited load. `ifUntracked` runs if this runtime may hide some of its statements. */
export const observe = <A, E, R>(
  load: Effect.Effect<A, E, R>,
  ifUntracked: Effect.Effect<void>
): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    if (!isEnabled) return load
    tracking ??= Trackers.byHook() ?? Trackers.byStorage()
    const begin = Effect.sync(() => {
      runningLoads++
      tracking?.begin(Trackers.current(tracking))
    })
    const end = Effect.sync(() => --runningLoads === 0 && tracking?.stop())
    return Effect.acquireUseRelease(
      begin,
      () => (tracking === undefined ? Effect.andThen(ifUntracked, load) : load),
      () => end
    )
  })

/** The loads that the calling code runs in. They are known only while an audited load runs. */
export const loads = (): EnclosingLoads.Loads => (runningLoads === 0 ? EnclosingLoads.none : Trackers.current(tracking))

/**
 * Returns a function that records statements for the audited loads that the calling code runs in, or undefined if it
 * runs in none.
 */
export const reporter = (): ((steps: ReadonlyArray<Step>, parameters: ReadonlyArray<unknown>) => void) | undefined => {
  const own = loads()
  if (own.length === 0) return undefined
  return (steps, parameters) => {
    for (const step of steps) if (step.control === undefined) UndeclaredTables.note(own, step.text, parameters)
  }
}

/**
 * Keeps a driver's callback in the audited loads of the calling code, or outside all loads. The driver calls it from a
 * socket, or from another caller's `release`. In a process that has audited no load, it gives the callback itself.
 */
export const bound = (callback: Callback): Callback => {
  if (tracking === undefined) return callback
  const called = Promise.withResolvers<Array<unknown>>()
  // The call is made outside the promise chain, so that an exception in it is uncaught, as without the hook.
  void called.promise.then((parts) => queueMicrotask(() => callback(...parts)))
  return (...parts) => called.resolve(parts)
}
