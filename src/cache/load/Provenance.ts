/** Tells from a finished read where its value came from. */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import type { Found } from "../entry/EntryFormat.js"
import type { LookupResult } from "../lookup/LookupResult.js"

/** A caller notes here where its value comes from. */
export interface Provenance {
  readonly clock: Clock.Clock
  /** This is the entry that was found, or the load that gave the value, or undefined if no cache was involved. */
  answeredBy: Found | { readonly _tag: "Loaded"; readonly expiresAt?: number | undefined } | undefined
  /** True if the entry that was found is stale. */
  isStale: boolean
}

export const resultOf = <A>({ answeredBy, clock, isStale }: Provenance, value: A): LookupResult<A> => {
  const now = clock.unsafeCurrentTimeMillis()
  if (answeredBy?._tag !== "Found" || Either.isLeft(answeredBy.entry)) {
    const expiresAt = answeredBy?._tag === "Loaded" ? answeredBy.expiresAt : undefined
    return { value, outcome: "miss", age: known(0), timeLeft: known((expiresAt ?? Infinity) - now) }
  }
  const { expiresAt, loadedAt } = answeredBy.entry.right
  return {
    value,
    outcome: isStale ? "stale" : "hit",
    age: known(now - loadedAt),
    timeLeft: known(isStale ? 0 : expiresAt - now)
  }
}

/**
 * Turns milliseconds into a duration, if they are known. It is never negative, although another process's clock may be
 * ahead.
 */
const known = (millis: number): Option.Option<Duration.Duration> =>
  Number.isFinite(millis) ? Option.some(Duration.millis(Math.max(Math.round(millis), 0))) : Option.none()
