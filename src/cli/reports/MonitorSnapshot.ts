/** What the polling of all nodes has found at one moment, as `ghostdb top --json` and `ghostdb ui` show it. */

import type { MonitorEvent } from "../../client/operator/Monitor.ts"
import type { Dialect } from "../../core/model/Dialect.ts"
import type { NodeMemory } from "../../core/model/NodeMemory.ts"
import type { Placement } from "../../core/model/Topology.ts"

/** A number, or null if it is not known. */
export type Known = number | null

/** One node. Times are milliseconds, sizes bytes. */
export interface NodeSnapshot {
  readonly node: string
  readonly status: "unknown" | "live" | "slow" | "dead"
  /** Since when the node has had its status, in epoch milliseconds. */
  readonly since: number
  readonly dialect: Dialect | null
  readonly leads: boolean
  /** Why the node is dead: the fault's name, and in `detail` its description. */
  readonly reason: string | null
  readonly detail: string | null
  readonly pings: number
  readonly lost: number
  readonly lastMillis: Known
  readonly medianMillis: Known
  readonly p99Millis: Known
  /** The last round trips, the oldest first. */
  readonly roundTrips: ReadonlyArray<Known>
  readonly entries: Known
  /** How full the node is, if it tells. The page of `ui` asks for that separately. */
  readonly memory?: NodeMemory | undefined
  /**
   * The figures from here to `systemBytes` come from the latest sample of metrics that the node has recorded, its last
   * "row". They are null while the node is dead. `rowAgeMillis` is the age of that sample.
   */
  readonly requestsPerSecond: Known
  readonly hitsPerSecond: Known
  readonly missesPerSecond: Known
  readonly hitRate: Known
  readonly heapBytes: Known
  readonly systemBytes: Known
  readonly rowAgeMillis: Known
  readonly rowPeriodMillis: Known
  /** The node's requests a second, with one value for each interval between two rows, the oldest first. */
  readonly requests: ReadonlyArray<Known>
  readonly hits: ReadonlyArray<Known>
  readonly misses: ReadonlyArray<Known>
  readonly heap: ReadonlyArray<Known>
}

export type Memories = ReadonlyArray<readonly [node: string, memory: NodeMemory]>

const ranks: { readonly [status in NodeSnapshot["status"]]: number } = { dead: 0, unknown: 1, slow: 2, live: 3 }

export const unhealthyFirst = (a: NodeSnapshot, b: NodeSnapshot): number => ranks[a.status] - ranks[b.status]

/** The state of the whole cluster. The rates per second are sums over the live nodes. */
export interface Snapshot {
  /** When the snapshot was taken, in epoch milliseconds. */
  readonly time: number
  readonly placement: Placement
  readonly live: number
  readonly entries: Known
  readonly requestsPerSecond: Known
  readonly hitsPerSecond: Known
  readonly missesPerSecond: Known
  /** The share of gets that found a value, from 0 to 1. */
  readonly hitRate: Known
  readonly medianMillis: Known
  readonly nodes: ReadonlyArray<NodeSnapshot>
  readonly totals: ReadonlyArray<{
    readonly at: number
    readonly live: number
    readonly millis: Known
    readonly entries: Known
    readonly requests: Known
  }>
  /** The oldest first. */
  readonly events: ReadonlyArray<MonitorEvent>
}
