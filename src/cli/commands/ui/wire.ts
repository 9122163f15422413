/** The messages between the page and the server of `ghostdb ui`, besides snapshots. */
import type { NodeMemory } from "../../../model/NodeMemory.js"
import type { Placement } from "../../../model/Topology.js"
import type { Change, Evenness } from "../../../operator/RingPlan.js"
import type { Starved } from "../../starved.js"
import type { StoreSummary } from "../../stores.js"

/** The first event of a stream. */
export interface StreamStart {
  /** Where the nodes come from, without secrets. */
  readonly nodes: string
  /** Whether keys may be written. */
  readonly writes: boolean
}

/** The number of points that the command gives each node on the ring, and where that number comes from. */
export interface AssumedReplicas {
  readonly replicas: number
  readonly source: "option" | "file" | "default"
}

/** The ring, and the effect of a change. Without a change `moves` is empty. */
export interface Plan extends Change {
  readonly placement: Placement
  readonly assumed: AssumedReplicas
  /** The largest share over the mean, after the change. */
  readonly imbalance: number
  readonly evenness: ReadonlyArray<Evenness>
  /** The nodes that get hardly any keys, after the change; null if there is none. */
  readonly starved: Starved | null
}

/** The numbers that programs report of their stores. */
export interface Stores {
  readonly stores: ReadonlyArray<StoreSummary>
  /** A sentence that explains the numbers, or says why there are none. */
  readonly note: string
}

/** How full the nodes are that tell it. */
export type Memories = ReadonlyArray<readonly [node: string, memory: NodeMemory]>

/** The result of looking up a key. */
export interface KeyLookup {
  /** Null in a raft cluster, where every node holds every key. */
  readonly owner: string | null
  /** The node that takes the owner's keys while it is dead; null if there is none. */
  readonly standIn: string | null
  /** The leader of a raft cluster; null if there is none. */
  readonly leader: string | null
  /** The node that was asked. */
  readonly asked: string
  readonly found: boolean
  /** JSON text, indented; empty where nothing was found. */
  readonly value: string
}
