/** Says whether an entry is fresh, stale or expired at a given time. */

import * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import type { Settings } from "../options/Settings.ts"
import type { Found, StoredEntry } from "./EntryFormat.ts"

export type Freshness =
  /** If `isDue`, the value should be refreshed before it expires. */
  | { readonly _tag: "Fresh"; readonly entry: StoredEntry; readonly isDue: boolean }
  /** The value has expired, but may be served for `staleFor` more milliseconds while it is reloaded. */
  | { readonly _tag: "Stale"; readonly entry: StoredEntry }
  | { readonly _tag: "Failure"; readonly entry: StoredEntry }
  /** A valid record that the source has no value for the key. */
  | { readonly _tag: "Absence"; readonly entry: StoredEntry }
  /** The stored JSON is not an entry of this format. */
  | { readonly _tag: "Broken"; readonly error: Schema.SchemaError }
  /** The entry cannot be served. If it holds a value, a load gets it as the previous value. */
  | { readonly _tag: "Expired"; readonly entry: StoredEntry | undefined }

/** The settings of a reader that loads nothing in the background, and so has no use for a stale value. */
export const withoutReloads = { refreshAhead: 0, staleFor: 0 } as const

/**
 * Refreshing ahead follows XFetch: a value is due when `now - took * refreshAhead * ln(random)` is past its expiry.
 * `took` is the duration of its load, and `random` is from 0 to 1, where 1 is never due. (Vattani, Chierichetti,
 * Lowenstein: Optimal Probabilistic Cache Stampede Prevention, 2015.)
 */
export const of = (
  found: Found,
  now: number,
  { refreshAhead, staleFor }: Pick<Settings<never>, "refreshAhead" | "staleFor">,
  random = 1
): Freshness => {
  if (Result.isFailure(found.entry)) return { _tag: "Broken", error: found.entry.failure }
  const stored = found.entry.success
  // An invalidation with the option `keepStale` makes an entry stale instead of invalid. `staleSince` is when that
  // happened to one of its tags, and `isKept` marks an entry that was invalidated so itself, or made from such a value.
  // The expiry is capped at `now`, so that the entry is stale at once, even if its writer's clock is ahead of this one.
  const entry =
    Number.isFinite(found.staleSince) || stored.isKept === true
      ? { ...stored, expiresAt: Math.min(stored.expiresAt, found.staleSince, now) }
      : stored
  if (entry._tag !== "Value") {
    const isValid = !found.isInvalidated && now < entry.expiresAt
    return isValid ? { _tag: entry._tag, entry } : { _tag: "Expired", entry: undefined }
  }
  if (found.isInvalidated) return { _tag: "Expired", entry }
  if (now < entry.expiresAt) {
    const ahead = refreshAhead === 0 ? 0 : entry.took * refreshAhead * Math.log(Math.max(random, Number.MIN_VALUE))
    return { _tag: "Fresh", entry, isDue: ahead < 0 && now - ahead >= entry.expiresAt }
  }
  return now < entry.expiresAt + staleFor ? { _tag: "Stale", entry } : { _tag: "Expired", entry }
}
