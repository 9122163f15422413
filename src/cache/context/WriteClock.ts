/** The timestamps that order a written value and a retried removal, so that the retry spares a later value. */
import type * as Clock from "effect/Clock"
import { perOwner } from "../../core/model/perProcess.ts"

const latestOf = perOwner<Clock.Clock, { time: number }>("WriteTimes", () => ({ time: 0 }))

/**
 * The time in milliseconds since 1970, and always above 0. Each call gives a later one, so that the events of a process
 * keep their order within a millisecond, and while a test's clock stands still.
 */
export const next = (clock: Clock.Clock): number => {
  const latest = latestOf(clock)
  latest.time = Math.max(clock.currentTimeMillisUnsafe(), (Math.round(latest.time * 1000) + 1) / 1000)
  return latest.time
}
