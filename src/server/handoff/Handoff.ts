/**
 * A node's part in the hinted handoff. While clients cannot reach a node, they write its keys on other nodes, its
 * **peers**, which record those keys as **hints**. When the node returns, it redirects commands until a client has
 * brought it the hints, and drops the hinted keys. If a peer cannot be reached, the node hides its older entries until
 * that peer's hints arrive: a **quarantine**.
 *
 * Nodes never call each other. A client asks the returning node for its `Status`, sends `Collect` to each peer, passes
 * the hints on by `Invalidate`, lets the peers forget them by `Confirm`, and ends with `Settle`, which says which peers
 * have answered. A `Report` tells of a peer that answers later. This file answers those messages of `/handover`, and
 * carries out what `HandoffState` decides. `FallbackRole` is a peer's role, and README.md has the whole protocol.
 *
 * A **tag version** is a small entry that is replaced when its tag expires, which ends the entries that have recorded
 * the old one. So a hinted tag version is replaced, not dropped. `tagLosses` remembers when the node may have lost such
 * a version, so that a load which finds none can tell whether the tag may have been expired while it ran.
 */

import type { Dialect } from "../../core/model/Dialect.ts"
import { maxAddressLength, type Redirect } from "../../core/model/FallbackFields.ts"
import * as Messages from "../../core/model/HandoffMessages.ts"
import { jsonText, stringOf } from "../../core/model/JsonCodec.ts"
import { serverSlack } from "../../core/model/Ttl.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import type { OnDrop, Reason } from "../node/DroppedEntries.ts"
import type { Fences } from "../node/Fences.ts"
import type { Keyspace, Write } from "../node/Keyspace.ts"
import type { KeyVersions } from "../node/KeyVersionRemoval.ts"
import type { RecentWrites } from "../node/RecentWrites.ts"
import { isGeneration, isOfTag, isTagVersion, nextVersion } from "../node/StoredTagVersions.ts"
import { Fallback } from "./FallbackRole.ts"
import { type FallbackKey, fallbackPrefix } from "./FallbackTerms.ts"
import * as HandoffState from "./HandoffState.ts"
import { KeyFilter } from "./KeyFilter.ts"
import { Quarantine } from "./Quarantine.ts"
import * as StartState from "./StartState.ts"
import type { Link } from "./Witnesses.ts"
import { fitsFilter } from "./WrittenKeys.ts"

export interface HandoffNode {
  readonly dialect: Dialect
  readonly entries: Keyspace
  /**
   * A **fence** is a token that a client takes before a load. A write of the key **breaks** it, and the node then
   * refuses the loaded value. So `fences` must learn of each write, also of those that only a hint tells of.
   */
  readonly fences: Fences
  /** A key's version is a small entry whose removal ends the cached values that were computed from the key. */
  readonly versions: KeyVersions
  /** The list of written keys that near caches poll. */
  readonly writes: RecentWrites
  readonly onDrop: OnDrop
  /** Reads the monotonic clock, in milliseconds. It dates writes, since nobody can set it. */
  readonly monotonic: () => number
}

/**
 * How many Bloom filters of written keys a node applies at a time. Each takes half a MiB until all entries have been
 * compared with it.
 */
const maxFilters = 32

/**
 * The most bytes of new entries that survive when a node stops waiting for a peer's hints and drops its older, hidden
 * entries. The entries written during the wait are copied and stored again, since the node drops all entries.
 */
const maxRescuedBytes = 32 * 1024 * 1024

/**
 * The lifetime in milliseconds of the tag version that a node makes when a hint says that the tag's version was written
 * elsewhere. A hint does not say how long that version was to live, so this is the longest lifetime that expiring a tag
 * gives.
 */
const versionLifetime = 30 * 86_400_000 + serverSlack

