/**
 * A node's role as a **fallback node**: it serves the keys of other nodes, their **owners**, while clients cannot reach
 * those. It stores these entries under prefixed keys, apart from its own, and records which keys are written. Clients
 * carry these **hints** to an owner that returns, which then drops its outdated entries for those keys (`HintStore`).
 *
 * A **term** is the time between two returns of an owner. `Terms` gives each term another key prefix, so the entries of
 * an earlier outage go **out of use**: they are never read again, and are left to eviction.
 *
 * `now` is in milliseconds since 1970. The times of writes come from the monotonic clock.
 */

import { decodeAbsent, decodeSeen, type Redirect } from "../../core/model/FallbackFields.ts"
import { busy, type Hints } from "../../core/model/HandoffMessages.ts"
import type { Fences } from "../node/Fences.ts"
import type { Keyspace } from "../node/Keyspace.ts"
import type { KeyVersions } from "../node/KeyVersionRemoval.ts"
import type { RecentWrites } from "../node/RecentWrites.ts"
import { isTagVersion } from "../node/StoredTagVersions.ts"
import { allFallbackKeys, type FallbackKey, Terms } from "./FallbackTerms.ts"
import { HintStore } from "./HintStore.ts"
import type { Past } from "./StartState.ts"
import type { Link } from "./Witnesses.ts"

/** The limit of `ownersWithHints`. That list is kept short, because it is sent to near caches repeatedly. */
const maxAnnounced = 50

/** The time of a hint that spares every value that was put. It is finite, because it is sent as JSON. */
const beforeAnyPut = -Number.MAX_SAFE_INTEGER

/**
 * The node's entries, and three things that must learn of each change of them: the `fences`, which stop a load from
 * storing a value after its key was written; the `versions` of keys, whose removal ends the values that were made from
 * those keys; and the list of `writes` that near caches poll.
 */
interface Parts {
  readonly entries: Keyspace
  readonly fences: Fences
  readonly versions: KeyVersions
  readonly writes: RecentWrites
  readonly monotonic: () => number
}

export class Fallback {
  private readonly node: Parts
  readonly #terms = new Terms(() => this.#forgetEntries())
  readonly #hints = new HintStore()
  /** The time from which this node's hints are complete. */
  readonly #hintsSince: number

  constructor(node: Parts, { hints = [], hintsSince }: Past) {
    this.node = node
    this.#hintsSince = hintsSince
    this.#hints.restore(hints, hintsSince, node.monotonic())
  }

