/**
 * Resumes or interrupts other fibers after the current code, in a microtask. Effect's own `openUnsafe`, `doneUnsafe`
 * and `interruptUnsafe` run those fibers before the next line, when the caller's state may be half changed.
 */
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Latch from "effect/Latch"
import * as Scheduler from "effect/Scheduler"
import * as EffectInternals from "./EffectInternals.ts"

export const interruptUnsafe = (fiber: Fiber.Fiber<unknown, unknown> | undefined): void => {
  if (fiber !== undefined) queueMicrotask(() => fiber.interruptUnsafe())
}

/** Interrupts a fiber without waiting for its end. */
export const interrupt = (fiber: Fiber.Fiber<unknown, unknown>): Effect.Effect<void> =>
  Effect.sync(() => interruptUnsafe(fiber))

/** Interrupts the current fiber, which keeps running for as long as it is uninterruptible. */
export const interruptSelf: Effect.Effect<void> = Effect.withFiber((fiber) =>
  Effect.andThen(interrupt(fiber), Effect.yieldNow)
)

const inMicrotasks = Context.make(
  Scheduler.Scheduler,
  new Scheduler.MixedScheduler("async", (run) => {
    queueMicrotask(run)
    return () => {}
  })
)

/** Opens a latch at once, and resumes its waiters later. */
export const open = (latch: Latch.Latch): void => {
  if (!latch.isOpen()) Effect.runForkWith(inMicrotasks)(latch.open)
}

/** Completes a deferred at once, unless it is complete, and resumes its waiters later. */
export const complete = <A, E>(deferred: Deferred.Deferred<A, E>, result: Effect.Effect<A, E>): void => {
  if (Deferred.isDoneUnsafe(deferred)) return
  const resumes = EffectInternals.takeWaiters(deferred, result)
  if (resumes !== undefined) queueMicrotask(() => resumes.forEach((resume) => resume(result)))
}

/** Runs an effect in a fiber of its own. An interruption returns at once, while that fiber ends in the background. */
export const endInBackground = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.flatMap(Effect.forkDetach(restore(self)), (fiber) =>
      Effect.onInterrupt(restore(Fiber.join(fiber)), () => interrupt(fiber))
    )
  )
