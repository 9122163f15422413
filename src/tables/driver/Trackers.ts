/**
 * Two ways to follow promises back to the loads that have made them. A promise belongs to the loads that its fiber is
 * in. These change as the fiber runs, and a batch joins those of several callers.
 */

import * as Fiber from "effect/Fiber"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import * as NodeInternals from "../../core/runtime/NodeInternals.ts"

export interface Tracker {
  /** Called in the fiber of each audited load when it begins. */
  readonly begin: (loads: EnclosingLoads.Loads) => void
  /** Called when no audited load runs any more. */
  readonly stop: () => void
  /** The loads of the promise whose callback is running. */
  readonly loads: () => EnclosingLoads.Loads
}

/** The loads that the calling code runs in. */
export const current = (tracker: Tracker | undefined): EnclosingLoads.Loads => {
  const fiber = Fiber.getCurrent()
  return fiber !== undefined ? EnclosingLoads.of(fiber) : (tracker?.loads() ?? EnclosingLoads.none)
}

/**
 * The kinds of asynchronous resource that inherit their creator's loads. So does a library's own `AsyncResource`, as
 * Prisma has one for each query. Sockets do not, because later callers reuse them.
 */
const continuations = ["PROMISE", "Microtask", "TickObject", "Immediate", "Timeout"]

/** Follows promises by an async hook. Gives undefined if the runtime has none, or never calls it, as Bun and Deno. */
export const byHook = (): Tracker | undefined => {
  const hooks = NodeInternals.asyncHooks()
  if (hooks === undefined) return undefined
  const owners = new WeakMap<object, EnclosingLoads.Loads>()
  let isCalled = false
  const hook = hooks.createHook({
    init: (_id, type, _trigger, resource) => {
      isCalled = true
      const isContinuation = continuations.includes(type) || resource instanceof hooks.AsyncResource
      const loads = isContinuation ? current(tracker) : EnclosingLoads.none
      if (loads.length > 0) owners.set(resource, loads)
    }
  })
  const tracker: Tracker = {
    begin: () => hook.enable(),
    stop: () => hook.disable(),
    loads: () => owners.get(hooks.executionAsyncResource()) ?? EnclosingLoads.none
  }
  hook.enable()
  void Promise.resolve()
  hook.disable()
  return isCalled ? tracker : undefined
}

/** The fiber that has made a promise, and how many audited loads had begun by then. */
interface Origin {
  readonly fiber: Fiber.Fiber<unknown, unknown>
  readonly begun: number
}

/**
 * Follows promises by an `AsyncLocalStorage` that is set whenever any fiber starts or resumes, while audited loads run.
 * This must be called in a fiber, and gives undefined if fibers cannot be watched.
 */
export const byStorage = (): Tracker | undefined => {
  const hooks = NodeInternals.asyncHooks()
  if (hooks === undefined || !EffectInternals.showsRunningFiber()) return undefined
  const storage = new hooks.AsyncLocalStorage<Origin>()
  const numbers = new WeakMap<object, number>()
  let begun = 0
  /** The origin of the code that has called the running fiber, which goes on when the fiber pauses. */
  let outer: Origin | undefined
  let stopWatching = () => {}
  const enter = (fiber: Origin["fiber"] | undefined) => storage.enterWith(fiber ? { fiber, begun } : outer)
  const onSwitch = (fiber: Origin["fiber"] | undefined, previous: Origin["fiber"] | undefined) => {
    if (previous === undefined) outer = storage.getStore()
    enter(fiber)
  }
  return {
    begin: (loads) => {
      begun++
      for (const load of loads) numbers.set(load, begun)
      stopWatching = EffectInternals.watchRunningFiber(onSwitch)
      enter(Fiber.getCurrent())
    },
    stop: () => {
      stopWatching()
      outer = undefined
      storage.enterWith(undefined)
    },
    loads: () => {
      const origin = storage.getStore()
      if (origin === undefined) return EnclosingLoads.none
      // A promise is no part of a load that its fiber has begun later.
      return EnclosingLoads.of(origin.fiber).filter((load) => (numbers.get(load) ?? 0) <= origin.begun)
    }
  }
}