const reportsOf = (peers: ReadonlyArray<Messages.Peer>, now: number): ReadonlyArray<HandoffState.PeerReport> =>
  peers
    .slice(0, 2 * HandoffState.maxPeers)
    .map(({ age, isReached, node }) => ({ node: node.slice(0, maxAddressLength), isReached, at: now - age }))

export class Handoff {
  private readonly node: HandoffNode
  fallback: Fallback
  /** Tells which entries are hidden because they may be outdated. It is set while the node awaits a peer's hints. */
  quarantine: Quarantine | undefined
  #state: HandoffState.HandoffState
  /** A name for the time since the node last started or paused. A handoff counts only if it began in that time. */
  #incarnation = crypto.randomUUID()
  /**
   * When the node last ended a handoff as `Returning`, by the monotonic clock. The times of earlier writes count for
   * nothing: a suspended machine stops that clock, and a request may have waited in its socket during a pause.
   */
  #servingSince = -Infinity
  #filtersInUse = 0

  /** `past` is the state saved by the node's last run. With it, the node begins as `Returning` and needs a handoff. */
  constructor(node: HandoffNode, past: StartState.Past | undefined, now: number) {
    this.node = node
    this.#state = past === undefined ? HandoffState.initial : HandoffState.left(HandoffState.initial, past.leftAt)
    this.fallback = new Fallback(node, past ?? StartState.none(now))
  }

  // The node leaves and returns.

  stopped(now: number): void {
    this.#enter(HandoffState.left(this.#state, now))
  }

  paused(since: number, now: number): void {
    this.#incarnation = crypto.randomUUID()
    this.#enter(HandoffState.paused(this.#state, since, now))
  }

  /** Records that the node has started again. Without `keep`, it has lost its entries and its hints. */
  started(keep: boolean, now: number): void {
    this.#incarnation = crypto.randomUUID()
    this.#enter(keep ? HandoffState.left(this.#state, undefined) : HandoffState.wiped(this.#state))
    if (keep) return
    this.fallback = new Fallback(this.node, StartState.none(now))
    this.quarantine = undefined
  }

