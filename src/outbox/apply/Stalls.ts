/**
 * Notices that the database queries of `Outbox.layer` are stalled, as when a pooler has no connection for them. They
 * are stalled if one has been pending for half a second in which none has been answered.
 *
 * That time is counted in ticks of a timer, and not by the clock. A pause of the process is then a single tick, after
 * which the answers that have arrived meanwhile are read.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type { Session } from "../../tables/connection/Session.ts"
import { timeLimits } from "../../tables/connection/TimeLimits.ts"

/** The number of ticks after which the queries count as stalled. */
const ticks = 10

export interface Stalls {
  /** Starts the timer, which then runs for as long as queries are pending. */
  readonly watch: Effect.Effect<unknown>
  readonly isStalled: () => boolean
}

export const make = Effect.fnUntraced(function* (
  session: Pick<Session, "unanswered">
): Effect.fn.Return<Stalls, never, Scope.Scope> {
  const isWatched = yield* Latch.make(false)
  /** For each of the last ticks, the oldest first: tells whether a query from before that tick is still unanswered. */
  const tests: Array<() => boolean> = Array.from({ length: ticks + 1 }, () => () => false)
  yield* Effect.gen(function* () {
    const isUnanswered = yield* Effect.andThen(isWatched.await, Effect.sync(session.unanswered))
    tests.shift()
    tests.push(isUnanswered)
    if (!isUnanswered()) yield* isWatched.close
    yield* RealTime.sleep(timeLimits.stall / ticks)
  }).pipe(Effect.forever, Effect.withTracerEnabled(false), Fibers.forkScoped)
  return { watch: isWatched.open, isStalled: () => tests[0]?.() === true }
})
