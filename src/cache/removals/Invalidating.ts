/**
 * Runs a write to the database, and then its invalidation, however the write ends.
 *
 * An interruption cannot stop a statement that is on its way, and an invalidation that overtook it would let a reader
 * cache the old row again. So the write is uninterruptible. It stays in its caller's fiber, which may own its connection,
 * its locks and its batch of requests.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import * as misuse from "../../model/misuse.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Warnings from "../Warnings.js"
import type { Removal } from "./Removals.js"
import * as RetryQueue from "./RetryQueue.js"

/** Whether a timeout of Effect 4 has ended a write. That of Effect 3 has another tag, and waits for the write. */
const hasTimedOut = (exit: Exit.Exit<unknown, unknown>): boolean =>
  Exit.isFailure(exit) && Fibers.errorsOf(exit.cause).some(Predicate.isTagged("TimeoutError"))

export const run = <A, E, R>(
  write: Effect.Effect<A, E, R>,
  removal: Removal,
  send: (removal: Removal) => Effect.Effect<void>
): Effect.Effect<A, E, R> => {
  const [checked, { context }] = [misuse.effect("invalidating takes the effect that writes", write), removal.backend]
  const after = (exit: Exit.Exit<A, E>) =>
    hasTimedOut(exit) ? Effect.zipRight(send(removal), Warnings.timeoutInWrite(context)) : send(removal)
  return Effect.acquireUseRelease(
    Effect.sync(() => RetryQueue.of(context).hold({ kind: "write", keys: () => removal.keys })),
    () => Effect.onExit(checked, after),
    (release) => Effect.sync(release)
  ).pipe(Effect.uninterruptible)
}
