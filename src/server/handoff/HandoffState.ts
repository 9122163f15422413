/**
 * The state machine that decides whether a node may serve its own keys after an outage. Meanwhile other nodes, its
 * **peers**, have taken writes of those keys, and listed them as **hints**. In a **handoff**, a client brings it those
 * lists. The state is immutable and the transitions are pure: `Handoff` carries out their actions. README.md has the
 * diagram. All times are milliseconds since the epoch, by this node's clock.
 */

/** The peers whose hints are still missing. Each maps to the time from which its hints must be complete. */
type Awaited = ReadonlyMap<string, number>

export type HandoffState = {
  /** When a client last brought the node up to date. */
  readonly settledAt: number
} & (
  | { readonly _tag: "Serving" }
  /** The node has been away. It redirects this package's clients until one of them has tried all its peers. */
  | {
      readonly _tag: "Returning"
      /** When the node left. This is unknown if it has started empty, or has paused only briefly. */
      readonly leftAt: number | undefined
      /** The peers whose hints are still missing from an earlier absence. */
      readonly awaited: Awaited
    }
  /** The node serves, but hides the entries from before its return, since an awaited peer may have replaced them. */
  | { readonly _tag: "Quarantined"; readonly awaited: Awaited }
)

/** What a transition asks of the node's entries. */
export type Action =
  /** Hide all present entries, because a peer's hints are missing: a quarantine begins, or begins anew. */
  | "HideEntries"
  /** Serve the hidden entries again, because all hints have come. */
  | "RevealEntries"
  /** Drop the hidden entries, because some hints will never come. */
  | "DropHiddenEntries"
  /** Drop all entries, because any of them may have been replaced on another node. */
  | "DropAllEntries"
  /** Drop the entries held for other nodes, which may have returned and taken writes while this node was away. */
  | "DropFallbackEntries"

export interface Transition {
  readonly state: HandoffState
  readonly actions: ReadonlyArray<Action>
}

/** What a client has learned from one peer. */
export interface PeerReport {
  readonly node: string
  /** Whether the client has passed the peer's hints on. */
  readonly isReached: boolean
  /**
   * If the peer was reached, the time since which its hints are complete. Otherwise, the time until which it may have
   * taken writes.
   */
  readonly at: number
}

/** After a pause of so many milliseconds, clients with the default timeouts have found a node dead. */
export const longPause = 1500

/** The most peers whose hints a node waits for. If more are missing, it drops all its entries instead. */
export const maxPeers = 10_000

/**
 * Whether `time` is more than a microsecond later than `other`. Times that are computed from the ages in messages have
 * rounding errors, which must not order events of the same instant. No request is served within a microsecond.
 */
const isAfter = (time: number, other: number): boolean => time > other + 0.001

const noPeers: Awaited = new Map()

/** The state of a node on its first run. No client can have written its keys elsewhere, so it needs no handoff. */
export const initial: HandoffState = { _tag: "Serving", settledAt: -Infinity }

export const awaitedOf = (self: HandoffState): Awaited => (self._tag === "Serving" ? noPeers : self.awaited)

const leftAtOf = (self: HandoffState): number | undefined => (self._tag === "Returning" ? self.leftAt : undefined)

/** From when on the node may have missed writes; undefined if it has missed none. */
export const behindSince = (self: HandoffState): number | undefined => {
  const since = Math.min(leftAtOf(self) ?? Infinity, ...awaitedOf(self).values())
  return since === Infinity ? undefined : since
}

/**
 * Whether the node needs a handoff: it is `Returning`, or has had no handoff since `lostAt`, the time at which the
 * asking client lost contact with it.
 */
export const isBehind = (self: HandoffState, lostAt: number | undefined): boolean =>
  self._tag === "Returning" || (lostAt !== undefined && !isAfter(self.settledAt, lostAt))

