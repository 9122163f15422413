/**
 * Finds and judges an entry in a near cache's memory, without an effect. A near cache replaces what it holds and never changes
 * it, so an entry keeps its verdict for as long as memory has the very tag versions that it was compared with.
 */
import * as Either from "effect/Either"
import type { Backend, Memory, Miss, Watch } from "../../core/backend/Backend.js"
import * as PendingRemovals from "../flight/PendingRemovals.js"
import * as SeenVersions from "../tags/SeenVersions.js"
import type { TagState } from "../tags/TagState.js"
import * as TagVersions from "../tags/TagVersions.js"
import { type Entries, parse, taggedOf } from "./Entries.js"
import type { Found } from "./EntryFormat.js"

/** An entry that was valid under these versions of its tags. */
class KeptVerdict {
  constructor(
    /**
     * The function `tagKeys` of the store that has read the entry. It stands for that store, since another may read the
     * entry differently, and the store itself would keep its schema alive.
     */
    readonly store: object,
    readonly found: Found,
    readonly tagged: SeenVersions.Tagged,
    readonly holds: Watch
  ) {}

  /** An estimate of its memory, in bytes. It shares the versions themselves with memory. */
  get bytes(): number {
    return this.tagged.tagKeys.reduce((sum, { length }) => sum + length + 64, 512)
  }
}

/** The states of tags, if memory has all of them. */
const statesIn = (memory: Memory, tagKeys: ReadonlyArray<string>, now: number): TagVersions.States | undefined => {
  const states = new Map<string, TagState>()
  for (const key of tagKeys) {
    const version = memory.find(key, now)
    if (version === undefined) return undefined
    states.set(key, TagVersions.stateOfRead(version))
  }
  return states
}

/**
 * What memory has for a key at the time `now`: an absence, or an entry with the verdict of its tags. If a version differs,
 * the servers must be asked, since the entry may be newer than that version. Only an entry that has been valid in
 * consistent memory is known to be the older of the two.
 */
export const find = <A, R>(
  backend: Backend,
  entries: Entries<A, R>,
  key: string,
  memory: Memory,
  now: number
): Found | Miss | undefined => {
  const unsent = PendingRemovals.of(backend.context)
  const read = unsent.has(key) ? undefined : memory.find(key, now)
  if (read?._tag !== "Hit") return read
  const kept = read.kept instanceof KeptVerdict && read.kept.store === entries.tagKeys ? read.kept : undefined
  const found = kept?.found ?? parse(entries, key, read)
  const tagged = kept?.tagged ?? taggedOf(entries, found)
  if (found._tag === "Miss" || tagged === undefined) return found
  if (unsent.among(tagged.tagKeys) !== undefined) return undefined
  if (kept?.holds(now) === true) return found

  const states = statesIn(memory, tagged.tagKeys, now)
  const isConsistent = memory.isConsistent === true
  const validity = states && SeenVersions.validityOf(backend, tagged, states, isConsistent)
  if (validity === undefined || Either.isLeft(validity)) return undefined
  const judged = { ...found, ...validity.right }
  if (SeenVersions.differs(validity)) return isConsistent && kept !== undefined ? judged : undefined
  // COMPAT(0.8.0, programs): The near cache of a copy of that release cannot watch, so each hit compares the tags.
  if (memory.watch === undefined) return judged
  const verdict = new KeptVerdict(entries.tagKeys, judged, tagged, memory.watch(tagged.tagKeys))
  memory.keep(key, verdict, verdict.bytes)
  return judged
}

/** Adds the states that memory has for further tags to those that an entry was compared with. */
export const withStatesOf = (backend: Backend, found: Found, tagKeys: ReadonlyArray<string>, memory: Memory): Found => {
  const known = found.compared?.states
  const lacking = tagKeys.filter((key) => known?.has(key) !== true)
  if (lacking.length === 0 || PendingRemovals.of(backend.context).among(lacking) !== undefined) return found
  const states = statesIn(memory, lacking, memory.now())
  if (states === undefined) return found
  memory.served(lacking.length)
  return { ...found, compared: { ...found.compared, states: new Map([...(known ?? []), ...states]) } }
}
