/**
 * The changes of a client's list of nodes, by which keys can move to nodes that have old values. A node that dies or
 * returns is no such change, and neither is another order of the list.
 */

export interface RingChanges {
  /** The `RingId` of the current list. */
  readonly id: () => string
  /** The listeners are told when the client has begun to use another list. */
  readonly listeners: Set<(change: RingChange) => void>
}

/** The client has got its `"first"` nodes, or keys have `"moved"`: it has other nodes, or another number of replicas. */
export type RingChange = "first" | "moved"
