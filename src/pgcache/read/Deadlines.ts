/**
 * Expires a cached result when the clock may change it, since nothing shows whether its load has called `new Date()`.
 * **A comparison of the clock with a time gives the same answer until that time has come.** So a result lasts until the
 * first time in its rows that had not passed when its load began:
 *
 * 1. At 12:00:00, a load reads a session that was made at 11:00 and ends at 12:00:20, and finds it valid.
 * 2. Its entry ends at 12:00:20, and so do the entries of the cached queries that have called this one.
 * 3. The next load finds the session expired. Both times have passed, so its entry lasts for its TTL.
 *
 * A time that passes during the load keeps that result from being stored.
 */
import * as Exit from "effect/Exit"
import type { Recording } from "../../tables/observe/Recording.ts"
import * as RowTimes from "../../tables/observe/RowTimes.ts"
import * as Refusal from "../../tables/Refusal.ts"
import * as ClockParameters from "./ClockParameters.ts"
import * as Moments from "./Moments.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"

/**
 * Has `recording` collect the timestamps in a load's rows that have not passed. Call it before the load's function
 * runs. The function may read the platform's clock (`real`) or Effect's (`ofClock`), which differ under a test clock,
 * so times are kept by both.
 */
export const begin = ({ clock }: AnyCall, load: Load, recording: Recording): void => {
  load.startTime = Moments.now(clock)
  recording.timesSince = Math.min(load.startTime.real, load.startTime.ofClock)
}

/** Under a `ttl`, a result counts as changing with time if a parameter will change within so many milliseconds. */
const minute = 60_000

const clockParameterRefusal = Refusal.make("time", "the clock for a parameter")

/**
 * Limits the lifetime of a finished load's result, and of the cached queries that have called it, by the times in its
 * rows. If an SQL parameter seems computed from the clock and the query has no `ttl`, the result is not stored.
 */
export const apply = (call: AnyCall, load: Load, recording: Recording, exit: Exit.Exit<unknown, unknown>): void => {
  const { hasUnseenWait, statements, timesSince } = recording
  const expireBy = (times: ReadonlyArray<number> | undefined) => {
    if (times === undefined || times.length === 0) return
    // An enclosing load began earlier, so it judges for itself which times had passed.
    for (const one of [load, ...call.outer]) one.onTimes(times)
  }
  for (const { times } of statements) expireBy(times)
  // The load has waited for something other than its recorded statements, perhaps for rows from a driver that is not
  // observed. So look for times in its result too.
  if (hasUnseenWait && Exit.isSuccess(exit)) expireBy(RowTimes.of(exit.value, timesSince))

  // Times among the SQL parameters may come from the clock too. One like `new Date()` may change each millisecond
  // (`readsClock`), so the result is neither stored nor shared. A rounded one, like the start of today, holds until
  // `changesAt`, and so does the result.
  const found = load.startTime && ClockParameters.judge(call, load, statements, load.startTime.real)
  if (found === undefined) return
  // A `ttl` says for how long a result may lag behind a parameter, as it does for `now()`. `isTimed` then makes the
  // results of the calling queries expire with this one.
  if (call.query.hasTtl) load.isTimed ||= found.readsClock !== "no" || found.changesAt <= Date.now() + minute
  else if (found.readsClock === "no") load.expireAt({ real: found.changesAt, ofClock: Infinity })
  else load.keepPrivate({ ...clockParameterRefusal, isGuess: found.readsClock === "perhaps" })
}
