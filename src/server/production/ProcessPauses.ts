/**
 * Notices that this process has not run for a while: it was stopped, its machine was suspended, or it was starved.
 * Clients cannot tell that from a crash, so they may have written the node's keys elsewhere.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"

/** How often an idle process reads the clock to detect a pause, in milliseconds. */
const interval = 200

/** A gap of at least this many milliseconds between two readings of the clock counts as a pause of the process. */
export const shortestPause = 600

/**
 * Calls `onPause` with the length of each pause in milliseconds, until the scope closes. Returns a function that checks
 * for a pause, which must also be called before each answer: after a pause, requests may be read before timers run.
 *
 * It uses the system's clock and timer, since a test's clock jumps without any pause. The wall clock also counts the
 * time for which a machine was suspended; if it is set forward, the node needlessly waits for a client to tell it which
 * keys were written elsewhere.
 */
export const watch = (onPause: (millis: number) => void): Effect.Effect<() => void, never, Scope.Scope> =>
  Effect.suspend(() => {
    let ranAt = Date.now()
    const look = () => {
      const now = Date.now()
      if (now - ranAt >= shortestPause) onPause(now - ranAt)
      ranAt = now
    }
    return Effect.as(
      Effect.acquireRelease(
        Effect.sync(() => setInterval(look, interval).unref()),
        (timer) => Effect.sync(() => clearInterval(timer))
      ),
      look
    )
  })
