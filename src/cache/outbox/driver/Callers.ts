/**
 * Tells audits which loads a driver's statement belongs to. A promise belongs to the loads of the fiber that has made
 * it, and so do the promises that its callbacks make. An `AsyncLocalStorage` would not do: one callback of Effect's
 * scheduler runs the fibers of many loads, and fibers outside any load. The hook of Node.js is enabled only while an
 * audited load runs.
 */
import * as Effect from "effect/Effect"
import * as Fibers from "../../../core/runtime/Fibers.js"
import * as NodeInternals from "../../../core/runtime/NodeInternals.js"
import * as UndeclaredTables from "../../audit/UndeclaredTables.js"
import * as EnclosingLoads from "../../tags/EnclosingLoads.js"
import type { Step } from "./Steps.js"

export type Callback = (...parts: Array<unknown>) => void

/**
 * The kinds of asynchronous resource that inherit their creator's loads. So does a library's own `AsyncResource`, as
 * Prisma has one for each query. Sockets do not, because later callers reuse them.
 */
const continuations = ["PROMISE", "Microtask", "TickObject", "Immediate", "Timeout"]

const owners = /* @__PURE__ */ new WeakMap<object, EnclosingLoads.Loads>()

let tracking: ReturnType<typeof track>
let isEnabled = false
let runningLoads = 0

const current = (): EnclosingLoads.Loads => {
  const fiber = Fibers.running()
  if (fiber !== undefined) return EnclosingLoads.of(fiber)
  return (tracking && owners.get(tracking.resource())) ?? EnclosingLoads.none
}

/**
 * Makes the async hook that follows promises. Gives undefined in a runtime that has no such hook, or never calls it, as
 * Bun does.
 */
const track = () => {
  const hooks = NodeInternals.asyncHooks()
  let isCalled = false
  const hook = hooks?.createHook({
    init: (_id, type, _trigger, resource) => {
      isCalled = true
      const isContinuation = continuations.includes(type) || resource instanceof hooks.AsyncResource
      const loads = isContinuation ? current() : EnclosingLoads.none
      if (loads.length > 0) owners.set(resource, loads)
    }
  })
  hook?.enable()
  void Promise.resolve()
  hook?.disable()
  return hooks && hook && isCalled ? { hook, resource: hooks.executionAsyncResource } : undefined
}

/** Turns the tracking on. This is called when a driver is wrapped. */
export const enable = (): void => {
  isEnabled = true
}

/** Runs an audited load. `ifUntracked` runs if this runtime may hide some of its statements. */
export const observe = <A, E, R>(
  load: Effect.Effect<A, E, R>,
  ifUntracked: Effect.Effect<void>
): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    if (!isEnabled) return load
    tracking ??= track()
    const begin = Effect.sync(() => runningLoads++ === 0 && tracking?.hook.enable())
    const end = Effect.sync(() => --runningLoads === 0 && tracking?.hook.disable())
    return Effect.acquireUseRelease(
      begin,
      () => (tracking === undefined ? Effect.zipRight(ifUntracked, load) : load),
      () => end
    )
  })

/**
 * Returns a function that records statements for the audited loads that the calling code runs in, or undefined if it
 * runs in none.
 */
export const reporter = (): ((steps: ReadonlyArray<Step>, parameters: ReadonlyArray<unknown>) => void) | undefined => {
  const loads = runningLoads === 0 ? EnclosingLoads.none : current()
  if (loads.length === 0) return undefined
  return (steps, parameters) => {
    for (const step of steps) if (step.control === undefined) UndeclaredTables.note(loads, step.text, parameters)
  }
}

/**
 * Keeps a driver's callback in the audited loads of the calling code, or outside all loads. The driver calls it from a
 * socket, or from another caller's `release`. In a process that has audited no load, it gives the callback itself.
 */
export const bound = (callback: Callback): Callback => {
  if (tracking === undefined) return callback
  let call: Callback = callback
  const called = new Promise<Array<unknown>>((resolve) => {
    call = (...parts) => resolve(parts)
  })
  // The call is made outside the promise chain, so that an exception in it is uncaught, as without the hook.
  void called.then((parts) => queueMicrotask(() => callback(...parts)))
  return call
}
