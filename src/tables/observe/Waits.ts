/**
 * Checks that a **load**, which computes a cached value, has no input but its recorded SQL statements. Otherwise, as
 * after a `fetch`, no change in the database would invalidate the value. **Whatever a load learns from outside, it
 * waits for.** So each wait of its fibers must be for one of these:
 *
 * - Another of its fibers.
 * - Something that is **excused**: a statement of Effect's SQL client, another cached query, or a sleep.
 * - A promise during which a statement on a driver that `PgCache.driver` has wrapped was always under way, apart from
 *   ticks and microtasks.
 * - A request that a **batch**, one run of a `RequestResolver`, answers. The services that the batch has read must be
 *   equal for this load. Another load's batch must also be fully recorded, and not have waited before the request.
 *
 * Any other wait is **unseen**, and the result is cached only if the user names its rows by the option `reads`. Suppose
 * that one promise queries a wrapped pool, and then calls `fetch`. After the pool's answer, the ticks and microtasks
 * run out while the promise still waits and no statement is under way, which gives it away. Only a `fetch` that runs
 * beside a statement, and ends before it, escapes.
 *
 * This file has the state of each load and fiber, and the check of promises. `WaitSupervisor.ts` tells it when a fiber
 * starts, waits and wakes. The findings go into the load's `Recording`.
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import { perProcess } from "../../core/model/perProcess.ts"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import * as EventLoop from "../../core/runtime/EventLoop.ts"
import * as Callers from "./Callers.ts"
import type { Batch, Recording } from "./Recording.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

/** How often a library may go from its microtasks to a tick and back before it sends its next statement. */
const maxTicks = 8

/** A resolver's batch runs with the context of its first caller, and the async context of the caller who fills it. */
export interface BatchContext {
  readonly context: Context.Context<never>
  /** Calls a function with the batch's `AsyncLocalStorage` values, so that they can be compared with a requester's. */
  readonly within: (f: () => string) => string
  /** The readers of those two callers, which are told of the `AsyncLocalStorage` values that the batch reads. */
  readonly readers: ReadonlyArray<Reader | undefined>
}

/** Records which services and `AsyncLocalStorage` values one load reads, since its result may depend on them. */
export interface Reader {
  /** Whether the reads from a context are recorded by this reader. */
  sees(context: Context.Context<never>): boolean
  /** Counts a batch's reads as this load's. Gives false if they may differ in `own`, the context of its request. */
  join(batch: BatchContext, own: Context.Context<never>): boolean
}

export interface StartedBatch extends Batch, Pick<BatchContext, "within"> {
  /** The load whose request has started its fiber. */
  readonly starter: Waits
}

/** The waits of one load. */
export class Waits {
  readonly recording: Recording
  readonly fibers = new Set<AnyFiber>()
  onFiber: ((fiber: AnyFiber) => void) | undefined
  reader: Reader | undefined
  /**
   * True if one of its requests was interrupted. That batch may go on with the next caller's services, so other loads
   * cannot tell from this load's `reader` what it has read.
   */
  hasLeftBatch = false
  /** How often a statement, or other excused work except a sleep, has begun or ended. */
  events = 0
  /** Whether the last of those events was in the present turn of the event loop. */
  isActive = false
  #runningStatements = 0
  #promises = 0
  #ticksLeft = 0

  constructor(recording: Recording) {
    this.recording = recording
  }

