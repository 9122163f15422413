/**
 * Decides whether tags have invalidated an entry. The entry records the versions that its tags had before its value was
 * loaded, and is invalid once one of them has changed, so no clocks are compared.
 *
 * Times decide only where there is no such record: for entries of the first release, and for a tag that is known only
 * from the loaded value.
 */
import * as Arr from "effect/Array"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type { Backend, KeyResult } from "../../backend/Backend.js"
import * as Eager from "../../runtime/Eager.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as TagState from "./TagState.js"
import * as TagVersions from "./TagVersions.js"

/** What an entry records of its tags. */
export interface Seen {
  /** This is the load's start, raised above the time of every version seen. An entry without one has `-Infinity`. */
  readonly loadedAt: number
  /** Each text is a `TagState.Seen`, in the order of the tags. */
  readonly seen: ReadonlyArray<string>
}

export const none: Seen = { loadedAt: -Infinity, seen: [] }

/** An entry's record, with the keys of its tags' versions. */
export interface Tagged extends Seen {
  readonly tagKeys: ReadonlyArray<string>
}

/** What its tags have done to an entry. */
export interface Validity {
  /** True if one of its tags was expired, or its store was cleared. */
  readonly isInvalidated: boolean
  /** This is when a tag was expired with `keepStale`, in milliseconds since 1970, or else `Infinity`. */
  readonly staleSince: number
  readonly compared?: Compared | undefined
}

/** What a lookup has learned of tags. A load that follows it need not read those versions again. */
export interface Compared {
  readonly states: TagVersions.States
  /** This is the record of the entry that was found, if it has tags. */
  readonly entry?: Tagged | undefined
}

/** What was known of tags when a load began. */
export interface LoadStart {
  readonly at: number
  /** The client had learned of this many versions. A value that is given, not loaded, follows all: `Infinity`. */
  readonly order: number
  readonly states: Map<string, TagState.TagState>
  /** These are the ids that the replaced entries had seen on the tags' own nodes. */
  readonly onOwners: Map<string, string>
}

/** The start of a `put`, whose value is as new as any version that is read afterwards. */
export const given: Effect.Effect<LoadStart> = /* @__PURE__ */ Effect.map(Clock.currentTimeMillis, (at) => ({
  at,
  order: Infinity,
  states: new Map(),
  onOwners: new Map()
}))

/** Runs before a load. It reads the versions with these keys, unless the lookups have. */
export const begin = (
  backend: Backend,
  keys: ReadonlyArray<string>,
  lookups: ReadonlyArray<Compared | undefined> = []
): Effect.Effect<LoadStart> =>
  Effect.flatMap(given, (start) => {
    for (const { entry, states } of lookups.filter((compared) => compared !== undefined)) {
      for (const key of entry === undefined ? keys : keys.concat(entry.tagKeys)) {
        const state = states.get(key)
        if (state?._tag === "Right") start.states.set(key, state.right)
      }
      for (const [key, text] of Arr.zip(entry?.tagKeys ?? [], entry?.seen ?? [])) {
        const { onOwner, state } = TagState.parseSeen(text)
        start.onOwners.set(key, onOwner ?? state.id)
      }
    }
    return Effect.map(complete(backend, start, keys), () => ({
      ...start,
      order: TagVersions.memoryOf(backend.context).order
    }))
  })

/** Reads the versions that the start lacks. One that may have been written after the start counts as unknown. */
export const complete = (backend: Backend, start: LoadStart, keys: Iterable<string>): Effect.Effect<void> => {
  const { at, order, states } = start
  const unread = [...new Set(keys)].filter((key) => !states.has(key))
  if (unread.length === 0) return Effect.void
  const isEarlier = (key: string, state: TagState.TagState) =>
    order === Infinity ||
    state.at < at ||
    (state._tag !== "Missing" && TagVersions.memoryOf(backend.context).knew(key, order))
  return Effect.map(TagVersions.read(backend, unread, true), (found) => {
    for (const [key, state] of found) {
      states.set(key, Either.isRight(state) && isEarlier(key, state.right) ? state.right : TagState.unknown)
    }
  })
}

