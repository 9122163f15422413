/** Which node a client asks for a key. Pure. */
import * as Option from "effect/Option"
import type { NodeFailure } from "../../core/model/GhostDBError.ts"
import type { Topology } from "../../core/model/Topology.ts"
import * as Ring from "../../core/ring/Ring.ts"

export interface Route {
  /** The node that serves the key. In a raft cluster it is the leader, if that is known. */
  readonly node: string
  /** Whether each member of a raft cluster holds the key. */
  readonly replicated: boolean
  /** The dead nodes in whose place `node` serves the key, the owner first. */
  readonly absent: ReadonlyArray<NodeFailure>
}

/** The route of a key for a client with this topology. `ring` has all nodes, also the dead ones. */
export const routeOf = ({ dead, leader, live, placement }: Topology, ring: Ring.Ring, key: string): Route => {
  const owners = Ring.owners(ring, key)
  const [serving] = owners.flatMap((owner) => live.filter(({ node }) => node === owner))
  if (serving === undefined) return { node: owners[0] ?? "", replicated: false, absent: [] }
  if (placement === "replicated" || Option.contains(serving.dialect, "raft")) {
    return { node: Option.getOrElse(leader, () => serving.node), replicated: true, absent: [] }
  }
  const absent = owners
    .slice(0, owners.indexOf(serving.node))
    .flatMap((owner) => dead.flatMap(({ failure, node }) => (node === owner ? failure : [])))
  return { node: serving.node, replicated: false, absent }
}
