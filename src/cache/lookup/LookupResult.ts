/** What `lookup` says about a value besides the value itself. */
import type * as Duration from "effect/Duration"
import type * as Option from "effect/Option"
import type { MissReason, NotStoredReason } from "../stats/Reasons.ts"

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
  /**
   * The time since the value's load began, and zero for a miss. It is `None` if the entry does not record that time,
   * which can happen with `GhostDB.forSchema`.
   */
  readonly age: Option.Option<Duration.Duration>
  /**
   * The time until the value's TTL ends, and zero if the value is stale. It is `None` if the value was not stored, or
   * its entry records no expiry time.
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