/** The record of an entry whose tags have these keys. */
export const of = ({ at, onOwners, states }: LoadStart, keys: ReadonlyArray<string>): Seen => {
  const seen = keys.map((key) => ({ state: states.get(key) ?? TagState.unknown, onOwner: onOwners.get(key) }))
  return {
    loadedAt: seen.reduce((time, { state }) => Math.max(time, state.at + 1), at),
    seen: seen.map(TagState.formatSeen)
  }
}

/** Whether a version was unknown before the load. Such an entry is invalid, but tells the next load its tags. */
export const isPartial = ({ seen }: Seen): boolean => seen.includes(TagState.unknown.id)

/** Compares what an entry has recorded of one tag with the tag's state now. A number is the time it became stale. */
const compare = (text: string | undefined, loadedAt: number, now: TagState.TagState): "valid" | "invalid" | number => {
  if (text === now.id) return "valid"
  const seen = text === undefined ? undefined : TagState.parseSeen(text)
  if (seen?.state.id === now.id || seen?.onOwner === now.id) return "valid"
  if (seen !== undefined && isComparable(seen.state, now)) {
    const isKept = now._tag === "KeptStale" && now.base === TagState.baseOf(seen.state)
    return isKept ? TagState.staleSince(now, seen.state, loadedAt) : "invalid"
  }
  // A version that only may have been lost does not invalidate an entry without a time.
  return now.at >= loadedAt && (Number.isFinite(loadedAt) || now._tag !== "Missing") ? "invalid" : "valid"
}

/** Two missing versions are comparable only if both carry an epoch. */
const isComparable = (one: TagState.TagState, other: TagState.TagState) =>
  one._tag !== "Missing" || other._tag !== "Missing" || (one.hasEpoch && other.hasEpoch)

const validityOf = (entry: Tagged, states: TagVersions.States, failsOpen: boolean): KeyResult<Validity> => {
  let isInvalidated = false
  let staleSince = Infinity
  for (const [at, key] of entry.tagKeys.entries()) {
    const state = states.get(key)
    if (state?._tag === "Right") {
      const result = compare(entry.seen[at], entry.loadedAt, state.right)
      if (typeof result === "number") staleSince = Math.min(staleSince, result)
      isInvalidated ||= result === "invalid"
    } else if (state === undefined || (failsOpen && state.left._tag === "NoMoreServers")) isInvalidated = true
    else return Either.left(state.left)
  }
  return Either.right({ isInvalidated, staleSince, compared: { entry, states } })
}

/**
 * Checks entries against their tags. It reads each version once, unless that is among the `known` ones. If a version
 * cannot be read, its entries get the error, or count as invalid if the back end fails open.
 */
export const check = (
  backend: Backend,
  entries: ReadonlyArray<Tagged>,
  known: TagVersions.States = new Map()
): Effect.Effect<ReadonlyArray<KeyResult<Validity>>> => {
  const keysOf = (entries: ReadonlyArray<Tagged>) => [...new Set(entries.flatMap(({ tagKeys }) => tagKeys))]
  const validities = (states: TagVersions.States) =>
    entries.map((entry) => validityOf(entry, states, backend.failsOpen))
  const isKnown = entries.every(({ tagKeys }) => tagKeys.every((key) => known.has(key)))
  const states = isKnown
    ? Fibers.succeed(known)
    : Effect.map(
        TagVersions.read(
          backend,
          keysOf(entries).filter((key) => !known.has(key)),
          false
        ),
        (read) => new Map([...known, ...read])
      )
  return Eager.flatMap(states, (states) => {
    const all = validities(states)
    const differs = all.some(
      (one) => Either.isRight(one) && (one.right.isInvalidated || Number.isFinite(one.right.staleSince))
    )
    if (!backend.isNear || !differs) return Fibers.succeed(all)
    // An entry may be newer than the version that the near cache holds, so a mismatch is checked again on the server.
    return Effect.map(TagVersions.read(backend, keysOf(entries), true), validities)
  })
}
