/**
 * Estimates the offset between the monotonic clocks of two nodes. While a key's owner is unreachable, a fallback node
 * records each write with its time (a hint). When the owner gets the hint, it must tell whether its own value was
 * written later, so the time has to be converted.
 *
 * The client reads the two clocks in turn. If the fallback node's shows 100, and after that the owner's shows 5,103,
 * then the owner's is ahead by at most 5,003. That bound errs by the travel time between the readings, and only to the
 * safe side: a hint then seems later than it was, and still ends every earlier value.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { Status } from "../../core/model/HandoffMessages.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"

/** A node's clock. Times from before and after a restart or pause (another incarnation) cannot be compared. */
export type Reading = Pick<Status, "clock" | "incarnation">

/** Both clocks are read again at most this many times, since one pair of readings may have been delayed. */
const maxRepeats = 3

/** No repeat begins after this many milliseconds, since old values are served until the hints arrive. */
const repeatWithin = 100

/**
 * Nodes on one machine share their clock. Two clocks count as one if no reading contradicts that, and the bound is
 * below so many milliseconds. The clocks of two machines begin at their boots, and are hardly ever that close.
 */
const sameClock = 10

/**
 * An upper bound for the milliseconds by which the owner's clock is ahead of the fallback node's, or undefined if a
 * node reports no time. `first` is a reading of the fallback node's clock.
 */
export const upperBound = Effect.fnUntraced(function* (
  first: Reading,
  readFallback: Effect.Effect<Reading, Fault>,
  readOwner: Effect.Effect<Reading, Fault>,
  clock: Clock.Clock
): Effect.fn.Return<number | undefined, Fault> {
  if (first.clock === undefined) return undefined
  const until = Fibers.now(clock) + repeatWithin
  const { clock: ownerTime, incarnation } = yield* readOwner
  if (ownerTime === undefined) return undefined
  let [lower, upper, lastOwnerTime] = [-Infinity, ownerTime - first.clock, ownerTime]
  for (let done = 0; done < maxRepeats && Fibers.now(clock) < until; done++) {
    const fallback = yield* Effect.orElseSucceed(readFallback, (): Reading => ({}))
    if (fallback.clock === undefined || fallback.incarnation !== first.incarnation) break
    lower = Math.max(lower, lastOwnerTime - fallback.clock)
    const owner = yield* readOwner
    if (owner.clock === undefined || owner.incarnation !== incarnation) return undefined
    lastOwnerTime = owner.clock
    upper = Math.min(upper, lastOwnerTime - fallback.clock)
    if (lower <= 0 && 0 <= upper && upper < sameClock) return 0
  }
  return upper
})
