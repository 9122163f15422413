/**
 * Chooses the node for a command, from the state of the cluster. Pure. The setting `failover` says when the next node
 * of the ring may serve a dead owner's keys: always (`"standIn"`), only if the owner refuses connections
 * (`"whenDown"`), or never (`"none"`).
 */
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import * as Ring from "../../core/ring/Ring.ts"
import * as ClusterState from "./ClusterState.ts"

/**
 * The destination of a command: a node, or why there is none. `"no leader"`: no leader is known; `"no node"`: no node
 * is live; `"gone"`: the only node that may serve the command is dead or not in the cluster.
 */
export type Route = ClusterState.NodeState | "no leader" | "no node" | "gone"

/** The node at a position of the ring, if it is live. */
const liveAt = ({ nodes }: ClusterState.ClusterState, position: number): ClusterState.NodeState | undefined => {
  const state = nodes.at(position)
  return state?.death === undefined ? state : undefined
}

/**
 * Chooses the node for a key: its first live owner on the ring, or the leader if that owner is a raft member and
 * `wantsLeader` is set. For a read, pass the time as `now`, in milliseconds of the monotonic clock: a read only goes to
 * a leader whose lease is still valid. A write needs no lease, because followers reject it.
 */
export const route = (
  self: ClusterState.ClusterState,
  key: string,
  wantsLeader: boolean,
  now = -Infinity,
  failover: Settings["failover"] = "standIn"
): Route => {
  const owner = self.counts.live === 0 ? undefined : Ring.find(self.ring, key, (position) => liveAt(self, position))
  if (owner === undefined) return "no node"
  if (failover !== "standIn" && isFallback(self, key, owner) && (failover === "none" || hasSilentOwner(self, key))) {
    return "gone"
  }
  return wantsLeader && owner.dialect === "raft" ? routeToLeader(self, now) : owner
}

/** The key's first live node on the ring, whatever `failover` says and whichever member leads. */
export const firstLiveOwner = (self: ClusterState.ClusterState, key: string): Route => route(self, key, false)

/** The ring without the dead nodes whose keys {@link route} gives to others. */
export const currentRing = (
  { counts, nodes, ring }: ClusterState.ClusterState,
  failover: Settings["failover"]
): Ring.Ring =>
  counts.dead === 0 || failover === "none" ? ring : Ring.subset(ring, (node) => !givesUpKeys(nodes.get(node), failover))

/** Whether a node is dead in such a way that other nodes may serve its keys. */
export const givesUpKeys = (state: ClusterState.NodeState | undefined, failover: Settings["failover"]): boolean =>
  failover === "standIn"
    ? state?.death !== undefined
    : failover === "whenDown" && ClusterState.refusesConnections(state)

/** The node that owns the key when all nodes are live. */
export const ownerOf = ({ nodes, ring }: ClusterState.ClusterState, key: string): string | undefined =>
  Ring.find(ring, key, (position) => nodes.at(position))?.node

/** The dead nodes in whose place a live node serves the key. */
export const deadOwnersOf = ({ nodes, ring }: ClusterState.ClusterState, key: string): ReadonlyArray<string> => {
  const dead: Array<string> = []
  Ring.find(ring, key, (position) => {
    const state = nodes.at(position)
    if (state?.death === undefined) return state
    if (!dead.includes(state.node)) dead.push(state.node)
    return undefined
  })
  return dead
}

/** Whether one of the key's dead owners may still run, and serve the key to other clients. */
const hasSilentOwner = (self: ClusterState.ClusterState, key: string): boolean =>
  deadOwnersOf(self, key).some((node) => !ClusterState.refusesConnections(self.nodes.get(node)))

/** Whether the node would serve the key instead of a dead owner. Never true for a raft member, which has every key. */
export const isFallback = (
  self: ClusterState.ClusterState,
  key: string,
  { dialect, node }: ClusterState.NodeState
): boolean =>
  self.counts.dead > 0 &&
  ClusterState.placement(self.counts) !== "replicated" &&
  dialect !== "raft" &&
  ownerOf(self, key) !== node

/**
 * The node for a read while there is no leader: the key's live owner. If the owner may have been restarted since the
 * last leader was found, it may lack entries, so another raft member is chosen.
 */
export const routeWithoutLeader = (self: ClusterState.ClusterState, key: string): Route => {
  const owner = firstLiveOwner(self, key)
  if (typeof owner === "string" || owner.dialect !== "raft" || !ClusterState.mayHaveRestarted(self, owner)) return owner
  const trusted = Ring.find(self.ring, key, (position) => {
    const state = liveAt(self, position)
    return state?.dialect === "raft" && !ClusterState.mayHaveRestarted(self, state) ? state : undefined
  })
  return trusted ?? owner
}

/** Routes a command to the given node, or to the leader if the node is a raft member and `wantsLeader` is set. */
export const routeTo = (self: ClusterState.ClusterState, node: string, wantsLeader: boolean): Route => {
  const state = self.nodes.get(node)
  if (state === undefined || state.death !== undefined) return "gone"
  return wantsLeader && state.dialect === "raft" ? routeToLeader(self) : state
}

/** The leader of the raft members, if its lease is still valid at `now`. */
export const routeToLeader = (self: ClusterState.ClusterState, now = -Infinity): Route => {
  const leader = self.leader === undefined || now >= self.leaderUntil ? undefined : self.nodes.get(self.leader)
  return leader ?? (ClusterState.placement(self.counts) === "ring" ? "no node" : "no leader")
}
