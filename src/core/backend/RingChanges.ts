/**
 * Tells when a client's list of nodes changes. Keys then move between nodes, and may land on a node that still has old
 * values for them. A node that dies or returns is no such change, and neither is another order of the list.
 */

export interface RingChanges {
  /** The `RingId` of the current list. */
  readonly id: () => string
  /** The listeners are told when the client has begun to use another list. */
  readonly listeners: Set<(change: RingChange) => void>
}

/** `"first"`: the client has got its first nodes. `"moved"`: other nodes or another `replicas` have moved keys. */
export type RingChange = "first" | "moved"
