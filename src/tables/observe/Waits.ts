/**
 * Checks that a **load**, which computes a cached value, has no input but its recorded SQL statements. Otherwise, as
 * after a `fetch`, no change in the database would invalidate the value. **Whatever a load learns from outside, it
 * waits for.** So a supervisor checks that each wait of its fibers is for one of these:
 *
 * - Another of its fibers.
 * - Something that is **excused**: a statement of Effect's SQL client, another cached query, or a sleep.
 * - A promise during which a statement on a driver that `PgCache.driver` has wrapped was always under way, apart from
 *   ticks and microtasks.
 * - A request that a resolver's batch answers, if a load has begun that batch, and has seen all that it has done.
 *
 * Any other wait is **unseen**. Suppose that one promise queries a wrapped pool, and then calls `fetch`. After the
 * pool's answer, the ticks and microtasks run out while the promise still waits and no statement is under way, which
 * gives it away. Only a `fetch` that runs beside a statement, and ends before it, escapes.
 *
 * The option `reads` makes up for an unseen wait, since the user names the rows. It does not make up for a batch that
 * may have run with another caller's services or `AsyncLocalStorage` values, so such a result is never cached.
 *
 * A load's `Recording` collects its statements and these findings: `onUnseen` for an unseen wait, and `refuseBatch` for
 * such a batch. A **batch** is one run of a `RequestResolver`, which may answer the requests of several loads.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Supervisor from "effect/Supervisor"
import * as Watched from "../../cache/context/Watched.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import { perProcess } from "../../core/model/perProcess.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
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
  /** Calls a function in its async context. */
  readonly within: (f: () => string) => string
  /** The readers of those two callers, which are told of the `AsyncLocalStorage` values that the batch reads. */
  readonly readers: ReadonlyArray<Reader | undefined>
}

/** What records the services that a load reads. */
export interface Reader {
  /** Whether the reads from a context are recorded by this reader. */
  sees(context: Context.Context<never>): boolean
  /** Adds the services that a batch may have read. Gives false if they differ in the requester's context `own`. */
  join(batch: BatchContext, own: Context.Context<never>): boolean
}

interface StartedBatch extends Batch, Pick<BatchContext, "within"> {
  /** The load whose request has started its fiber. */
  readonly starter: Waits
}

