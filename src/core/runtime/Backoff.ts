/** Steps through the delays of a schedule. */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Pull from "effect/Pull"
import * as Schedule from "effect/Schedule"
import * as Fibers from "./Fibers.ts"

export interface Backoff<In> {
  /**
   * Waits for the next delay, or only until the deadline if that comes first, and then returns true. Returns false if
   * the schedule has ended.
   */
  readonly next: (input: In, deadline: number) => Effect.Effect<boolean>
  /** When the next delay ends, by the same clock, for callers that do not wait; undefined if the schedule has ended. */
  readonly nextAt: (input: In) => Effect.Effect<number | undefined>
}

/** Runs a schedule from its start, by the monotonic clock: `Schedule.toStepWithSleep` uses the wall clock. */
export const make = <In>(schedule: Schedule.Schedule<unknown, In>, clock: Clock.Clock): Backoff<In> => {
  let step: ((now: number, input: In) => Pull.Pull<[unknown, Duration.Duration], never, unknown>) | undefined
  const nextAt = (input: In): Effect.Effect<number | undefined> =>
    Effect.gen(function* () {
      step ??= yield* Schedule.toStep(schedule)
      const now = Fibers.now(clock)
      return yield* Pull.matchEffect(step(now, input), {
        onSuccess: ([, duration]) => Effect.succeed(now + Duration.toMillis(duration)),
        onDone: () => Effect.succeed(undefined),
        onFailure: Effect.failCause
      })
    })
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
