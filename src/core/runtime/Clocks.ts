/** Makes clocks, which the two editions of Effect describe differently. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"

/** The system's clock, even in a test. */
export const real = (): Clock.Clock => Clock.make()

/** A clock with another wall time and another `sleep`. Durations are measured as before. */
export const derive = (clock: Clock.Clock, wall: () => number, sleep: Clock.Clock["sleep"]): Clock.Clock => ({
  [Clock.ClockTypeId]: Clock.ClockTypeId,
  unsafeCurrentTimeMillis: wall,
  currentTimeMillis: Effect.sync(wall),
  unsafeCurrentTimeNanos: () => clock.unsafeCurrentTimeNanos(),
  currentTimeNanos: clock.currentTimeNanos,
  sleep
})
