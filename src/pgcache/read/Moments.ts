/**
 * A point in time by both clocks that a load may read: the platform's, as by `new Date()`, and Effect's. They differ
 * under a test clock, so the next time in a load's rows may be another one for each.
 */
import type * as Clock from "effect/Clock"
import type { Content, Moment } from "../memory/Memory.ts"

export const now = (clock: Clock.Clock): Moment => ({ real: Date.now(), ofClock: clock.currentTimeMillisUnsafe() })

export const earlier = (one: Moment | undefined, other: Moment): Moment =>
  one === undefined ? other : { real: Math.min(one.real, other.real), ofClock: Math.min(one.ofClock, other.ofClock) }

/** A comparison by `>=` changes only after its time, so a time that is `from` itself counts as a millisecond later. */
const firstFrom = (times: ReadonlyArray<number>, from: number): number => {
  let first = Infinity
  for (const time of times) if (time >= from && time < first) first = time
  return Math.max(first, from + 1)
}

/** The first of some times that had not passed at `from`, if there is one. */
export const next = (times: ReadonlyArray<number>, from: Moment): Moment | undefined => {
  const [real, ofClock] = [firstFrom(times, from.real), firstFrom(times, from.ofClock)]
  return real < Infinity || ofClock < Infinity ? { real, ofClock } : undefined
}

/** Whether a result has expired. `expiresAt` already covers `nextTime` by Effect's clock, but not by the platform's. */
export const hasExpired = ({ expiresAt, nextTime }: Content, clock: Clock.Clock): boolean =>
  expiresAt <= clock.currentTimeMillisUnsafe() || (nextTime !== undefined && nextTime.real <= Date.now())
