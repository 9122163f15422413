/**
 * What is known of a tag's version. Servers and entries hold it as an `id`, whose punctuation is part of the stored
 * format. Only this module reads and writes that punctuation.
 */
import type { Fence } from "../../model/Fence.js"
import { epochOf } from "../../model/Fence.js"

/** Two states are the same if their ids are. `at` orders them, in milliseconds since 1970. */
export type TagState = { readonly id: string; readonly at: number } & (
  | /** The version could not be read, or may have been written during the load. It equals no other. */
  { readonly _tag: "Unknown" }
  /**
   * The server has no version, and may have lost any from up to `at`. A node of this package names its epoch, which
   * changes whenever it may have lost one. `isOnFallback` is true if a fallback node answered in the owner's place.
   */
  | { readonly _tag: "Missing"; readonly hasEpoch: boolean; readonly isOnFallback: boolean }
  /** The tag was expired at `at`. */
  | { readonly _tag: "Expired" }
  /** The tag was expired with `keepStale`. Entries that were valid under the id `base` are stale, not invalid. */
  | { readonly _tag: "KeptStale"; readonly base: string }
)

export const unknown: TagState = { _tag: "Unknown", id: "", at: -Infinity }

export const parse = (id: string, at = -Infinity): TagState => {
  if (id === unknown.id) return unknown
  const [base = "", own] = id.split("~", 2)
  if (own !== undefined) return { _tag: "KeptStale", id, at, base }
  if (!id.startsWith("?")) return { _tag: "Expired", id, at }
  return { _tag: "Missing", id, at, hasEpoch: id !== "?", isOnFallback: id.includes(".") }
}

/** The state of a tag whose read was a miss with this fence. */
export const missing = (fence?: Fence): TagState => {
  const known = epochOf(fence)
  return known === undefined ? parse("?") : parse(`?${known.epoch}`, known.since - 1)
}

/** The id of the last state that kept no stale values. */
export const baseOf = (state: TagState): string => (state._tag === "KeptStale" ? state.base : state.id)

/** A new version. With `kept`, it makes the entries stale that are valid in that state. */
export const make = (at: number, kept?: TagState): TagState =>
  parse(kept === undefined ? crypto.randomUUID() : `${baseOf(kept)}~${crypto.randomUUID()}`, at)

export const isLater = (one: TagState, other: TagState): boolean =>
  one.at > other.at || (one.at === other.at && one.id > other.id)

/** What an entry has recorded of one tag. */
export interface Seen {
  readonly state: TagState
  /** While the tag's node was away, this was the id before. If the node returns with it, nothing was expired. */
  readonly onOwner: string | undefined
}

export const parseSeen = (text: string): Seen => {
  const [id = "", onOwner] = text.split(" ")
  return { state: parse(id), onOwner }
}

export const formatSeen = ({ onOwner, state }: Seen): string =>
  state._tag === "Missing" && state.isOnFallback && onOwner !== undefined && onOwner !== state.id
    ? `${state.id} ${onOwner}`
    : state.id
