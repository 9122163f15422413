/**
 * Ends a result when the clock may change it, since nothing shows that a load has called `new Date()`. **A comparison
 * of the clock with a time gives the same answer until that time has come.** So a result lasts until the first time in
 * its rows that had not passed when its load began:
 *
 * 1. At 12:00:00, a load reads a session that was made at 11:00 and ends at 12:00:20, and finds it valid.
 * 2. Its entry ends at 12:00:20, and so do the entries of the queries around it.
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
import type { Call } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"

/** Call it before a load's function runs. */
export const begin = <A, E, R>({ clock }: Call<A, E, R>, load: Load, recording: Recording): void => {
  load.began = Moments.now(clock)
  recording.timesSince = Math.min(load.began.real, load.began.ofClock)
}

/** A parameter that changes within so many milliseconds is rounded to a minute at most, and so follows the clock. */
const minute = 60_000

const moving = Refusal.make("time", "the clock for a parameter")

/** Gives a load that has ended, and the loads around it, the times that it has read or sent. */
export const apply = <A, E, R>(call: Call<A, E, R>, load: Load, recording: Recording, exit: Exit.Exit<A, E>): void => {
  const { hasUnseenWait, statements, timesSince } = recording
  const endBy = (times: ReadonlyArray<number> | undefined) => {
    if (times === undefined || times.length === 0) return
    // A load around it may have read the clock earlier.
    for (const one of [load, ...call.outer]) one.onTimes(times)
  }
  for (const { times } of statements) endBy(times)
  // Of rows that were not seen, there is only what the result has kept.
  if (hasUnseenWait && Exit.isSuccess(exit)) endBy(RowTimes.of(exit.value, timesSince))

  const found = load.began && ClockParameters.judge(call, load, statements, load.began.real)
  if (found === undefined) return
  // A `ttl` says for how long a result may lag behind a parameter, as it does for `now()`.
  if (call.query.hasTtl) load.isTimed ||= found.readsClock !== "no" || found.changesAt <= Date.now() + minute
  else if (found.readsClock === "no") load.endAt({ real: found.changesAt, ofClock: Infinity })
  else load.keepPrivate({ ...moving, isGuess: found.readsClock === "perhaps" })
}
