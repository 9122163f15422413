/** Makes the result of `lookup` from a finished call: whether its value was a hit, its age, and its time left. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type { Call } from "./Call.ts"
import type { LookupResult } from "./LookupResult.ts"

export const resultOf = <A, E, R>(call: Call<A, E, R>, value: A): LookupResult<A> => {
  const { answeredBy, isStale } = call
  const now = call.caller.clock.currentTimeMillisUnsafe()
  if (answeredBy?._tag !== "Found" || Result.isFailure(answeredBy.entry)) {
    const expiresAt = answeredBy?._tag === "Loaded" ? answeredBy.expiresAt : undefined
    const [[reason], [notStored]] = [call.missReasons, call.notStoredReasons]
    const reasons = { ...(reason && { reason }), ...(notStored && { notStored }) }
    const timeLeft = durationOf((expiresAt ?? Infinity) - now)
    return { value, outcome: "miss", age: durationOf(0), timeLeft, ...reasons }
  }
  const { expiresAt, loadedAt } = answeredBy.entry.success
  return {
    value,
    outcome: isStale ? "stale" : "hit",
    age: durationOf(now - loadedAt),
    timeLeft: durationOf(isStale ? 0 : expiresAt - now)
  }
}

/** None if the time is unknown. It is never negative, although another process's clock may be ahead. */
const durationOf = (millis: number): Option.Option<Duration.Duration> =>
  Number.isFinite(millis) ? Option.some(Duration.millis(Math.max(Math.round(millis), 0))) : Option.none()