  /** What the constructor needs to restore the hints after a restart. */
  get saved(): Pick<Past, "hints" | "hintsSince"> {
    return { hints: this.#hints.saved, hintsSince: this.#hintsSince }
  }

  get mayHoldEntries(): boolean {
    return this.#terms.mayHoldEntries
  }

  /** The nodes that have not yet learned of all writes made here in their place. */
  get ownersWithHints(): ReadonlyArray<string> {
    return this.#hints.owners(maxAnnounced)
  }

  /**
   * Finds the prefixed key under which this node stores a key of an unreachable owner. `absent` lists the owners that
   * the request's client cannot reach, and `seen` says when it last heard from each. While its connection `link` stays
   * open, the node assumes that the outage goes on. Returns a redirect if the client has missed the owner's return.
   */
  fallbackKeyOf(
    key: string,
    absent: string,
    seen: string | undefined,
    now: number,
    link: Link | undefined
  ): FallbackKey | Redirect {
    return this.#terms.fallbackKeyOf(key, decodeAbsent(absent), decodeSeen(seen), now, link)
  }

  /**
   * Turns the key under which this node stores an entry into the key that clients use. Returns undefined if the entry
   * was held for another node and is out of use.
   */
  keyOf(storedKey: string): string | undefined {
    return this.#terms.keyOf(storedKey)
  }

  /**
   * Records a hint that a key of the `absent` owners was written here. Without a key, all their keys count as written.
   *
   * The hint has the time of the write, and the owner keeps a value that was put later. `endsOnlyLoaded` is for a
   * removal that a client repeats seconds after the first: it must end what was loaded meanwhile, but not a session
   * that was put in between.
   */
  written(absent: string, key: string | undefined, now: number, endsOnlyLoaded = false): void {
    const owners = decodeAbsent(absent).map(({ owner }) => owner)
    this.#addHint(owners, key, now, endsOnlyLoaded ? beforeAnyPut : this.node.monotonic())
  }

  /**
   * Handles a write by another GhostDB client than this package's, whose requests name no absent owner. Any copy of the
   * key that this node holds for an absent owner is old now, so it is deleted, and the owner gets a hint to drop its
   * own copy.
   */
  writtenByOtherSdk(key: string, now: number): void {
    if (!this.mayHoldEntries) return
    for (const [storedKey, owners] of this.#terms.storedKeysOf(key))
      if (this.#drop(key, storedKey, now)) this.#addHint(owners, key, now, this.node.monotonic())
  }

  /**
   * Drops this node's copies of a key that was written on its owner at the time `at`. Say that one client is cut off
   * from the owner and has put a session here, and another deletes it on the owner. The second client then reports its
   * write to this node. A copy that was written here after `at` stays.
   */
  writtenOnOwner(key: string, at: number, now: number): void {
    const { fences, writes } = this.node
    for (const [storedKey] of this.#terms.storedKeysOf(key)) {
      const isOutdated = fences.holds(storedKey, fences.at(at))
      if (isOutdated && this.#drop(key, storedKey, now)) writes.written(key, now)
    }
  }

  /**
   * Gives a client the hints for `owner`, to pass them on. They are only leased, and stay here until {@link confirm}.
   * Returns `busy` if another client holds the lease. With `isBack`, the owner's term ends: this node stops serving its
   * keys for this outage, so that no key is served in two places.
   */
  collect(owner: string, isBack: boolean, now: number): Omit<Hints, "awaits" | "incarnation"> | typeof busy {
    const lease = this.#hints.lease(owner, now)
    if (lease === undefined) return busy
    if (isBack) this.#forgetEntries()
    else this.#terms.reached(owner)
    // `listed` maps keys to the times of their writes, and is null if all keys count as written. `filter` is a Bloom
    // filter of the keys that were too many to list.
    const { filter, listed } = lease.keys
    return {
      term: isBack ? this.#terms.returned(owner, now) : undefined,
      id: lease.id,
      age: now - this.#hintsSince,
      keys: listed && [...listed.keys()],
      times: listed === null ? undefined : [...listed.values()],
      clock: this.node.monotonic(),
      filter: filter?.encode()
    }
  }

  /**
   * Forgets the hints of the lease `id`, which the owner has received. It wakes the waiting polls of near caches, whose
   * replies include `ownersWithHints`.
   */
  confirm(owner: string, id: number): void {
    this.#hints.confirm(owner, id)
    this.node.writes.wakeWaiting()
  }

  /**
   * Returns, from time to time, a redirect that asks a client to pass hints on to their owner. The client that wrote
   * the keys may have ended, or be cut off from the owner.
   */
  takeReminder(now: number): Redirect | undefined {
    const owner = this.#hints.takeReminder(now)
    return owner === undefined ? undefined : { _tag: "HasHints", owner }
  }

  /** Stops using all entries that this node holds for other nodes. The hints for those nodes stay. */
  dropAll(now: number): void {
    this.#terms.endAll(now)
    this.#forgetEntries()
  }

  /** Deletes the copy of `key` that is held for another node, and says whether there was one. */
  #drop(key: string, storedKey: string, now: number): boolean {
    const { entries, fences, versions } = this.node
    const remove = (key: string) => entries.apply({ _tag: "Delete", key }, now)
    fences.written(storedKey)
    versions.removeVersionOf(key, storedKey, now, remove)
    const isDropped = remove(storedKey)
    // A tag version is the entry that records a tag's expiry. A load that later misses it must learn that it was lost.
    if (isDropped && isTagVersion(key)) fences.tagLosses.lost(storedKey, now)
    return isDropped
  }

  /**
   * Adds the hints for a write of `key`, or of all keys if it is undefined. `owners` are the nodes that the client
   * could not reach, the key's own node first. That node gets the key as its hint. The others may have served the key
   * as its fallback nodes, so their hint tells them to drop all entries that they hold for other nodes.
   */
  #addHint(owners: ReadonlyArray<string>, key: string | undefined, now: number, time: number): void {
    // Records on disk that the saved hints are now incomplete, in case the node crashes.
    this.node.fences.log?.hinted()
    for (const [at, owner] of owners.entries()) {
      this.#hints.add(owner, key === undefined || at === 0 ? key : allFallbackKeys, now, time)
    }
  }

  /**
   * Follows when entries go out of use: running loads of such keys may not store, and near caches drop their copies.
   */
  #forgetEntries(): void {
    this.node.fences.written(allFallbackKeys)
    this.node.writes.allWritten()
  }
}