  /** Returns the state that the node's next run needs, if this run ends now. */
  pastAt(now: number): StartState.Past {
    const leftAt = HandoffState.behindSince(this.#state) ?? now
    return { leftAt, ...this.fallback.saved, ...this.node.fences.tagLosses.saved }
  }

  // The messages by which a client brings the node up to date.

  /** Handles a message of `/handover`, and returns the document of the reply. */
  receive(message: Messages.Message, now: number): object {
    // `away` is for how many milliseconds the sending client has been unable to reach this node.
    const lostAt = "away" in message && message.away !== undefined ? now - message.away : undefined
    switch (message._tag) {
      case "Collect": {
        // This node is the peer here. With `isBack`, it also stops serving the keys of `owner`, the returning node.
        const hints = this.fallback.collect(message.owner, message.isBack, now)
        if (hints === Messages.busy) return Messages.encodeHints(hints)
        return Messages.encodeHints({ ...hints, awaits: this.#awaits, incarnation: this.#incarnation })
      }
      case "Overtake":
        // A client has written these keys on their own node, so the older copies that this node holds as a peer go.
        for (const [key, age] of message.writes) this.fallback.writtenOnOwner(key, now - age, now)
        return Messages.encodeStandsIn(this.fallback.mayHoldEntries)
      case "Confirm":
        this.fallback.confirm(message.owner, message.id)
        break
      case "Invalidate": {
        const { keys, renewsVersions = false, times } = message
        const dropped = keys.filter((key, at) => this.#invalidate(key, times?.[at], renewsVersions, now))
        this.node.onDrop("written_while_away", dropped.length)
        break
      }
      case "InvalidateMatching":
        this.#invalidateMatching(KeyFilter.decode(message.filter), now)
        break
      case "InvalidateAll":
        this.#invalidateAll(now)
        break
      case "Settle":
        if (message.incarnation !== this.#incarnation) break
        this.#apply(HandoffState.settled(this.#state, reportsOf(message.peers, now), lostAt, now), now)
        break
      case "Report":
        if (message.incarnation !== this.#incarnation) break
        this.#apply(HandoffState.reported(this.#state, reportsOf(message.peers, now)), now)
        break
      // `Status` only asks for the reply below. The messages about fences are meant for a gateway, and not for a node.
      case "Status":
      case "TakeFences":
      case "ReleaseFences":
        break
    }
    return Messages.encodeStatus({
      isBehind: HandoffState.isBehind(this.#state, lostAt),
      awaits: this.#awaits,
      incarnation: this.#incarnation,
      clock: this.#state._tag === "Returning" ? undefined : this.node.monotonic()
    })
  }

  // What the node's commands ask before they run.

  /**
   * Decides whether a command of this package's clients may run. `absent` lists the nodes that the client cannot reach,
   * and in whose place it asks this one. `seen` says when it last heard from each, and `link` is its connection.
   * Returns undefined if the command may run on the node's own key, a `FallbackKey` (the prefixed key under which the
   * entry is held for the absent nodes), or a redirect if it may not run yet.
   */
  admit(
    key: string,
    absent: string | undefined,
    seen: string | undefined,
    now: number,
    link: Link | undefined
  ): FallbackKey | Redirect | undefined {
    if (this.#state._tag === "Returning") return { _tag: "Returning" }
    return absent === undefined ? undefined : this.fallback.fallbackKeyOf(key, absent, seen, now, link)
  }

  /** From time to time, a redirect that asks a client to fetch the awaited hints, or to deliver those held here. */
  takeReminder(now: number): Redirect | undefined {
    return this.fallback.takeReminder(now) ?? (this.quarantine?.takeReminder(now) ? { _tag: "Quarantined" } : undefined)
  }

  hides(key: string): boolean {
    return this.quarantine?.hides(key) === true
  }

  /**
   * Prepares the write of a key that the node owns. If the key's entry is hidden because it may be outdated (a
   * quarantine), the entry is deleted and the key stops being hidden. A hidden entry must not influence the write, or
   * be served after it.
   */
  beforeWrite(key: string, now: number): void {
    const { quarantine } = this
    if (quarantine === undefined || !quarantine.hides(key)) return
    if (this.node.entries.apply({ _tag: "Delete", key }, now)) this.node.fences.tagLosses.removed(key)
    quarantine.verify(key)
    // The quarantine remembers each key that it has stopped hiding (`verify`). If those have become too many and the
    // wait is long, the node gives up on the peer's hints.
    if (!quarantine.isOverdue(now)) return
    this.#apply({ state: HandoffState.dropped(this.#state), actions: ["DropHiddenEntries"] }, now)
  }

  // What happens to the entries.

  get #awaits(): ReadonlyArray<string> {
    return [...HandoffState.awaitedOf(this.#state).keys()]
  }

  #enter(state: HandoffState.HandoffState): void {
    if (this.#state._tag === "Returning") this.#servingSince = this.node.monotonic()
    this.#state = state
    // The node's log of writes, if it has one, records since when the node may have missed writes.
    this.node.fences.log?.behind(HandoffState.behindSince(state))
  }

  #apply({ actions, state }: HandoffState.Transition, now: number): void {
    for (const action of actions) this.#run(action, now)
    this.#enter(state)
  }

  #run(action: HandoffState.Action, now: number): void {
    const { fences, writes } = this.node
    switch (action) {
      case "HideEntries":
        // The awaited peer may have written any key, so no running load may store its value.
        fences.breakAll()
        this.quarantine = new Quarantine(now, (key) => fences.tagLosses.removed(key))
        break
      case "RevealEntries":
        this.quarantine = undefined
        // Near caches may have cached the misses that the node gave for hidden entries.
        writes.allWritten()
        break
      case "DropHiddenEntries":
        this.#dropAll("stand_in_lost", now, this.#verifiedEntries(now))
        break
      case "DropAllEntries":
        this.#dropAll("stand_in_lost", now)
        break
      case "DropFallbackEntries":
        this.fallback.dropAll(now)
        break
    }
  }

  /** Whether the key holds a value that was put or added after a hint's `time`. Versions of tags and keys never do. */
  #isWrittenAfter(key: string, time: number | undefined, now: number): boolean {
    if (time === undefined || this.#state._tag === "Returning" || isTagVersion(key) || isOfTag(key)) return false
    const writtenAt = this.node.entries.use(key, now, /* isPeek */ true)?.writtenAt
    return writtenAt !== undefined && writtenAt > time && writtenAt >= this.#servingSince
  }

  /**
   * Applies the hint that `key` was written on a peer: drops its entry or, for a tag version, replaces it with a new
   * version. A value that was written here after the hint's `time` stays. `renewsVersions` says that the client extends
   * the lifetime of tag versions, so the new version may expire. That does not hold for a generation, the version by
   * which all entries of an adapter are cleared. Returns whether an entry was dropped.
   */
  #invalidate(key: string, time: number | undefined, renewsVersions: boolean, now: number): boolean {
    const { dialect, entries, fences, versions, writes } = this.node
    // The bare prefix stands for all entries that this node holds in the place of other nodes.
    if (key === fallbackPrefix) {
      this.fallback.dropAll(now)
      return false
    }
    fences.written(key)
    fences.tagLosses.written(key)
    const expires = renewsVersions && isTagVersion(key) && !isGeneration(key)
    // COMPAT(0.2.0, data): Entries of that release would be valid again once the new version expires, unless it counts
    // as lost.
    if (expires) fences.tagLosses.lost(key, now)
    const write: Write = isTagVersion(key)
      ? nextVersion(dialect, entries, key, now, expires ? now + versionLifetime : Infinity)
      : { _tag: "Delete", key }
    const isSpared = this.#isWrittenAfter(key, time, now)
    const isDone = !isSpared && entries.apply(write, now)
    // The key's state is now current, so a quarantine need not hide it any longer.
    if (!isSpared) this.quarantine?.verify(key)
    writes.written(key, now)
    // Like any write, this removes the key's own version, which ends the cached values that were computed from it.
    versions.removeVersionOf(key, key, now, (key) => entries.apply({ _tag: "Delete", key }, now))
    return isDone && write._tag === "Delete"
  }

  /** Drops the entries whose keys are in a peer's filter, or all entries if the filter cannot be used. */
  #invalidateMatching(filter: KeyFilter | undefined, now: number): void {
    const { entries, fences, onDrop, writes } = this.node
    if (filter === undefined || this.#filtersInUse === maxFilters) {
      this.#invalidateAll(now)
      return
    }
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
  }

  #invalidateAll(now: number): void {
    this.#dropAll("all_written_while_away", now)
    this.#enter(HandoffState.dropped(this.#state))
  }

  /** Copies of the entries that were stored during the quarantine, the least recently used first. */
  #verifiedEntries(now: number): ReadonlyArray<Write> {
    const copies: Array<Write> = []
    let bytes = 0
    for (const key of this.quarantine?.verified ?? []) {
      const entry = this.node.entries.use(key, now, /* isPeek */ true)
      if (entry === undefined) continue
      bytes += entry.value.length
      if (bytes > maxRescuedBytes) break
      copies.push({ _tag: "Put", key, entry: { ...entry, value: jsonText(stringOf(entry.value)) } })
    }
    return copies.reverse()
  }

  #dropAll(reason: Reason, now: number, except: ReadonlyArray<Write> = []): void {
    const { entries, fences, onDrop, writes } = this.node
    onDrop(reason, entries.size(now) - except.length)
    fences.flushed()
    fences.tagLosses.lostUpTo(now)
    writes.allWritten()
    entries.apply({ _tag: "Flush" }, now)
    this.quarantine = undefined
    for (const write of except) entries.apply(write, now)
  }
}
