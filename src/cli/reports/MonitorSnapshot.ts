/** The state of a monitor at one moment, as `top --json` and the page of `ui` receive it. */

import type { MonitorEvent } from "../../client/operator/Monitor.js"
import type { Dialect } from "../../core/model/Dialect.js"
import type { Placement } from "../../core/model/Topology.js"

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
  /** Why it is dead. */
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
  /**
   * This and the next figures come from the node's last row of metrics, and are null while it is dead. `rowAgeMillis`
   * is the age of that row.
   */
  readonly requestsPerSecond: Known
  readonly hitsPerSecond: Known
  readonly missesPerSecond: Known
  readonly hitRate: Known
  readonly heapBytes: Known
  readonly systemBytes: Known
  readonly rowAgeMillis: Known
  readonly rowPeriodMillis: Known
  /** The requests a second between consecutive rows of metrics, the oldest first. */
  readonly requests: ReadonlyArray<Known>
  readonly hits: ReadonlyArray<Known>
  readonly misses: ReadonlyArray<Known>
  readonly heap: ReadonlyArray<Known>
}

const ranks: { readonly [status in NodeSnapshot["status"]]: number } = { dead: 0, unknown: 1, slow: 2, live: 3 }

/** The order in which nodes need attention: the dead ones first. */
export const sickFirst = (a: NodeSnapshot, b: NodeSnapshot): number => ranks[a.status] - ranks[b.status]

/** The whole cluster; numbers a second are those of the live nodes. */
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
