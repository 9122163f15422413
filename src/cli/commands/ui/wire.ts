/** The messages between the page and the server of `ghostdb ui`. */

import type { Change, Evenness } from "../../../client/operator/RingPlan.ts"
import type { Placement } from "../../../core/model/Topology.ts"
import type { Snapshot } from "../../reports/MonitorSnapshot.ts"
import type { StoreSummary } from "../../reports/StoreSummary.ts"
import type { Starved } from "../../reports/starvedNodes.ts"

/** The first server-sent event of each poll. */
export interface StreamStart {
  /** Where the nodes come from, or the Redis servers, without secrets. */
  readonly source: string
  /** Whether the cache is on GhostDB nodes. It is false on Redis. */
  readonly hasNodes: boolean
  /** Whether entries may be written and invalidated. */
  readonly writes: boolean
}

/** The gets that the nodes have lately answered, without those of the page. */
export interface RecentGets {
  readonly nodes: ReadonlyArray<{ readonly node: string; readonly hits: number; readonly misses: number }>
  /** The milliseconds that the counts cover. It is null if they cover all time since the nodes' start. */
  readonly period: number | null
  /** The end of that period, in epoch milliseconds. */
  readonly until: number
}

export interface NodesState extends Snapshot {
  readonly gets: RecentGets | null
  /** A warning if running programs use another ring than the page, as a sentence without its full stop. */
  readonly otherRing: string | null
}

export interface RedisState {
  /** The masters that have not answered their last ping. */
  readonly silent: ReadonlyArray<string>
}

/** The number of points that the command gives each node on the ring, and where that number comes from. */
export interface AssumedReplicas {
  readonly replicas: number
  readonly source: "option" | "file" | "default"
}

/**
 * The nodes' shares of the hash ring, and the effect of the change of nodes or replicas that the user has entered.
 * Without a change, `moves` is empty.
 */
export interface Plan extends Change {
  readonly placement: Placement
  readonly assumed: AssumedReplicas
  /** The largest node's share of the keys divided by the mean share, after the change. */
  readonly imbalance: number
  readonly evenness: ReadonlyArray<Evenness>
  /** The nodes that get hardly any keys, after the change; null if there is none. */
  readonly starved: Starved | null
}

export interface Stores {
  readonly stores: ReadonlyArray<StoreSummary>
  /** A sentence that explains the numbers, or says why there are none. */
  readonly note: string
  /** Whether reading the programs' statistics from the servers has failed. */
  readonly isUnread: boolean
}

/**
 * An entry as its store sees it. It is `distrusted` if its server may have missed a removal. An entry of `PgCache` is
 * `unconfirmed` until its TTL ends, because only PostgreSQL could tell whether it is valid.
 */
export interface ShownEntry {
  readonly state: "fresh" | "stale" | "ended" | "distrusted" | "unconfirmed"
  readonly lines: ReadonlyArray<readonly [name: string, text: string]>
}

export interface KeyLookup {
  readonly found: boolean
  /** Where the key was looked up, such as "on HOST:PORT.". The page shows it after "Found" or "Not found". */
  readonly where: string
  /** Which servers are down and what that means for this answer, each without its final full stop. */
  readonly notes: ReadonlyArray<string>
  /** What is stored, as indented JSON. It is empty where nothing was found. */
  readonly value: string
  /** Whether the stored JSON is an envelope, which wraps the cached value together with data such as its expiry. */
  readonly isEnvelope: boolean
  /** A key has an entry for each version of its store's schema. */
  readonly entries: ReadonlyArray<ShownEntry>
}

/** The result of a write or an invalidation. */
export interface Written {
  readonly result: string
  /** An explanation for the user, such as why an invalidation found nothing or could not be confirmed. */
  readonly note?: string | null
}
