/**
 * What is known of a tag's version. Servers and entries hold it as an `id`, whose punctuation is part of the stored
 * format. Only this module reads and writes that punctuation.
 */
import { epochOf, type Fence } from "../../model/Fence.js"
import type { Json } from "../../model/Json.js"
import { isRecord } from "../../model/JsonCodec.js"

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
  | { readonly _tag: "KeptStale"; readonly base: string; readonly ends: Ends | undefined }
)

/**
 * An entry is stale from the end of the state that it has seen, however many states followed. So a `KeptStale` state
 * lists when the first and the latest states before it ended, each by the last characters of its id.
 */
export type Ends = ReadonlyArray<readonly [id: string, at: number]>

const maxEnds = 8

const shortened = (id: string) => id.slice(-8)

export const unknown: TagState = { _tag: "Unknown", id: "", at: -Infinity }

export const parse = (id: string, at = -Infinity, ends?: Ends): TagState => {
  if (id === unknown.id) return unknown
  const [base = "", own] = id.split("~", 2)
  if (own !== undefined) return { _tag: "KeptStale", id, at, base, ends }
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
export const make = (at: number, kept?: TagState): TagState => {
  if (kept === undefined) return parse(crypto.randomUUID(), at)
  const ends: Ends = [...(kept._tag === "KeptStale" ? (kept.ends ?? []) : []), [shortened(kept.id), at]]
  return parse(`${baseOf(kept)}~${crypto.randomUUID()}`, at, ends.length > maxEnds ? ends.toSpliced(1, 1) : ends)
}

/**
 * Since when an entry is stale that has seen an earlier state with the same base. If that state's end is forgotten, the
 * entry's load is the earliest time that it can have been. Release 0.1.0 records no ends.
 */
export const staleSince = (now: TagState, seen: TagState, loadedAt: number): number => {
  if (now._tag !== "KeptStale" || now.ends === undefined) return now.at
  return now.ends.find(([id]) => id === shortened(seen.id))?.[1] ?? Math.min(loadedAt, now.at)
}

/** A version as servers hold it. */
export const toJson = (state: TagState): Json =>
  state._tag === "KeptStale" && state.ends !== undefined
    ? { at: state.at, id: state.id, ends: state.ends }
    : { at: state.at, id: state.id }

/** Anything but a version counts as a missing one. */
export const fromJson = (json: Json): TagState => {
  const { at, ends, id } = isRecord(json) ? json : {}
  if (typeof at !== "number" || typeof id !== "string") return missing()
  return parse(id, at, isEnds(ends) ? ends : undefined)
}

const isEnds = (ends: unknown): ends is Ends =>
  Array.isArray(ends) && ends.every((end) => typeof end?.[0] === "string" && typeof end[1] === "number")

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
