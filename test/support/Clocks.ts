/** Clocks that a test controls. */
import * as Clock from "effect/Clock"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"

/** The parts of a clock. */
export interface ClockOptions {
  /** The wall clock, in milliseconds. */
  readonly wall: () => number
  /** The monotonic clock, in nanoseconds. */
  readonly monotonic: () => bigint
  readonly sleep: (duration: Duration.Duration) => Effect.Effect<void>
}

/** A clock whose wall clock and monotonic clock are independent of each other. */
export const make = ({ monotonic, sleep, wall }: ClockOptions): Clock.Clock => {
  const nanos = () => BigInt(Math.floor(wall() * 1_000_000))
  return {
    currentTimeMillisUnsafe: wall,
    currentTimeMillis: Effect.sync(wall),
    currentTimeNanosUnsafe: nanos,
    currentTimeNanos: Effect.sync(nanos),
    monotonicTimeNanosUnsafe: monotonic,
    monotonicTimeNanos: Effect.sync(monotonic),
    sleep
  }
}

/** The fiber's clock, with a wall clock that can be set. */
export const settable = Effect.map(Clock.Clock, (clock) => {
  let offset = 0
  return {
    clock: make({
      wall: () => clock.currentTimeMillisUnsafe() + offset,
      monotonic: () => clock.monotonicTimeNanosUnsafe(),
      sleep: (duration) => clock.sleep(duration)
    }),
    /** Moves the wall clock ahead by `millis`, or back if negative. */
    step: (millis: number) =>
      Effect.sync(() => {
        offset += millis
      })
  }
})
