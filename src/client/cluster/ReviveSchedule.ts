/**
 * When the dead nodes are pinged. The `revive` schedule starts anew at each death, so that a node does not inherit the
 * long delay of one that has been dead for a while. A ping that was due sooner is not put off by that.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Schedule from "effect/Schedule"
import * as Backoff from "../../core/runtime/Backoff.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { StateRef } from "./StateRef.ts"

export interface ReviveSchedule {
  /** Runs `probe` on the schedule whenever a node is dead. */
  readonly inBackground: Effect.Effect<never>
  /** Starts `probe` if it is due, and waits neither for it nor for the schedule. */
  readonly ifDue: Effect.Effect<void>
}

export const make = (
  ref: StateRef,
  schedule: Schedule.Schedule<unknown>,
  clock: Clock.Clock,
  probe: Effect.Effect<void>
): ReviveSchedule => {
  let backoff = Backoff.make(schedule, clock)
  /** The number of deaths when the schedule last started. */
  let deaths = 0
  /** When the next ping is due, by the monotonic clock. It is infinite while no schedule runs. */
  let dueAt = Infinity

  const scheduleNext = Effect.suspend(() => {
    if (ref.current.deaths > deaths) backoff = Backoff.make(schedule, clock)
    deaths = ref.current.deaths
    return Effect.map(backoff.nextAt(undefined), (time = Infinity) => {
      dueAt = Math.min(dueAt, time)
    })
  })

  const ping = (run: Effect.Effect<unknown>) => {
    dueAt = Infinity
    return Effect.andThen(run, scheduleNext)
  }

  const step = Effect.suspend(() => {
    if (ref.current.counts.dead === 0) {
      dueAt = Infinity
      return ref.until(({ counts }) => counts.dead > 0)
    }
    if (ref.current.deaths > deaths) return scheduleNext
    const change = ref.until((state) => state.counts.dead === 0 || state.deaths > deaths)
    if (dueAt === Infinity) return change
    const isDue = Effect.raceFirst(Effect.as(Fibers.sleepUntil(clock, dueAt), true), Effect.as(change, false))
    return Effect.flatMap(isDue, (isDue) => (isDue ? ping(probe) : Effect.void))
  })

  return {
    inBackground: Effect.forever(step),
    ifDue: Effect.suspend(() => {
      if (ref.current.counts.dead === 0) dueAt = Infinity
      else if (Fibers.now(clock) >= dueAt) return ping(Effect.forkDetach(Effect.interruptible(probe)))
      else if (ref.current.deaths > deaths) return scheduleNext
      return Effect.void
    }).pipe(Effect.uninterruptible)
  }
}
