/**
 * Drops or hides the entries of a node that other nodes, its **peers**, may have outdated while it was away. A **hint**
 * tells of one key that was written on a peer. While some hints are missing, a **quarantine** hides all older entries.
 *
 * Like any write, each change is also told to the running loads (`fences`) and to near caches (`writes`).
 *
 * A **tag version** is a small entry that is replaced when its tag expires, which ends the entries that have recorded
 * the old one. Loads must not take a dropped version for a tag that was never expired, so `tagLosses` is told of it.
 */

import type { Dialect } from "../../core/model/Dialect.ts"
import { jsonText, stringOf } from "../../core/model/JsonCodec.ts"
import { serverSlack } from "../../core/model/Ttl.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import type { OnDrop, Reason } from "../node/DroppedEntries.ts"
import type { Fences } from "../node/Fences.ts"
import type { Keyspace, Write } from "../node/Keyspace.ts"
import type { KeyVersions } from "../node/KeyVersionRemoval.ts"
import type { RecentWrites } from "../node/RecentWrites.ts"
import { isGeneration, isTagVersion, nextVersion } from "../node/StoredTagVersions.ts"
import type { KeyFilter } from "./KeyFilter.ts"
import { Quarantine } from "./Quarantine.ts"
import { fitsFilter } from "./WrittenKeys.ts"

export interface HandoffNode {
  readonly dialect: Dialect
  readonly entries: Keyspace
  /** Makes the node refuse a loaded value if its key was written during the load. */
  readonly fences: Fences
  /** A key's version is a small entry whose removal ends the cached values that were computed from the key. */
  readonly versions: KeyVersions
  /** The list of written keys that near caches poll. */
  readonly writes: RecentWrites
  readonly onDrop: OnDrop
  /** Reads the monotonic clock, in milliseconds. It dates writes, since nobody can set it. */
  readonly monotonic: () => number
}

/** How many Bloom filters a node applies at a time. Each takes half a MiB until all entries are compared with it. */
const maxFilters = 32

/** The most bytes of new entries that survive when the hidden ones are dropped. They are copied for that. */
const maxRescuedBytes = 32 * 1024 * 1024

/**
 * The lifetime in milliseconds of a tag version that replaces a hinted one. A hint does not say how long that was to
 * live, so this is the longest lifetime that expiring a tag gives.
 */
const versionLifetime = 30 * 86_400_000 + serverSlack

/** What decides how a hint is applied. The times are those of the monotonic clock. */
interface HintTerms {
  /** When the peer took the write. A value that was put here later stays. Without a time, none does. */
  readonly hintedAt: number | undefined
  /** Values that were put before this time have no reliable date, and never stay. */
  readonly servingSince: number
  /** Whether the client extends the lifetimes of tag versions, so that one which this node makes may expire. */
  readonly renewsVersions: boolean
}

export class OutdatedEntries {
  private readonly node: HandoffNode
  quarantine: Quarantine | undefined
  #filtersInUse = 0

  constructor(node: HandoffNode) {
    this.node = node
  }

  /** Applies a hint: drops the key's entry, or replaces it if it is a tag version. True if an entry was dropped. */
  invalidate(key: string, terms: HintTerms, now: number): boolean {
    const { entries, fences, versions, writes } = this.node
    fences.written(key)
    fences.tagLosses.written(key)
    const write: Write = isTagVersion(key) ? this.#nextVersion(key, terms, now) : { _tag: "Delete", key }
    const isSpared = this.#wasPutLater(key, terms, now)
    const isDone = !isSpared && entries.apply(write, now)
    // The key's state is now current, so a quarantine need not hide it any longer.
    if (!isSpared) this.quarantine?.verify(key)
    writes.written(key, now)
    versions.removeVersionOf(key, /* storedKey */ key, now, (key) => entries.apply({ _tag: "Delete", key }, now))
    return isDone && write._tag === "Delete"
  }

  #nextVersion(key: string, { renewsVersions }: HintTerms, now: number): Write {
    const { dialect, entries, fences } = this.node
    // No client extends the lifetime of a generation, the version by which a store such as `KeyValueStore` is cleared.
    const expires = renewsVersions && !isGeneration(key)
    // COMPAT(0.2.0, data): An entry of that release may have recorded that its tag had no version. It would be valid
    // again once the new version expires, unless that counts as lost.
    if (expires) fences.tagLosses.lost(key, now)
    return nextVersion(dialect, entries, key, now, expires ? now + versionLifetime : Infinity)
  }

  #wasPutLater(key: string, { hintedAt, servingSince }: HintTerms, now: number): boolean {
    const isVersion = isTagVersion(key) || KeyVersion.is(key)
    if (hintedAt === undefined || isVersion) return false
    const writtenAt = this.node.entries.use(key, now, /* isPeek */ true)?.writtenAt
    return writtenAt !== undefined && writtenAt > hintedAt && writtenAt >= servingSince
  }

  /** Drops the keys in a Bloom filter, which a peer sends for too many hints. False if the filter cannot be used. */
  dropMatching(filter: KeyFilter | undefined): boolean {
    const { entries, fences, onDrop, writes } = this.node
    if (filter === undefined || this.#filtersInUse === maxFilters) return false
    // A filter cannot list its keys, so running loads and near caches must take all keys as written.
    fences.unlistedWritten()
    writes.allWritten()
    this.#filtersInUse++
    // `fitsFilter` spares the keys that peers always list instead, such as tag versions. A key's version is removed if
    // the filter may have the key to which it belongs.
    entries.removeWhere(
      (key) => fitsFilter(key) && (filter.mayHave(key) || filter.mayHave(KeyVersion.versionedKeyOf(key))),
      (removed) => {
        this.#filtersInUse--
        onDrop("written_while_away", removed)
      }
    )
    return true
  }

  hideAll(now: number): void {
    const { fences } = this.node
    // The awaited peer may have written any key, so no running load may store its value.
    fences.breakAll()
    this.quarantine = new Quarantine(now, (key) => fences.tagLosses.removed(key))
  }

  revealAll(): void {
    this.quarantine = undefined
    // Near caches may have cached the misses that the node gave for hidden entries.
    this.node.writes.allWritten()
  }

  dropHiddenKey(key: string, now: number): void {
    if (this.node.entries.apply({ _tag: "Delete", key }, now)) this.node.fences.tagLosses.removed(key)
    this.quarantine?.verify(key)
  }

  /** Drops the hidden entries, and keeps those that were stored during the quarantine, in their order of use. */
  dropHidden(now: number): void {
    const copies: Array<Write> = []
    let bytes = 0
    for (const key of this.quarantine?.verified ?? []) {
      const entry = this.node.entries.use(key, now, /* isPeek */ true)
      if (entry === undefined) continue
      bytes += entry.value.length
      if (bytes > maxRescuedBytes) break
      copies.push({ _tag: "Put", key, entry: { ...entry, value: jsonText(stringOf(entry.value)) } })
    }
    this.dropAll("stand_in_lost", now, copies.reverse())
  }

  dropAll(reason: Reason, now: number, except: ReadonlyArray<Write> = []): void {
    const { entries, fences, onDrop, writes } = this.node
    onDrop(reason, entries.size(now) - except.length)
    fences.flushed()
    fences.tagLosses.allLostUpTo(now)
    writes.allWritten()
    entries.apply({ _tag: "Flush" }, now)
    this.quarantine = undefined
    for (const write of except) entries.apply(write, now)
  }
}
