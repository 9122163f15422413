/**
 * A node as the fallback node of owners that clients cannot reach. It stores their entries under prefixed keys, apart
 * from its own entries (`Terms`), and notes which of them are written (`HintStore`).
 */
import { decodeAbsent, decodeSeen, type Redirect } from "../../core/model/Fallback.js"
import { busy, type Hints } from "../../core/model/HandoffMessages.js"
import type { Fences } from "../node/Fences.js"
import type { Keyspace } from "../node/Keyspace.js"
import type { RecentWrites } from "../node/RecentWrites.js"
import { isTagVersion } from "../node/TagVersions.js"
import { HintStore } from "./HintStore.js"
import type { Past } from "./StartState.js"
import { fallbackPrefix, type Place, Terms } from "./Terms.js"

/**
 * The maximum length of the list that tells near caches which owners have not yet got their hints. It is kept short,
 * because the node sends it repeatedly.
 */
const maxAnnounced = 50

export class Fallback {
  readonly #terms = new Terms(() => this.#endedServing())
  readonly #hints = new HintStore()
  readonly #hintsSince: number

  constructor(
    private readonly node: { readonly entries: Keyspace; readonly fences: Fences; readonly writes: RecentWrites },
    { hints = [], hintsSince }: Past
  ) {
    this.#hintsSince = hintsSince
    this.#hints.restore(hints, hintsSince)
  }

  get saved(): Pick<Past, "hints" | "hintsSince"> {
    return { hints: this.#hints.saved, hintsSince: this.#hintsSince }
  }

  /** Some of the owners that have not got all their hints. */
  get owed(): ReadonlyArray<string> {
    return this.#hints.owners(maxAnnounced)
  }

  /**
   * Finds where this node stores an absent owner's key, given the request's members `Absent` and `Seen`. Returns a
   * redirect if the client's term is out of date.
   */
  placeOf(key: string, absent: string, seen: string | undefined, now: number): Place | Redirect {
    return this.#terms.placeOf(key, decodeAbsent(absent), decodeSeen(seen), now)
  }

  /**
   * Turns the key under which this node stores an entry into the key that clients use. Returns undefined if the entry
   * was given up.
   */
  keyOf(place: string): string | undefined {
    return this.#terms.keyOf(place)
  }

  /**
   * Records a hint that a key of the `absent` owners was written here. Without a key, all their keys count as written.
   */
  written(absent: string, key: string | undefined, now: number): void {
    this.#addHint(
      decodeAbsent(absent).map(({ owner }) => owner),
      key,
      now
    )
  }

  /**
   * Handles a write by another SDK, which names no absent owner. Any copy of the key that this node holds for an absent
   * owner is old now, so it is deleted, and the owner gets a hint to drop its own copy.
   */
  writtenPlainly(key: string, now: number): void {
    if (!this.#terms.isInUse) return
    const { entries, fences } = this.node
    for (const [place, owners] of this.#terms.placesOf(key)) {
      fences.written(place)
      if (!entries.apply({ _tag: "Delete", key: place }, now)) continue
      if (isTagVersion(key)) fences.tagLosses.lost(place, now)
      this.#addHint(owners, key, now)
    }
  }

  /** Leases an owner's hints to a client. If the owner is back, its term ends, so that no key is served in two places. */
  collect(owner: string, isBack: boolean, now: number): Omit<Hints, "awaits"> | typeof busy {
    const lease = this.#hints.lease(owner, now)
    if (lease === undefined) return busy
    if (isBack) this.#endedServing()
    const { filter, listed } = lease.keys
    return {
      term: isBack ? this.#terms.returned(owner, now) : undefined,
      id: lease.id,
      age: now - this.#hintsSince,
      keys: listed && [...listed],
      filter: filter?.encode()
    }
  }

  confirm(owner: string, id: number): void {
    this.#hints.confirm(owner, id)
    this.node.writes.release()
  }

  /**
   * Returns, from time to time, a redirect that asks a client to pass hints on to their owner. The client that wrote
   * the keys may have ended, or be cut off from the owner.
   */
  errand(now: number): Redirect | undefined {
    const owner = this.#hints.takeReminder(now)
    return owner === undefined ? undefined : { _tag: "HasHints", owner }
  }

  /** Gives up the entries for all owners. Their hints stay. */
  dropAll(now: number): void {
    this.#terms.endAll(now)
    this.#endedServing()
  }

  /**
   * Notes a written key for its absent owners. The first owner gets the key as its hint. The others may have been its
   * fallback nodes, so their hint tells them to drop all entries that they hold for other nodes.
   */
  #addHint(owners: ReadonlyArray<string>, key: string | undefined, now: number): void {
    this.node.fences.log?.hinted()
    for (const [at, owner] of owners.entries()) {
      this.#hints.add(owner, key === undefined || at === 0 ? key : fallbackPrefix, now)
    }
  }

  /** Ends the use of entries for other owners: loads that began on them are refused, and near caches drop them. */
  #endedServing(): void {
    this.node.fences.written(fallbackPrefix)
    this.node.writes.allWritten()
  }
}
