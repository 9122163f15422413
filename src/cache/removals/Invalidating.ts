/**
 * Runs a write to the database, and then its invalidation, however the write ends.
 *
 * An interruption cannot stop a statement that is on its way, and an invalidation that overtook it would let a reader
 * cache the old row again. So the write runs to its end in a fiber of its own, and an interrupted caller waits for it.
 * The caller must not leave earlier either, since it may own the write's connection or transaction.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Predicate from "effect/Predicate"
import type { ClientContext } from "../../backend/ClientContext.js"
import * as misuse from "../../model/misuse.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Warnings from "../Warnings.js"
import * as RetryQueue from "./RetryQueue.js"
import { follow } from "./Sending.js"

/** A write that keeps its interrupted caller for this many milliseconds is logged. */
const patience = 10_000

/** Whether an error is that of `Effect.timeout`, whose tag differs between Effect 3 and 4. */
const isTimeout = (error: unknown): boolean =>
  Predicate.isTagged(error, "TimeoutException") || Predicate.isTagged(error, "TimeoutError")

const awaitLate = (context: ClientContext, write: Fiber.RuntimeFiber<unknown, unknown>): Effect.Effect<void> =>
  Effect.gen(function* () {
    const clock = yield* Effect.clock
    const late = Fibers.sleepUntil(clock, Fibers.now(clock) + patience)
    const warning = yield* Fibers.forkDetached(Effect.zipRight(late, Warnings.hungWrite(context)))
    yield* Fibers.stay(Effect.zipRight(Fiber.await(write), Fiber.interrupt(warning)))
  })

export const run = <A, E, R>(
  context: ClientContext,
  write: Effect.Effect<A, E, R>,
  invalidate: () => Effect.Effect<void>
): Effect.Effect<A, E, R> =>
  Fibers.withCaller((caller) =>
    Effect.uninterruptibleMask((restore) => {
      const checked = misuse.effect("invalidating takes the effect that writes", write)
      const release = RetryQueue.of(context).hold({ kind: "write" })
      const inFiber = Fibers.withCaller((fiber) => {
        follow(fiber, caller)
        return checked
      })
      return Effect.flatMap(Fibers.forkDetached(inFiber), (fiber) =>
        restore(Fibers.stay(Fiber.join(fiber))).pipe(
          Effect.onExit((exit) => {
            const hasTimedOut = Exit.isFailure(exit) && Fibers.errorsOf(exit.cause).some(isTimeout)
            if (hasTimedOut) return Warnings.timeoutInWrite(context)
            return Exit.isInterrupted(exit) ? awaitLate(context, fiber) : Effect.void
          }),
          Effect.ensuring(
            Effect.suspend(() => {
              follow(caller, fiber)
              return Effect.ensuring(invalidate(), Effect.sync(release))
            })
          )
        )
      )
    })
  )