/** The waits of one load. */
export class Waits {
  readonly recording: Recording
  readonly fibers = new Set<AnyFiber>()
  /** Is told of each fiber that starts. */
  onFiber: ((fiber: AnyFiber) => void) | undefined
  reader: Reader | undefined
  /**
   * True if the load has given up a request. That request's batch may then run with the services of the next caller.
   */
  hasLeftBatch = false
  /** How often a statement, or other excused work, has begun or ended. */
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

/** The state of one fiber of a load. */
interface FiberState {
  readonly waits: Waits
  /** How many excused operations it is inside. A fiber that was forked inside one stays excused for ever. */
  excuses: number
  /** The load's `events` when it last woke. */
  events: number
  awaitsPromise: boolean
  /** The sequence number at which that wait began, and whether it is known to be for a resolver's request. */
  blockedAt: number
  awaitsRequest: boolean
  /** The batch for which it works. */
  readonly batch: StartedBatch | undefined
}

const fiberStates = perProcess("Observe/runners", () => new WeakMap<object, FiberState>())

/** Begins to watch the waits of a load. Its fibers must have the {@link supervised} context. */
export const watch = (recording: Recording): Waits => {
  const waits = new Waits(recording)
  recording.waits = waits
  return waits
}

const areOwnOrDone = (awaited: object, waits: Waits): boolean =>
  (Array.isArray(awaited) || awaited instanceof Set ? [...awaited] : [awaited]).every(
    (fiber) => fiberStates.get(fiber)?.waits === waits || (Fiber.isFiber(fiber) && fiber.pollUnsafe() !== undefined)
  )

const isRequesting = (state: FiberState, fiber: AnyFiber): boolean => {
  state.awaitsRequest ||= EffectInternals.showsRequests() && EffectInternals.awaitsRequest(fiber)
  return state.awaitsRequest
}

/** Whether one of a load's fibers works for a running batch that the load's own request has started. */
const hasOwnBatch = (waits: Waits): boolean =>
  waits.fibers.values().some((fiber) => fiberStates.get(fiber)?.batch?.starter === waits)

/** Whether the load has recorded the work behind an answer. A `foreign` batch may have run as another caller. */
type Answer = "seen" | "unseen" | "foreign"

/**
 * Judges the answer that `answerer` gives to the request of `fiber`. Another load's batch counts as seen only if it
 * began its work after the request, since a resolver may also hand on the answer to an earlier request.
 */
const answerOf = ({ blockedAt, waits }: FiberState, fiber: AnyFiber, answerer: AnyFiber): Answer => {
  const { reader, recording } = waits
  const { batch, waits: other } = fiberStates.get(answerer) ?? {}
  if (batch === undefined || other === undefined) {
    // A fiber outside any batch is taken to have ended the request by interrupting it.
    const isInterrupted = !Callers.isInBatch(answerer)
    waits.hasLeftBatch ||= isInterrupted
    return isInterrupted && other === waits ? "unseen" : "foreign"
  }
  // A resolver may run a part of a batch with the services of that part's first caller.
  recording.hasBegunBatch ||= reader?.sees(answerer.context) === true
  // `other` is the load in whose context the batch runs. If this load has also started the batch, it has seen it all.
  if (other === waits && batch.starter === waits) return "seen"
  const ofBatch = { context: answerer.context, within: batch.within, readers: [other.reader, batch.starter.reader] }
  // Otherwise, the services and `AsyncLocalStorage` values that the batch has read must equal the requester's.
  if (reader?.join(ofBatch, fiber.context) !== true) return "foreign"
  if (other === waits) return "seen"
  const isRecorded = other.recording.isComplete && other.reader?.sees(answerer.context) === true
  if (!isRecorded || (batch.beganAt ?? Infinity) < blockedAt) return "unseen"
  // The batch's statements are copied to this load, whose value depends on their rows too.
  recording.join(other.recording, batch)
  return "seen"
}

const startBatch = ({ recording }: Waits, starter: Waits): StartedBatch => ({
  ...recording.beginBatch(),
  within: AsyncContext.bind((f: () => string) => f()),
  starter
})

const forkHooks = new WeakMap<AnyFiber, (fork: AnyFiber) => void>()

/** Tells of the forks that a fiber makes with a load's context. It gives false if the fiber has such a hook already. */
export const onForks = (fiber: AnyFiber, hook: (fork: AnyFiber) => void): boolean =>
  forkHooks.getOrInsert(fiber, hook) === hook

const supervisor: Supervisor.Supervisor = {
  onStart: (fiber, parent) => {
    if (parent !== undefined) forkHooks.get(parent)?.(fiber)
    const starter = fiberStates.get(parent ?? Fiber.getCurrent() ?? fiber)
    // A fiber without a parent, such as a load's first or a batch's, finds its load by its context.
    const [recording] = parent === undefined ? Callers.recordingsOf(EnclosingLoads.of(fiber)) : []
    const waits = recording === undefined ? starter?.waits : recording.waits
    // A batch may go on for its other callers after the load that has begun it.
    if (!(waits instanceof Waits) || (!waits.recording.isOpen && starter?.batch === undefined)) return
    const excuses = starter?.waits === waits ? starter.excuses : 0
    // A batch's first fiber has no parent, and `starter` is the fiber whose request has set it off. Forks inherit it.
    const beginsBatch = parent === undefined && starter?.excuses === 0 && fiber.getRef(Watched.InBatch)
    const batch = beginsBatch ? startBatch(waits, starter.waits) : starter?.waits === waits ? starter.batch : undefined
    const { events } = waits
    fiberStates.set(fiber, { waits, excuses, events, awaitsPromise: false, blockedAt: 0, awaitsRequest: false, batch })
    waits.fibers.add(fiber)
    waits.onFiber?.(fiber)
  },
  onEnd: (fiber) => {
    fiberStates.get(fiber)?.waits.fibers.delete(fiber)
    fiberStates.delete(fiber)
  },
  onBlock: (fiber, awaited) => {
    const state = fiberStates.get(fiber)
    if (state === undefined || state.excuses > 0 || !state.waits.recording.isOpen) return
    // `awaited` has the fibers that it waits for. It is undefined for a promise, a callback or a request.
    if (awaited === undefined) {
      state.awaitsPromise = true
      state.awaitsRequest = false
      state.blockedAt = ReadGroups.tick()
      if (state.batch !== undefined) state.batch.beganAt ??= state.blockedAt
      state.waits.onPromise(1)
    } else if (!areOwnOrDone(awaited, state.waits)) state.waits.recording.onUnseen()
  },
  onUnblock: (fiber) => {
    const state = fiberStates.get(fiber)
    if (state === undefined) return
    const { awaitsPromise, events, waits } = state
    state.awaitsPromise = false
    state.events = waits.events
    if (!awaitsPromise) return
    waits.onPromise(-1)
    // No fiber is running when a promise ends.
    const answerer = Fiber.getCurrent()
    const isKnownRequest = state.awaitsRequest
    // If Effect does not show requests, any wait that a fiber ends may be one.
    const isRequest = EffectInternals.showsRequests() ? isRequesting(state, fiber) : answerer !== undefined
    if (isRequest && answerer !== undefined) {
      const answer = answerOf(state, fiber, answerer)
      if (answer === "foreign") waits.recording.refuseBatch()
      else if (answer === "unseen") waits.recording.onUnseen()
    }
    // A promise has answered a request, and nothing shows which batch the promise works for.
    else if (isRequest && !hasOwnBatch(waits)) waits.recording.refuseBatch()
    else if (isKnownRequest) waits.recording.onUnseen()
    // The promise is explained only by a statement's event since the fiber last woke, in this turn of the event loop.
    else if (events === waits.events || !waits.isActive) waits.recording.onUnseen("unseen/promise")
  }
}

const combined = new WeakMap<object, Supervisor.Supervisor>()

export const supervised = <R>(context: Context.Context<R>): Context.Context<R> => {
  const outer = Context.get(context, Supervisor.Supervisor)
  const all = outer ? combined.getOrInsertComputed(outer, () => Supervisor.combine(outer, supervisor)) : supervisor
  return all === outer ? context : Context.add(context, Supervisor.Supervisor, all)
}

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

/** Runs an effect whose waits are excused. */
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
