/**
 * Waits for the database, in real time. A test clock stands still while its test waits for the outbox, and it may skip
 * an hour while a query runs.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Clocks from "../../core/runtime/Clocks.ts"
import * as EventLoop from "../../core/runtime/EventLoop.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"

const clock = Clocks.real()

/** Milliseconds of the monotonic clock. */
export const now = (): number => Fibers.now(clock)

export const sleep = (millis: number): Effect.Effect<void> =>
  Effect.provideService(Effect.sleep(millis), Clock.Clock, clock)

/**
 * Sets a timer for an answer that is overdue. Before `onTime` runs, the process reads the input that has arrived while
 * it was busy. So `onTime` may run just after the timer was cleared.
 */
export const after = (millis: number, onTime: () => void): ReturnType<typeof setTimeout> =>
  setTimeout(EventLoop.afterInput, millis, onTime)

/**
 * Waits for a fiber's result for at most so many milliseconds, and leaves the fiber running. Each query of a writer
 * passes here, and Effect's own timeout would fork further fibers for it.
 */
export const joinWithin = <A, E>(fiber: Fiber.Fiber<A, E>, millis: number): Effect.Effect<Option.Option<A>, E> =>
  Effect.callback<Option.Option<A>, E>((resume) => {
    const timer = after(millis, () => resume(Effect.succeedNone))
    fiber.addObserver((exit) => {
      clearTimeout(timer)
      resume(Exit.map(exit, Option.some))
    })
    return Effect.sync(() => clearTimeout(timer))
  })
