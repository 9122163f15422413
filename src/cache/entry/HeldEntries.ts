/**
 * Finds a valid entry in a near cache's memory, without an effect. A near cache replaces what it holds and never changes
 * it, so an entry keeps its verdict for as long as memory has the very tag versions that it was compared with.
 */
import * as Either from "effect/Either"
import type { Backend, HeldRead, Memory, Miss } from "../../core/backend/Backend.js"
import * as PendingRemovals from "../flight/PendingRemovals.js"
import * as SeenVersions from "../tags/SeenVersions.js"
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
    readonly tagKeys: ReadonlyArray<string>,
    readonly versions: ReadonlyArray<HeldRead>
  ) {}

  /** An estimate of its memory, in bytes. It includes the versions, which it keeps after memory has dropped them. */
  get bytes(): number {
    return this.tagKeys.reduce((sum, { length }) => sum + 2 * length + 256, 512)
  }

  holds(memory: Memory, now: number): boolean {
    return this.tagKeys.every((key, at) => memory.find(key, now) === this.versions[at])
  }
}

/**
 * What memory has for a key at the time `now`: an absence, or an entry that none of its tags has ended. Otherwise the
 * servers must be asked, even if a version differs, since the entry may be newer than that version.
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
  const { kept } = read
  if (kept instanceof KeptVerdict && kept.store === entries.tagKeys && kept.holds(memory, now))
    return unsent.among(kept.tagKeys) === undefined ? kept.found : undefined

  const found = parse(entries, key, read)
  const tagged = taggedOf(entries, found)
  if (found._tag === "Miss" || tagged === undefined) return found
  const { tagKeys } = tagged
  const versions = tagKeys.map((key) => memory.find(key, now))
  if (!versions.every((version) => version !== undefined)) return undefined
  const states = TagVersions.statesOf(tagKeys, versions.map(Either.right), unsent.among(tagKeys))
  const validity = SeenVersions.validityOf(backend, tagged, states, false)
  if (Either.isLeft(validity) || SeenVersions.differs(validity)) return undefined
  const verdict = new KeptVerdict(entries.tagKeys, { ...found, compared: validity.right.compared }, tagKeys, versions)
  memory.keep(key, verdict, verdict.bytes)
  return verdict.found
}

/** Adds the states that memory has for further tags to those that an entry was compared with. */
export const withStatesOf = (backend: Backend, found: Found, tagKeys: ReadonlyArray<string>, memory: Memory): Found => {
  const known = found.compared?.states
  const lacking = tagKeys.filter((key) => known?.has(key) !== true)
  if (lacking.length === 0) return found
  const now = memory.now()
  const versions = lacking.map((key) => memory.find(key, now))
  if (!versions.every((version) => version !== undefined)) return found
  memory.served(lacking.length)
  const states = TagVersions.statesOf(
    lacking,
    versions.map(Either.right),
    PendingRemovals.of(backend.context).among(lacking)
  )
  return { ...found, compared: { ...found.compared, states: new Map([...(known ?? []), ...states]) } }
}
