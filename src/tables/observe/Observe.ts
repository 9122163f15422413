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
import * as Waits from "./Waits.ts"

/** A context in which the statements, the clock and the waits of a load are all observed. */
export const instrumented = <R>(context: Context.Context<R>): Context.Context<R> =>
  Waits.supervised(Time.instrumented(EffectSql.instrumented(context)))

const microtask = Effect.callback<void>((resume) => EventLoop.inMicrotask(() => resume(Effect.void)))

/**
 * Closes a recording, a microtask late if its load has begun a resolver's batch. That batch answers all its requests in
 * one step, within which this load may end, and the other loads still need the recording.
 */
const close = (load: EnclosingLoads.Load, recording: Recording) =>
  Effect.suspend(() => {
    const closeNow = () => {
      recording.close()
      Callers.unregister(load)
      return Effect.void
    }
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
    child = EnclosingLoads.carry(load, () => Watched.fork(contextOf(context), effect))
    return Fiber.join(child)
  })
  return Effect.onExit(joined, () =>
    child === undefined || child.pollUnsafe() !== undefined
      ? close(load, recording)
      : Effect.andThen(Fiber.interrupt(child), close(load, recording))
  )
}

/** Runs an effect as `load`, and records only its statements: not its waits, or its reads of the clock. */
export const statements = <A, E, R>(
  load: EnclosingLoads.Load,
  recording: Recording,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  inOwnFiber(load, recording, effect, (context) =>
    Context.add(EffectSql.instrumented(context), SharedBatches.Owner, recording)
  )
