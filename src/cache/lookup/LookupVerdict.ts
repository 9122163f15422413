/** A verdict is what the lookup of a key means to one call: an entry that answers it, or a miss with its reason. */
import * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import type { CommandError, Located } from "../../core/backend/Backend.ts"
import type { Fence } from "../../core/model/Fence.ts"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import type * as Eager from "../../core/runtime/Eager.ts"
import { type Found, isNothing, type Missed, nothing, type StoredEntry } from "../entry/EntryFormat.ts"
import type { MissReason } from "../stats/Reasons.ts"
import type { Compared } from "../tags/SeenVersions.ts"
import * as TableTagPrefix from "../tags/TableTagPrefix.ts"
import * as TagState from "../tags/TagState.ts"

/** What a server has said about a key. Callers may share it, and each comes to its own verdict. */
export type Reply = Found | Missed | { readonly _tag: "Error"; readonly error: CommandError }

/** Wraps an error as a reply. The error itself is an Effect, and would be mistaken for a reply that is yet to come. */
export const errorReply = (error: CommandError): Reply => ({ _tag: "Error", error })

export type Verdict<A, E> = Answer<A, E> | Miss<A>

/** A verdict, or an effect of one if it has to wait. */
export type Judged<A, E, R> = Eager.Maybe<Verdict<A, E>, R>

/**
 * A verdict in which the entry answers the call: with a value, a cached error (`Failure`), or the cached fact that a
 * batch load found no value (`Absence`). `previous` is set if the value should be reloaded in the background.
 */
export type Answer<A, E> =
  | {
      readonly _tag: "Hit" | "Stale"
      readonly found: Found
      readonly value: A
      readonly previous: StoredEntry | undefined
    }
  | { readonly _tag: "Failure"; readonly found: Found; readonly error: E }
  | { readonly _tag: "Absence"; readonly found: Found }

export interface Miss<A> extends Missing {
  readonly _tag: "Miss"
  /** The call fails with this error instead of loading, because of its key or its options. */
  readonly error?: CommandError | Schema.SchemaError | undefined
  /** A value that was invalidated with `keepStale`, on which the call falls back if the reload fails. */
  readonly kept?: Kept<A> | undefined
}

export interface Kept<A> {
  readonly found: Found
  readonly value: A
  /** The value was invalidated at this time, in milliseconds since 1970. */
  readonly since: number
}

/** A key that has to be loaded. */
export interface Missing extends Located {
  readonly reason: MissReason
  /** The entry that the lookup has found, which is useless or getting old. */
  readonly found?: Found | undefined
  /** The entry in `found`, if it holds an old value. */
  readonly previous?: StoredEntry | undefined
  /** True if the value in `previous` is still served, so that the load is a reload. */
  readonly isReload?: boolean | undefined
  /** The error of the lookup, if it failed in an outage. The loaded value is then not stored. */
  readonly outage?: NoMoreServers | undefined
  /** True if the entry in `found` must stay, so that the loaded value is not stored. */
  readonly keepsEntry?: boolean | undefined
  /** The server's token for storing the loaded value, like a lease in memcached. A write of the key voids it. */
  readonly fence?: Fence | undefined
  /** The current versions of the entry's tags, if the lookup has read them to check that the entry is valid. */
  readonly compared?: Compared | undefined
}

/** The miss of a key whose entry is of no use. */
export const unusable = (found: Found, reason: MissReason, previous?: StoredEntry): Miss<never> => {
  const { compared, key, origin } = found
  return { _tag: "Miss", key, reason, origin, compared, found, previous }
}

/** Why a value is no longer fresh. `staleSince` and `isKept` mean that it was invalidated with `keepStale`. */
export const reasonOfOld = ({ entry, isInvalidated, staleSince }: Found): MissReason =>
  isInvalidated || Number.isFinite(staleSince) || (entry._tag === "Success" && entry.success.isKept === true)
    ? "invalidated"
    : "expired"

/** Why an entry that has expired or was invalidated is a miss. */
export const reasonOfEnded = (found: Found): MissReason => {
  const { compared, entry } = found
  // The placeholder `nothing` is a failure that has long expired. A repeated removal leaves it, and it also stands for
  // a key that has only other schema versions.
  if (Result.isSuccess(entry) && entry.success._tag === "Failure" && entry.success.expiresAt === nothing.expiresAt)
    return isNothing(found.json) ? "absent" : "version"
  const isUnreachable = (key: string) => {
    const state = compared?.states.get(key)
    return state?._tag === "Unknown" && state.error?._tag === "NoMoreServers"
  }
  // While a table's invalidation is still outstanding, lookups give its tags the state `unknown`, with no error.
  const isUnapplied = (key: string) => compared?.states.get(key) === TagState.unknown && TableTagPrefix.isKey(key)
  const tagKeys = found.isInvalidated ? (compared?.entry?.tagKeys ?? []) : []
  if (tagKeys.some(isUnreachable)) return "outage"
  return tagKeys.some(isUnapplied) ? "unapplied" : reasonOfOld(found)
}

export const keyOf = <A, E>(verdict: Verdict<A, E>): string =>
  verdict._tag === "Miss" ? verdict.key : verdict.found.key
