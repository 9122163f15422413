/**
 * Waits for the delays of a `Schedule` by the monotonic clock.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Schedule from "effect/Schedule"
import * as ScheduleDecision from "effect/ScheduleDecision"
import * as Intervals from "effect/ScheduleIntervals"
import * as Fibers from "./Fibers.js"

/** The successive delays of a schedule. */
export interface Backoff<In> {
  /**
   * Waits for the schedule's next delay, but never beyond the deadline (milliseconds of the monotonic clock), and
   * without an interruption. Returns false immediately if the schedule has ended.
   */
  readonly next: (input: In, deadline: number) => Effect.Effect<boolean>
  /**
   * When the next delay ends, by the monotonic clock, for callers that do not wait; undefined if the schedule has
   * ended.
   */
  readonly nextAt: (input: In) => Effect.Effect<number | undefined>
}

/**
 * Runs a schedule from its start. A `ScheduleDriver` does the same, but by the wall clock, which may be changed, and
 * always sleeps for the whole delay.
 */
export const make = <In>(schedule: Schedule.Schedule<unknown, In>, clock: Clock.Clock): Backoff<In> => {
  let state = schedule.initial
  const nextAt = (input: In) =>
    Effect.suspend(() =>
      Effect.map(schedule.step(Fibers.now(clock), input, state), ([next, , decision]) => {
        state = next
        return ScheduleDecision.isDone(decision) ? undefined : Intervals.start(decision.intervals)
      })
    )
  return {
    next: (input, deadline) =>
      Effect.flatMap(nextAt(input), (time) => {
        if (time === undefined) return Effect.succeed(false)
        const millis = Math.min(time, deadline) - Fibers.now(clock)
        return millis > 0 ? Effect.as(Effect.sleep(millis), true) : Effect.succeed(true)
      }),
    nextAt
  }
}
