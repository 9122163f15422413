/**
 * A node's part in the hinted handoff. While clients cannot reach a node, they write its keys on other nodes, its
 * **peers**, which record those keys as **hints**. The node must drop the hinted keys before it serves again.
 *
 * | state         | the node                                          | until                                         |
 * | ------------- | ------------------------------------------------- | --------------------------------------------- |
 * | `Serving`     | serves all its entries                            | it stops or pauses, and so is `Returning`     |
 * | `Returning`   | answers commands with a redirect                  | `Settle`: a client has tried all its peers    |
 * | `Quarantined` | hides its older entries, since a peer was missing | `Report`: the last missing hints have arrived |
 *
 * Nodes never call each other. A redirected client asks the node for its `Status`, sends `Collect` to each peer, passes
 * the hints on by `Invalidate`, lets the peers forget them by `Confirm`, and ends with `Settle`.
 *
 * This file answers those messages. `HandoffState` decides the next state, `OutdatedEntries` drops and hides entries,
 * and `Fallback` is the node's role as the peer of others. `now` is in milliseconds since 1970.
 */

import { maxAddressLength, type Redirect } from "../../core/model/FallbackFields.ts"
import * as Messages from "../../core/model/HandoffMessages.ts"
import { Fallback } from "./FallbackRole.ts"
import { allFallbackKeys, type FallbackKey } from "./FallbackTerms.ts"
import * as HandoffState from "./HandoffState.ts"
import { KeyFilter } from "./KeyFilter.ts"
import { type HandoffNode, OutdatedEntries } from "./OutdatedEntries.ts"
import type { Quarantine } from "./Quarantine.ts"
import * as StartState from "./StartState.ts"
import type { Link } from "./Witnesses.ts"

const reportsOf = (peers: ReadonlyArray<Messages.Peer>, now: number): ReadonlyArray<HandoffState.PeerReport> =>
  peers
    .slice(0, 2 * HandoffState.maxPeers)
    .map(({ age, isReached, node }) => ({ node: node.slice(0, maxAddressLength), isReached, at: now - age }))

export class Handoff {
  private readonly node: HandoffNode
  fallback: Fallback
  readonly #outdated: OutdatedEntries
  #state: HandoffState.HandoffState
  /** A name for the time since the node last started or paused. A handoff counts only if it began in that time. */
  #incarnation = crypto.randomUUID()
  /**
   * When the node last ended a handoff as `Returning`, by the monotonic clock. The times of earlier writes count for
   * nothing: a suspended machine stops that clock, and a request may have waited in its socket during a pause.
   */
  #servingSince = -Infinity

  /** `past` is the state saved by the node's last run. With it, the node begins as `Returning` and needs a handoff. */
  constructor(node: HandoffNode, past: StartState.Past | undefined, now: number) {
    this.node = node
    this.#outdated = new OutdatedEntries(node)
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

  /** Without `keep`, the node has lost its entries and its hints. */
  started(keep: boolean, now: number): void {
    this.#incarnation = crypto.randomUUID()
    this.#enter(keep ? HandoffState.left(this.#state, undefined) : HandoffState.wiped(this.#state))
    if (keep) return
    this.fallback = new Fallback(this.node, StartState.none(now))
    this.#outdated.quarantine = undefined
  }

  /** Returns the state that the node's next run needs, if this run ends now. */
  pastAt(now: number): StartState.Past {
    const leftAt = HandoffState.behindSince(this.#state) ?? now
    return { leftAt, ...this.fallback.saved, ...this.node.fences.tagLosses.saved }
  }

  // The messages by which a client brings the node up to date.

  /** Handles a message of `/handover`, and returns the document of the reply. */
  receive(message: Messages.Message, now: number): object {
    // When the sending client lost this node, if it did.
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
        const dropped = keys.filter((key, at) => this.#applyHint(key, times?.[at], renewsVersions, now))
        this.node.onDrop("written_while_away", dropped.length)
        break
      }
      case "InvalidateMatching":
        if (!this.#outdated.dropMatching(KeyFilter.decode(message.filter))) this.#invalidateAll(now)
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
   * Decides whether a command of this package's clients may run. Returns a redirect if it may not, and undefined if it
   * runs on the node's own key. If the client asks in the place of `absent` nodes, the result is the `FallbackKey`
   * under which the entry is held for them.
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

  get quarantine(): Quarantine | undefined {
    return this.#outdated.quarantine
  }

  hides(key: string): boolean {
    return this.quarantine?.hides(key) === true
  }

  /**
   * Prepares the write of a key that the node owns. A hidden entry must not influence the write, or be served after it.
   */
  beforeWrite(key: string, now: number): void {
    const { quarantine } = this
    if (quarantine === undefined || !quarantine.hides(key)) return
    this.#outdated.dropHiddenKey(key, now)
    // If too many keys were written during a long wait, the node gives up on the missing hints.
    if (!quarantine.isOverdue(now)) return
    this.#apply({ state: HandoffState.dropped(this.#state), actions: ["DropHiddenEntries"] }, now)
  }

  // Transitions.

  /** The peers whose hints are still missing. */
  get #awaits(): ReadonlyArray<string> {
    return [...HandoffState.awaitedOf(this.#state).keys()]
  }

  #enter(state: HandoffState.HandoffState): void {
    if (this.#state._tag === "Returning") this.#servingSince = this.node.monotonic()
    this.#state = state
    this.node.fences.log?.behind(HandoffState.behindSince(state))
  }

  #apply({ actions, state }: HandoffState.Transition, now: number): void {
    for (const action of actions) this.#run(action, now)
    this.#enter(state)
  }

  #run(action: HandoffState.Action, now: number): void {
    switch (action) {
      case "HideEntries":
        this.#outdated.hideAll(now)
        break
      case "RevealEntries":
        this.#outdated.revealAll()
        break
      case "DropHiddenEntries":
        this.#outdated.dropHidden(now)
        break
      case "DropAllEntries":
        this.#outdated.dropAll("stand_in_lost", now)
        break
      case "DropFallbackEntries":
        this.fallback.dropAll(now)
    }
  }

  /**
   * Applies the hint that `key` was written on a peer at `time`, by this node's monotonic clock. Returns whether an
   * entry was dropped.
   */
  #applyHint(key: string, time: number | undefined, renewsVersions: boolean, now: number): boolean {
    if (key === allFallbackKeys) {
      this.fallback.dropAll(now)
      return false
    }
    // All values of a returning node are from before it left, so none of them counts as later than a hint.
    const hintedAt = this.#state._tag === "Returning" ? undefined : time
    return this.#outdated.invalidate(key, { hintedAt, servingSince: this.#servingSince, renewsVersions }, now)
  }

  #invalidateAll(now: number): void {
    this.#outdated.dropAll("all_written_while_away", now)
    this.#enter(HandoffState.dropped(this.#state))
  }
}
