/**
 * Waits for the database, in real time. A test clock stands still while its test waits for the outbox, and it may skip
 * an hour while a query runs.
 */
import * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import * as Clocks from "../../../core/runtime/Clocks.js"
import * as Fibers from "../../../core/runtime/Fibers.js"

const clock = /* @__PURE__ */ Clocks.real()

/** Milliseconds of the monotonic clock. */
export const now = (): number => Fibers.now(clock)

export const sleep = (millis: number): Effect.Effect<void> => Effect.withClock(Effect.sleep(millis), clock)

export const timeoutOption = <A, E>(wait: Effect.Effect<A, E>, millis: number): Effect.Effect<Option.Option<A>, E> =>
  Effect.withClock(Fibers.timeoutOption(wait, millis), clock)
