/**
 * Where a client sends keys, as a **placement**: a hash ring written as a text. In the ledger of faults, a placement is
 * a **scope**, which stands for the keys that it puts on other nodes than the reader's ring does. So the scope for the
 * keys of one node is the placement without that node. Pure.
 *
 * While a node is dead, the next one keeps **hints** of the writes that it misses, so the placement stays the same. Go
 * servers keep none, so there a dead node whose keys move is left out of the placement.
 */
import type { Nodes, NodeView, View } from "../../core/backend/NodeAccess.ts"
import * as Ring from "../../core/ring/Ring.ts"
import * as Placement from "./Placement.ts"

export interface Topology {
  readonly states: ReadonlyArray<NodeView>
  /** The placement of all nodes, dead or alive. It is `none` where every node has every key: with raft or gateways. */
  readonly listed: string
  /** The placement by which the client writes. */
  readonly own: string
  readonly lacksHints: boolean
}

export const empty: Topology = { states: [], listed: Placement.none, own: Placement.none, lacksHints: false }

export const isGateway = ({ fencesByKey }: NodeView): boolean => fencesByKey === true

const isDown = (state: NodeView | undefined) => state?.death?.reason === "Refused"

export const next = (before: Topology, { nodes: { states }, ring }: View, failover: Nodes["failover"]): Topology => {
  const isReplicated = states.some((one) => one.dialect === "raft" || isGateway(one))
  // Only Go servers lack fences (conditional writes). The client forgets that whenever a node's connection ends.
  const isGoServer = ({ fences }: NodeView) => fences === false || (before.lacksHints && fences === undefined)
  const lacksHints = !isReplicated && states.some(isGoServer)
  const keysMove = (one: NodeView) =>
    failover === "standIn" ? one.death !== undefined : failover === "whenDown" && isDown(one)
  const leftOut = lacksHints ? states.filter(keysMove).map(({ node }) => node) : []
  if (isReplicated || states.length === 0) return { ...empty, states }
  const listed = Placement.make(ring.replicas, Ring.nodes(ring))
  return { states, listed, own: Placement.without(listed, leftOut), lacksHints }
}

export const liveNodes = ({ states }: Topology): ReadonlyArray<string> =>
  states.flatMap(({ death, node }) => (death === undefined ? node : []))

/** The Go servers of version 1 that have just restarted. They start from a snapshot, which may be an hour old. */
export const restoredNodes = (before: Topology, { lacksHints, states }: Topology): ReadonlyArray<string> =>
  states.flatMap(({ death, dialect, node }) => {
    const hasRestarted = death === undefined && isDown(before.states.find((one) => one.node === node))
    return lacksHints && hasRestarted && dialect === "v1" ? node : []
  })

/** Whether a placement has a single node, like the client's list. It is then the same node, under whatever name. */
export const isSingleNode = ({ states }: Topology, placement: string): boolean =>
  states.length === 1 && Placement.nodesOf(placement).length === 1

/**
 * The scopes that need an epoch because clients have written by another placement. A node that has left the list takes
 * along the hints that it kept for others, so the keys of the nodes that are dead or have `failed` then count too.
 */
export const missedBy = (topology: Topology, placement: string, failed: ReadonlyArray<string>): Array<string> => {
  const listed = Placement.nodesOf(topology.listed)
  const absent = [...failed, ...topology.states.flatMap(({ death, node }) => (death === undefined ? [] : node))]
  const losesHints = absent.length > 0 && Placement.nodesOf(placement).some((node) => !listed.includes(node))
  return losesHints ? [placement, Placement.without(placement, absent)] : [placement]
}
