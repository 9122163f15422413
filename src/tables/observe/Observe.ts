/**
 * Runs a **load**, the user's effect that computes a value for the cache, so that its SQL statements go into a
 * `Recording`. They later tell which rows the value depends on. No statement is changed, held back or failed.
 */

import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Watched from "../../cache/context/Watched.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as EventLoop from "../../core/runtime/EventLoop.ts"
import * as Callers from "./Callers.ts"
import * as EffectSql from "./EffectSql.ts"
import type { Recording } from "./Recording.ts"
import * as SharedBatches from "./SharedBatches.ts"
import * as Time from "./Time.ts"
import * as WaitSupervisor from "./WaitSupervisor.ts"

/**
 * A context in which a load's statements are recorded, and its reads of the clock and its fibers' waits too. Those two
 * show inputs that no write would invalidate, such as the time or a `fetch`.
 */
export const instrumented = <R>(context: Context.Context<R>): Context.Context<R> =>
  WaitSupervisor.supervised(Time.instrumented(EffectSql.instrumented(context)))

const microtask = Effect.callback<void>((resume) => EventLoop.inMicrotask(() => resume(Effect.void)))

/**
 * Closes a recording. If the load has begun a batch of a `RequestResolver`, that batch's statements are in this
 * recording, and the other loads that it answers copy them from here. It answers all requests in one synchronous step,
 * within which this load may end, so the recording then stays open for one more microtask.
 */
const close = (load: EnclosingLoads.Load, recording: Recording) =>
  Effect.suspend(() => {
    const closeNow = () => {
      recording.close()
      Callers.unregister(load)
      return Effect.void
    }
    // This refuses to cache the result if a statement is still unanswered.
    recording.end()
    return recording.hasBegunBatch ? Effect.flatMap(microtask, closeNow) : closeNow()
  })

/**
 * Runs an effect for `load` in a fiber of its own, since only a new fiber gets a supervisor and a store of an
 * `AsyncLocalStorage`. `contextOf` gives its context, and must add the observers, as {@link instrumented} does.
 */
export const inOwnFiber = <A, E, R>(
  load: EnclosingLoads.Load,
  recording: Recording,
  effect: Effect.Effect<A, E, R>,
  contextOf: (context: Context.Context<R>) => Context.Context<R>
): Effect.Effect<A, E, R> => {
  let child: Fiber.Fiber<A, E> | undefined
  const joined = Effect.contextWith((context: Context.Context<R>) => {
    Callers.register(load, recording)
    recording.context = context
    // `carry` puts the load into an `AsyncLocalStorage`, by which a statement sent from a promise finds the recording.
    // `Watched.fork` starts a fiber without a parent, and keeps it from being mistaken for a resolver's batch.
    child = EnclosingLoads.carry(load, () => Watched.fork(contextOf(context), effect))
    return Fiber.join(child)
  })
  return Effect.onExit(joined, () =>
    child === undefined || child.pollUnsafe() !== undefined
      ? close(load, recording)
      : Effect.andThen(Fiber.interrupt(child), close(load, recording))
  )
}

/**
 * Runs an effect as `load`, and records only its statements: not its waits, or its reads of the clock. The recording
 * also goes into the context, so that the load gets the statements of a resolver's batch that it shares with others.
 */
export const statements = <A, E, R>(
  load: EnclosingLoads.Load,
  recording: Recording,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  inOwnFiber(load, recording, effect, (context) =>
    Context.add(EffectSql.instrumented(context), SharedBatches.LoadRecording, recording)
  )
