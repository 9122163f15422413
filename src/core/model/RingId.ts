/**
 * The id of a hash ring, by which clients and nodes find out that two clients would place keys differently. In
 * `40 3 9f0c11aa`, each node has 40 points, there are 3 nodes, and the rest is a hash of their addresses.
 */
import type * as Effect from "effect/Effect"

/** How a client takes part when clients and nodes compare their rings. */
export interface RingCheckRole {
  /** Whether nodes may record this client's ring as the one in use. Otherwise the client only asks which that is. */
  readonly announces: boolean
  /** Called when a node reports that other clients use a different ring, with the ids of both rings. */
  readonly onDifference: (node: string, own: string, others: string) => Effect.Effect<void>
  /** Called when a host name leads to several nodes, which a ring's id does not show. If absent, no name is checked. */
  readonly onSharedName?: (node: string, mistake: string) => Effect.Effect<void>
}

/** What a client tells a node about its ring, so that the node can compare it with the ring of other clients. */
export interface Announcement {
  /** The id of the client's ring. It is empty if the client only asks which ring the other clients use. */
  readonly Ring: string
  /** The ring on which the client and the node last agreed, if the client has changed it since. */
  readonly Was?: string | undefined
}

/** All rings of a single node have the same id, because that node has all keys whatever it is called. */
export const make = (replicas: number, nodes: number, hashOfAddresses: number): string =>
  nodes === 1 ? "1 1 0" : `${replicas} ${nodes} ${(hashOfAddresses >>> 0).toString(16)}`

export const isIdOrEmpty = (value: unknown): value is string =>
  typeof value === "string" && /^(?:\d{1,5} \d{1,7} [\da-f]{1,8})?$/.test(value)

/** Says how a client's own ring differs from that of the others. */
export const difference = (own: string, others: string): string => {
  const [replicas, nodes, hash] = own.split(" ")
  const [theirReplicas, theirNodes, theirHash] = others.split(" ")
  const parts: Array<string> = []
  if (replicas !== theirReplicas && nodes !== "1" && theirNodes !== "1")
    parts.push(`replicas is ${replicas} here, and ${theirReplicas} there`)
  if (nodes !== theirNodes) parts.push(`the number of nodes is ${nodes} here, and ${theirNodes} there`)
  else if (hash !== theirHash) parts.push("the addresses of the nodes differ, or their spelling does")
  return parts.join("; ")
}
