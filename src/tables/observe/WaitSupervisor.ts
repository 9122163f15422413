/**
 * The supervisor that watches the fibers of each load (a computation of a cached value) as they start, wait and wake.
 * A wait that is not **excused**, as one for a statement is, may have read data whose changes nobody reports. After
 * `onUnseen`, the value is cached only if the user names its rows. After `refuseBatch` it never is: a **batch**, one
 * run of a `RequestResolver`, may have made its answer with another caller's services, which is called "foreign".
 *
 * A load's `waits` counts its **events**, such as the starts and ends of statements, and `isActive` in the event loop's
 * turn of the last. `onPromise` drives the **check of promises**, which calls a wait unseen if it outlasts the
 * microtasks with no statement running. A fiber's `excuses` counts the excused operations that it is inside.
 */
import * as Context from "effect/Context"
import * as Fiber from "effect/Fiber"
import * as Supervisor from "effect/Supervisor"
import * as Watched from "../../cache/context/Watched.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import * as BatchAnswers from "./BatchAnswers.ts"
import * as Callers from "./Callers.ts"
import { fiberStates, forkHooks, isRequesting, type StartedBatch, Waits } from "./Waits.ts"

const areOwnOrDone = (awaited: object, waits: Waits): boolean =>
  (Array.isArray(awaited) || awaited instanceof Set ? [...awaited] : [awaited]).every(
    (fiber) => fiberStates.get(fiber)?.waits === waits || (Fiber.isFiber(fiber) && fiber.pollUnsafe() !== undefined)
  )

/** Whether one of a load's fibers works for a running batch that the load's own request has started. */
const hasOwnBatch = (waits: Waits): boolean =>
  waits.fibers.values().some((fiber) => fiberStates.get(fiber)?.batch?.starter === waits)

const startBatch = ({ recording }: Waits, starter: Waits): StartedBatch => ({
  ...recording.beginBatch(),
  within: AsyncContext.bind((f: () => string) => f()),
  starter
})

const supervisor: Supervisor.Supervisor = {
  onStart: (fiber, parent) => {
    if (parent !== undefined) forkHooks.get(parent)?.(fiber)
    // A load's first fiber and a batch's have no parent, and find their load by their context. `starter` is the state
    // of the fiber that has started this one. A batch keeps that fiber's load as its own `starter`.
    const starter = fiberStates.get(parent ?? Fiber.getCurrent() ?? fiber)
    const [recording] = parent === undefined ? Callers.recordingsOf(EnclosingLoads.of(fiber)) : []
    const waits = recording === undefined ? starter?.waits : recording.waits
    // A batch may go on for its other callers after the load that has begun it.
    if (!(waits instanceof Waits) || (!waits.recording.isOpen && starter?.batch === undefined)) return
    const inherited = starter?.waits === waits ? starter : undefined
    const excuses = inherited?.excuses ?? 0
    const beginsBatch = parent === undefined && starter?.excuses === 0 && fiber.getRef(Watched.InBatch)
    const batch = beginsBatch ? startBatch(waits, starter.waits) : inherited?.batch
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
      // A batch that first waits before a request is made may answer it with older data, so both moments are noted.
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
    // `awaitsRequest` is set if the check of promises has taken this wait for a request, and so has not judged it.
    const wasSkipped = state.awaitsRequest
    // If this version of Effect does not show requests, any wait that a fiber ends may be one.
    const isRequest = EffectInternals.showsRequests() ? isRequesting(state, fiber) : answerer !== undefined
    if (isRequest && answerer !== undefined) {
      const answer = BatchAnswers.judge(state, fiber, answerer)
      if (answer === "foreign") waits.recording.refuseBatch()
      else if (answer === "unseen") waits.recording.onUnseen()
    }
    // A promise has answered a request. It may work for anybody's batch, unless one of this load's own is running.
    else if (isRequest && !hasOwnBatch(waits)) waits.recording.refuseBatch()
    else if (wasSkipped) waits.recording.onUnseen()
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
