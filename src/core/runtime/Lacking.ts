/** Combinators of Effect 3 that Effect 4 lacks. The sources use them once they are rewritten for Effect 4. */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type * as Latch from "effect/Latch"
import * as Result from "effect/Result"
import * as Scheduler from "effect/Scheduler"
import * as Stream from "effect/Stream"
import * as EffectInternals from "./EffectInternals.ts"

/**
 * Runs an effect in a fiber of its own, so that an interruption returns at once while that fiber ends in the
 * background.
 */
export const disconnect = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.flatMap(Effect.forkDetach(restore(self)), (fiber) =>
      Effect.onInterrupt(restore(Fiber.join(fiber)), () => interruptFork(fiber))
    )
  )

/**
 * Interrupts a fiber, if there is one, after the current code. Effect 4 would do it at once, and call the fiber's
 * observers before the next line runs.
 */
export const interruptLater = (fiber: Fiber.Fiber<unknown, unknown> | undefined): void =>
  queueMicrotask(() => fiber?.interruptUnsafe())

const afterwards = Context.make(
  Scheduler.Scheduler,
  new Scheduler.MixedScheduler("async", (run) => {
    queueMicrotask(run)
    return () => {}
  })
)

/**
 * Opens a latch. Waiting fibers resume after the current code; Effect 4 would resume them before the next line runs.
 */
export const openLater = (latch: Latch.Latch): void => {
  if (!latch.isOpen()) Effect.runForkWith(afterwards)(latch.open)
}

/** Completes a deferred, if it is not complete. Waiting fibers resume after the current code, as for a latch. */
export const doneLater = <A, E>(deferred: Deferred.Deferred<A, E>, result: Effect.Effect<A, E>): void => {
  if (Deferred.isDoneUnsafe(deferred)) return
  const resumes = EffectInternals.takeWaiters(deferred, result)
  if (resumes !== undefined) queueMicrotask(() => resumes.forEach((resume) => resume(result)))
}

/** Interrupts a fiber without waiting for its end. */
export const interruptFork = (fiber: Fiber.Fiber<unknown, unknown>): Effect.Effect<void> =>
  Effect.sync(() => interruptLater(fiber))

/** Converts a result to an exit. */
export const exitOf = <A, E>(result: Result.Result<A, E>): Exit.Exit<A, E> =>
  Result.match(result, { onFailure: Exit.fail, onSuccess: Exit.succeed })

/** Maps a stream with a state, like Effect 3's `Stream.mapAccumEffect`: each input gives exactly one output. */
export const mapAccumEffect =
  <S, A, B, E2, R2>(initial: S, f: (state: S, value: A) => Effect.Effect<readonly [S, B], E2, R2>) =>
  <E, R>(self: Stream.Stream<A, E, R>): Stream.Stream<B, E | E2, R | R2> =>
    Stream.mapAccumEffect(
      self,
      () => initial,
      (state, value) => Effect.map(f(state, value), ([next, mapped]) => [next, [mapped]] as const)
    )

/**
 * Continues with another stream after a failure or a defect. Effect 4's `catchCause` would also catch an interruption.
 */
export const catchFailure =
  <E, B, E2, R2>(f: (cause: Cause.Cause<E>) => Stream.Stream<B, E2, R2>) =>
  <A, R>(self: Stream.Stream<A, E, R>): Stream.Stream<A | B, E2, R | R2> =>
    Stream.catchCause(self, (cause) =>
      // A cause that has only interruptions has no error.
      Cause.hasInterruptsOnly(cause) ? Stream.failCause(cause as Cause.Cause<never>) : f(cause)
    )

/** Runs a finalizer after those of a stream. `Stream.onExit` runs it while the stream still has its resources. */
export const ensuringWith = <A, E>(
  self: Stream.Stream<A, E>,
  finalizer: (exit: Exit.Exit<unknown, unknown>) => Effect.Effect<void>
): Stream.Stream<A, E> => Stream.unwrap(Effect.as(Effect.addFinalizer(finalizer), self))
