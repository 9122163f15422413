/** Writes that no caller waits for, such as the release of a lock. A program must not drop them when it ends. */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"

/** Starts a write in the background. Its caller must be uninterruptible, as a finalizer is. */
export type ForkWrite = (write: Effect.Effect<void>) => Effect.Effect<void>

/** How long the end of a scope waits for its writes, in milliseconds. */
const closeTimeout = 1000

/** Starts writes by `fork`, whose fibers must outlive the scope. Closing the scope waits for them, a second at most. */
export const make = (
  fork: (write: Effect.Effect<void>) => Effect.Effect<Fiber.Fiber<void>>
): Effect.Effect<ForkWrite, never, Scope.Scope> =>
  Effect.suspend(() => {
    let running = 0
    let onIdle = () => {}
    const idle = Effect.callback<void>((resume) => {
      if (running === 0) return resume(Effect.void)
      // This timer is not the Clock's, because a test's clock stands still while its scope closes.
      const timer = setTimeout(() => onIdle(), closeTimeout)
      onIdle = () => {
        clearTimeout(timer)
        resume(Effect.void)
      }
    })
    const forkWrite: ForkWrite = (write) =>
      Effect.map(fork(write), (fiber) => {
        running++
        fiber.addObserver(() => {
          if (--running === 0) onIdle()
        })
      })
    return Effect.as(
      Effect.addFinalizer(() => idle),
      forkWrite
    )
  })
