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

/**
 * The client has got its `"first"` nodes, other `"nodes"`, or only another number of `"replicas"`.
 *
 * COMPAT(0.10.0, programs): The outbox of a second copy of that release tells the last two apart.
 */
export type RingChange = "first" | "nodes" | "replicas"
