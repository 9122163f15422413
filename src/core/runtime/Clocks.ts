/** Makes clocks, which the two editions of Effect describe differently. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"

/** The system's clock, even in a test. */
export const real = (): Clock.Clock => Clock.make()

/**
 * Derives a clock that takes its wall time from `wall` and sleeps with `sleep`. Its monotonic time is that of `clock`.
 */
export const derive = (clock: Clock.Clock, wall: () => number, sleep: Clock.Clock["sleep"]): Clock.Clock => ({
  [Clock.ClockTypeId]: Clock.ClockTypeId,
  unsafeCurrentTimeMillis: wall,
  currentTimeMillis: Effect.sync(wall),
  unsafeCurrentTimeNanos: () => clock.unsafeCurrentTimeNanos(),
  currentTimeNanos: clock.currentTimeNanos,
  sleep
})
