/** The types that describe a cluster as the client sees it: its live and dead nodes, and how keys are placed. */
import type * as DateTime from "effect/DateTime"
import type * as Option from "effect/Option"
import type { Dialect } from "./Dialect.ts"
import type { NodeFailure } from "./GhostDBError.ts"

/**
 * A node that serves keys.
 *
 * @category models
 * @since 0.1.0
 */
export interface LiveNode {
  /** The address as the nodes file writes it. */
  readonly node: string
  /** None until the node is first used. */
  readonly dialect: Option.Option<Dialect>
  /** Since when it is live, by the wall clock. */
  readonly since: DateTime.Utc
}

/**
 * A node whose keys go to the next live one.
 *
 * @category models
 * @since 0.1.0
 */
export interface DeadNode {
  /** The address as the nodes file writes it. */
  readonly node: string
  /** The failure for which the node was marked dead. */
  readonly failure: NodeFailure
  /** Since when it is dead, by the wall clock. */
  readonly since: DateTime.Utc
}

/**
 * How keys are placed, by the known dialects of the live nodes.
 *
 * - `ring`: v1 and v2 nodes. Each key is on its owner, and nowhere else.
 * - `replicated`: the members of a raft cluster. Each key is on every node; the leader takes the writes.
 * - `mixed`: both at once, as in the middle of an upgrade. The ring decides for each key: if its owner is a raft
 *   member, the key is in the raft cluster; otherwise it is on its owner alone. A key is never looked up in both.
 *
 * @category models
 * @since 0.1.0
 */
export type Placement = "ring" | "replicated" | "mixed"

/**
 * The cluster as the client sees it. Both lists are in the order of the nodes file.
 *
 * @category models
 * @since 0.1.0
 */
export interface Topology {
  /** The nodes that take keys. */
  readonly live: ReadonlyArray<LiveNode>
  /** The nodes whose keys go elsewhere, and why each is dead. */
  readonly dead: ReadonlyArray<DeadNode>
  /** How keys find their nodes. */
  readonly placement: Placement
  /** The leader of a raft cluster, once a command has needed it, and while it is known. */
  readonly leader: Option.Option<string>
}