/**
 * The state after the node was out of reach, from `at` on if that is known. If no handoff has ended an earlier absence,
 * the time at which that absence began is kept.
 */
export const left = (self: HandoffState, at: number | undefined): HandoffState => ({
  _tag: "Returning",
  settledAt: self.settledAt,
  leftAt: leftAtOf(self) ?? at,
  awaited: awaitedOf(self)
})

/**
 * The state after the node's process was paused from `since` to `now`. After a pause shorter than `longPause`, the node
 * still gets the hints of reachable peers, but does not wait for those of unreachable ones.
 */
export const paused = (self: HandoffState, since: number, now: number): HandoffState =>
  left(self, now - since >= longPause ? Math.max(since, self.settledAt) : undefined)

/** The node has started again without its entries. */
export const wiped = ({ settledAt }: HandoffState): HandoffState => left({ _tag: "Serving", settledAt }, undefined)

const awaiting = (self: HandoffState, awaited: Awaited): HandoffState => {
  if (self._tag === "Returning") return { ...self, awaited }
  const { settledAt } = self
  return awaited.size === 0 ? { _tag: "Serving", settledAt } : { _tag: "Quarantined", settledAt, awaited }
}

/** The state after the node has dropped every entry that may be outdated. It then waits for no peer's hints. */
export const dropped = (self: HandoffState): HandoffState => awaiting(self, noPeers)

/**
 * The transition when a client reports on peers whose hints the node awaits. The wait ends for those that have
 * answered, or were down before this node left. If a peer's hints do not reach back far enough, the hidden entries are
 * dropped.
 */
export const reported = (self: HandoffState, peers: ReadonlyArray<PeerReport>): Transition => {
  const awaited = new Map(awaitedOf(self))
  if (awaited.size === 0) return { state: self, actions: [] }
  // A peer that is not awaited matches neither of these two tests.
  if (peers.some(({ at, isReached, node }) => isReached && isAfter(at, awaited.get(node) ?? Infinity))) {
    return { state: dropped(self), actions: ["DropHiddenEntries"] }
  }
  for (const { at, node } of peers) if (!isAfter(at, awaited.get(node) ?? -Infinity)) awaited.delete(node)
  return { state: awaiting(self, awaited), actions: awaited.size === 0 ? ["RevealEntries"] : [] }
}

/**
 * The transition at the end of a handoff, after which the node serves. A client has tried all peers, and has passed on
 * the hints of those that answered. `lostAt` is when that client lost contact with this node, if it did.
 */
export const settled = (
  self: HandoffState,
  peers: ReadonlyArray<PeerReport>,
  lostAt: number | undefined,
  now: number
): Transition => {
  const reached = peers.filter(({ isReached }) => isReached)
  const earlier = reported(self, reached)
  if (!isBehind(self, lostAt)) return earlier
  const serve = (awaited: Awaited, ...actions: ReadonlyArray<Action>): Transition => ({
    state: awaiting({ _tag: "Serving", settledAt: now }, awaited),
    actions: [...earlier.actions, ...actions, "DropFallbackEntries"]
  })

  const leftAt = leftAtOf(self)
  const since = Math.min(lostAt ?? now, leftAt ?? now)
  // If a peer's hints begin after this node left, the peer may have served its keys and forgotten what was written.
  if (reached.some(({ at }) => isAfter(at, since))) return serve(noPeers, "DropAllEntries")

  const awaited = new Map(awaitedOf(earlier.state))
  const missing = peers.filter(({ at, isReached }) => !isReached && isAfter(at, since))
  // Without a known time of leaving, as after an empty start or a short pause, the node awaits no further peer.
  if (missing.length === 0 || (lostAt ?? leftAt) === undefined) return serve(awaited)
  for (const { node } of missing) awaited.set(node, Math.min(awaited.get(node) ?? since, since))
  return awaited.size > maxPeers ? serve(noPeers, "DropAllEntries") : serve(awaited, "HideEntries")
}
