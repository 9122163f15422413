/**
 * Finds the `Recording` (the log of SQL statements) of each load (a computation of a cached value) that the calling
 * code is a part of, so that a statement is recorded for the right loads. Loads nest, and the caller may be a fiber or
 * a promise.
 */
import * as Fiber from "effect/Fiber"
import * as Watched from "../../cache/context/Watched.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import { perProcess } from "../../core/model/perProcess.ts"
import type { Recording } from "./Recording.ts"

export type Callback = (...parts: Array<unknown>) => void

/** One copy of the package may wrap a driver, and another run the loads. */
const shared = perProcess("Observe/callers", () => ({
  recordings: new WeakMap<EnclosingLoads.Load, Recording>(),
  hasDrivers: false
}))

/** Records that a database driver has been wrapped, so that the cache sees the statements that are sent through it. */
export const recordWrappedDriver = (): void => {
  shared.hasDrivers = true
}

export const hasWrappedDrivers = (): boolean => shared.hasDrivers

export const register = (load: EnclosingLoads.Load, recording: Recording): void =>
  void shared.recordings.set(load, recording)

export const unregister = (load: EnclosingLoads.Load): void => void shared.recordings.delete(load)

/** The running loads that the calling code is a part of. */
export const loads = (): EnclosingLoads.Loads => EnclosingLoads.ofCaller(Fiber.getCurrent())

/** Whether a fiber works for a `RequestResolver`'s batch, or for a part of one that has some callers' services. */
export const isInBatch = (fiber: Watched.AnyFiber): boolean =>
  fiber.getRef(Watched.InBatch) || fiber.getRef(EnclosingLoads.IsPartOfBatch)

export const recordingsOf = (all: EnclosingLoads.Loads): ReadonlyArray<Recording> => {
  const found: Array<Recording> = []
  for (const load of all) {
    const recording = shared.recordings.get(load)
    if (recording?.isOpen === true) found.push(recording)
  }
  return found
}

export const recordings = (): ReadonlyArray<Recording> => recordingsOf(loads())

/**
 * Binds a driver's callback to the async context of the calling code, and so to its loads, if any. The driver calls it
 * from a socket, or from another caller's `release`. If no load was ever observed, the callback is left as it is.
 */
export const bound = (callback: Callback): Callback => {
  if (!EnclosingLoads.hasAsyncStorage()) return callback
  const called = Promise.withResolvers<Array<unknown>>()
  // The call is made outside the promise chain, so that an exception in it is uncaught, as with an unwrapped driver.
  void called.promise.then((parts) => queueMicrotask(() => callback(...parts)))
  return (...parts) => called.resolve(parts)
}
