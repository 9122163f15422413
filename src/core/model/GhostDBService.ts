/** The interface of the `GhostDB` service: its commands, and the types of their answers. */
import type * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import type * as Stream from "effect/Stream"
import type { Ring } from "../ring/Ring.ts"
import type { KeyError, NoMoreServers } from "./GhostDBError.ts"
import type { Json, Storable } from "./Json.ts"
import type { Metrics, SnitchMetrics, WatchdogMetrics } from "./Metrics.ts"
import type { Topology } from "./Topology.ts"
import type { Ttl } from "./Ttl.ts"

/**
 * The answer to a `put` or an `add`.
 *
 * @category models
 * @since 0.1.0
 */
export type StoreResult = "STORED" | "NOT_STORED"

/**
 * The answer to a `delete`.
 *
 * @category models
 * @since 0.1.0
 */
export type DeleteResult = "REMOVED" | "NOT_FOUND"

/**
 * The answer to a `flush`: `ERR_FLUSH` if any node was not emptied.
 *
 * @category models
 * @since 0.1.0
 */
export type FlushResult = "FLUSHED" | "ERR_FLUSH"

/**
 * The commands on one key, which decorators of the service usually change.
 *
 * @category models
 * @since 0.1.0
 */
export interface DataCommands {
  /** The value of a key, none on a miss. A stored `null` is `Option.some(null)`. */
  readonly get: (key: string) => Effect.Effect<Option.Option<Json>, NoMoreServers | KeyError>
  /**
   * Stores a value, and replaces one that is there. `NOT_STORED` if the request is larger than `maxRequestBytes`, or
   * than the nodes' 4 MiB: the old value is then removed.
   *
   * A value that JSON would change, such as one with `NaN`, a `Map` or a cycle, is a defect.
   *
   * @param ttl default -1: the entry never expires
   */
  readonly put: <A>(key: string, value: Storable<A>, ttl?: Ttl) => Effect.Effect<StoreResult, NoMoreServers | KeyError>
  /**
   * Stores a value if the key has none; `NOT_STORED` if it has.
   *
   * If the reply is lost, the retry reports the first outcome. Only on GhostDB's Go servers can it answer `NOT_STORED`
   * because of the caller's own value.
   *
   * @param ttl default -1: the entry never expires
   */
  readonly add: <A>(key: string, value: Storable<A>, ttl?: Ttl) => Effect.Effect<StoreResult, NoMoreServers | KeyError>
  /** Removes a key. `NOT_FOUND` if it had no value. */
  readonly delete: (key: string) => Effect.Effect<DeleteResult, NoMoreServers | KeyError>
}

/**
 * The commands. Each ends within `deadline`, and none fails because one node is down.
 *
 * @category models
 * @since 0.1.0
 */
export interface GhostDBService extends DataCommands {
  /**
   * Empties every live node, for all clients; a raft cluster through its leader. `ERR_FLUSH` if any node was not
   * emptied, even one that is down.
   */
  readonly flush: Effect.Effect<FlushResult, NoMoreServers>
  /**
   * Asks every configured node, the dead ones included, and lists those that answer, in the order of the nodes file.
   */
  readonly ping: Effect.Effect<ReadonlyArray<string>>
  /**
   * The number of entries in a node; none if the node is not in the cluster or is a v1 server. For a raft member it is
   * the leader's number: all members hold the same entries.
   */
  readonly nodeSize: (node: string) => Effect.Effect<Option.Option<number>, NoMoreServers>
  /**
   * The leader of a raft cluster, by a new search; none while there is no leader, and in clusters of v1 and v2 nodes.
   */
  readonly leader: Effect.Effect<Option.Option<string>>
  /** System metrics of each live node: memory, collections, goroutines. */
  readonly getSnitchMetrics: Effect.Effect<Metrics<SnitchMetrics>, NoMoreServers>
  /** Application metrics of each live node: requests and their outcomes. Empty for raft nodes, which have none. */
  readonly getWatchdogMetrics: Effect.Effect<Metrics<WatchdogMetrics>, NoMoreServers>
  /** The live and the dead nodes now, then each change. Ends with the layer's scope or its consumer. */
  readonly topology: Stream.Stream<Topology>
  /**
   * Reads the `Ref` in which the layer keeps its current ring. A service without a ring, as on Redis, leaves it out.
   *
   * @since 0.5.0
   */
  readonly ring?: Effect.Effect<Ring> | undefined
}
