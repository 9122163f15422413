/** What `lookup` says about a value besides the value itself. */
import type * as Duration from "effect/Duration"
import type * as Option from "effect/Option"
import type { MissReason, NotStoredReason } from "../stats/Reasons.js"

/**
 * A value, and where it came from.
 *
 * @category models
 * @since 0.4.0
 */
export interface LookupResult<A> {
  readonly value: A
  /**
   * A `"hit"` or a `"stale"` value was read from the cache. A `"miss"` has the result of a load, the caller's own or
   * one that it has shared. That includes loads in an outage or in a transaction.
   */
  readonly outcome: "hit" | "stale" | "miss"
  /** The time since the value's load began, and zero for a miss. Entries of `GhostDB.forSchema` may not record it. */
  readonly age: Option.Option<Duration.Duration>
  /**
   * The time until its TTL ends, and zero if it is stale. There is none if the value has no entry that records an end.
   */
  readonly timeLeft: Option.Option<Duration.Duration>
  /**
   * Why the cache had no answer. Every miss has it.
   *
   * @since 0.5.0
   */
  readonly reason?: MissReason | undefined
  /**
   * Why the loaded value is not in the cache. Only a miss whose load has stored nothing has it.
   *
   * @since 0.5.0
   */
  readonly notStored?: NotStoredReason | undefined
}
