/**
 * `real` gives the system's clock, even where a test has provided another. `derive` makes a clock with its own wall
 * time and `sleep`.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"

export const real = (): Clock.Clock => Context.get(Context.empty(), Clock.Clock)

export const derive = (clock: Clock.Clock, wall: () => number, sleep: Clock.Clock["sleep"]): Clock.Clock => {
  const nanos = () => BigInt(Math.floor(wall() * 1_000_000))
  return {
    currentTimeMillisUnsafe: wall,
    currentTimeMillis: Effect.sync(wall),
    currentTimeNanosUnsafe: nanos,
    currentTimeNanos: Effect.sync(nanos),
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe(),
    monotonicTimeNanos: clock.monotonicTimeNanos,
    sleep
  }
}
