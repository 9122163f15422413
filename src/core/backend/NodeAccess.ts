/**
 * Access to each node of a client, bypassing the hash ring. The cache layer uses it for two records that every node
 * holds: the gossip record of which nodes clients cannot reach, and the record of the outages in which nodes may have
 * missed removals.
 */
import type * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Read, Written } from "../model/Answer.ts"
import type { Dialect } from "../model/Dialect.ts"
import type { Settings } from "../model/GhostDBConfig.ts"
import type { Fault, NodeFailure } from "../model/GhostDBError.ts"
import type { Ring } from "../ring/Ring.ts"

export interface Nodes {
  /** The client's services. Their scope ends with its connections. */
  readonly services: Context.Context<Scope.Scope>
  readonly failover: Settings["failover"]
  readonly state: { readonly current: View; readonly onChange: (look: () => void) => void }
  readonly names: UnreliableHostNames
  /** Reads a node's own entry in one attempt. A failure makes the client find out whether the node is dead. */
  readonly get: (node: string, key: string) => Effect.Effect<Read, Fault>
  readonly put: (node: string, key: string, value: unknown) => Effect.Effect<Written, Fault>
  /**
   * Passes a node's hints (the keys that were written there while `owner` was unreachable) on to the owner. It gives
   * the milliseconds for which that node has kept its hints, or undefined if they have not arrived.
   */
  readonly deliver: (node: string, owner: string) => Effect.Effect<number | undefined>
  /**
   * Has a node drop the values of these keys that it holds in the place of their owners, unless it got them after the
   * given time of the monotonic clock. It says whether the node serves the keys of any other owner.
   */
  readonly overtake: (node: string, writes: ReadonlyMap<string, number>) => Effect.Effect<boolean, Fault>
  /** Pings the dead nodes, and waits for that until a time of the monotonic clock. */
  readonly probeDead: (deadline: number) => Effect.Effect<void>
}

/** A host name is unreliable if it leads or has led to other servers. */
export interface UnreliableHostNames {
  /** The nodes whose host name leads to several nodes, as behind a load balancer. */
  readonly shared: ReadonlySet<string>
  /** Called with a node when its name is found to be unreliable, and when that has ended. */
  readonly listeners: Set<(node: string) => void>
}

/** What the client knows of its nodes. `states` is in the order of the ring's positions. */
export interface View {
  readonly ring: Ring
  readonly nodes: { readonly states: ReadonlyArray<NodeView> }
}

export interface NodeView {
  readonly node: string
  readonly dialect: Dialect | undefined
  /** The failure for which the client takes the node for dead, if it does. */
  readonly death: NodeFailure | undefined
  /** False for a server that neither refuses outdated loads nor records what is written in an owner's place. */
  readonly fences?: boolean | undefined
  /** True for a gateway: a process that speaks the nodes' protocol, and passes commands on to another back end. */
  readonly fencesByKey?: boolean | undefined
}