  /** Counts the start (1) or the end (-1) of a statement, or of other work that explains a waiting promise. */
  count(by: 1 | -1): void {
    this.#runningStatements += by
    this.events++
    this.isActive = true
    if (this.#promises > 0) this.#checkAfterTicks()
  }

  /** Counts the start (1) or the end (-1) of a fiber's wait for a promise, a callback or a request. */
  onPromise(by: 1 | -1): void {
    this.#promises += by
    if (by > 0) this.#checkAfterTicks()
  }

  #checkAfterTicks(): void {
    if (this.#ticksLeft === 0) EventLoop.afterMicrotasks(this.#tick)
    this.#ticksLeft = maxTicks
  }

  /** Lets the ticks and microtasks run out. A promise that still waits then, with no statement under way, is unseen. */
  readonly #tick = (): void => {
    if (--this.#ticksLeft > 0 && this.#promises > 0) {
      EventLoop.afterMicrotasks(this.#tick)
      return
    }
    this.#ticksLeft = 0
    this.isActive = false
    if (this.#promises === 0 || this.#runningStatements > 0) return
    for (const fiber of this.fibers) {
      const state = fiberStates.get(fiber)
      if (state?.awaitsPromise !== true || isRequesting(state, fiber)) continue
      this.recording.hasAwaitedInput = true
      this.recording.onUnseen("unseen/promise")
    }
  }
}

export interface FiberState {
  readonly waits: Waits
  /** How many excused operations it is inside. A fiber that was forked inside one stays excused for ever. */
  excuses: number
  /** The load's `events` when it last woke. If they are the same when its promise ends, no statement explains that. */
  events: number
  awaitsPromise: boolean
  /** When that wait began, by a process-wide counter, and whether it is known to be for a resolver's request. */
  blockedAt: number
  awaitsRequest: boolean
  /** The batch for which it works. */
  readonly batch: StartedBatch | undefined
}

export const fiberStates = perProcess("Observe/runners", () => new WeakMap<object, FiberState>())

/** Begins to watch the waits of a load. Its fibers must have the context of `WaitSupervisor.supervised`. */
export const watch = (recording: Recording): Waits => {
  const waits = new Waits(recording)
  recording.waits = waits
  return waits
}

/** Whether a fiber's wait is known to be for a resolver's request. */
export const isRequesting = (state: FiberState, fiber: AnyFiber): boolean => {
  state.awaitsRequest ||= EffectInternals.showsRequests() && EffectInternals.awaitsRequest(fiber)
  return state.awaitsRequest
}

export const forkHooks = new WeakMap<AnyFiber, (fork: AnyFiber) => void>()

/**
 * Tells of the forks that a fiber makes with a load's context, so that a `Reader` can follow a fiber that is not the
 * load's own. It gives false if the fiber has such a hook already.
 */
export const onForks = (fiber: AnyFiber, hook: (fork: AnyFiber) => void): boolean =>
  forkHooks.getOrInsert(fiber, hook) === hook

/** The recording of the load whose fiber this is, unless the fiber only does something excused. */
export const recordingOf = (fiber: AnyFiber | undefined): Recording | undefined => {
  const state = fiber && fiberStates.get(fiber)
  return state?.excuses === 0 ? state.waits.recording : undefined
}

/** Whether a fiber works for a batch that a load has begun. */
export const isOfBatch = (fiber: AnyFiber): boolean => fiberStates.get(fiber)?.batch !== undefined

/** Whether the caller is a fiber of this load outside any batch, so that no other load depends on its reads. */
export const isApartFromBatches = (waits: Waits): boolean => {
  const fiber = Fiber.getCurrent()
  return fiber !== undefined && fiberStates.get(fiber)?.waits === waits && !Callers.isInBatch(fiber)
}

/**
 * Excuses a fiber's waits until the returned function is called. `isIdle` is for a sleep: unlike a statement, a sleep
 * does not account for a promise that the load awaits meanwhile.
 */
export const excuse = (fiber: AnyFiber, isIdle = false): (() => void) => {
  const state = fiberStates.get(fiber)
  // `beganAt` is the batch's first wait. If that is before a requester's `blockedAt`, its answer may be too old.
  if (state?.batch !== undefined && !isIdle) state.batch.beganAt ??= ReadGroups.tick()
  let isOver = false
  const count = (by: 1 | -1) => {
    if (state === undefined) return
    state.excuses += by
    if (!isIdle) state.waits.count(by)
    state.events = state.waits.events
  }
  count(1)
  return () => {
    if (!isOver) count(-1)
    isOver = true
  }
}

export const excused = <A, E, R>(effect: Effect.Effect<A, E, R>, isIdle = false): Effect.Effect<A, E, R> => {
  const begun = Effect.withFiber((fiber) => Effect.succeed(excuse(fiber, isIdle)))
  return Effect.acquireUseRelease(begun, () => effect, Effect.sync)
}

/** Marks these loads as waiting for a wrapped driver, which explains their promises, until the result is called. */
export const startDriverWait = (recordings: ReadonlyArray<Recording>): (() => void) => {
  let all = recordings
  for (const { waits } of all) waits?.count(1)
  return () => {
    for (const { waits } of all) waits?.count(-1)
    all = []
  }
}
