/**
 * Channels that tell near caches which keys other processes have written: {@link throughNodes}, or one of your own,
 * such as a message broker.
 */

import * as Effect from "effect/Effect"
import * as PubSub from "effect/PubSub"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Invalidation, Invalidations } from "../core/backend/Channel.ts"
import * as Service from "../core/backend/Service.ts"
import { type GhostDB, tag } from "../GhostDB.ts"
import * as ThroughNodes from "./ThroughNodes.ts"

export type { Invalidation, Invalidations } from "../core/backend/Channel.ts"

/**
 * A channel that needs nothing but the nodes of the `GhostDB` provided.
 *
 * - Nodes of this package tell of each write of any client as it happens, on one more connection to each. A near cache
 *   is a few milliseconds late, and never more than a second: it holds nothing while a live node is silent, and drops
 *   everything when a node dies, returns, is added or removed.
 * - GhostDB's Go servers, older nodes, gateways and Redis cannot tell. There, near caches with this channel tell each
 *   other of their writes, in one entry that each reads ten times a second. They see other writes when their `ttl`
 *   ends: those of other programs, and the last ones of a process that is killed or cannot reach that entry's node. On
 *   Redis, `Redis.invalidations` is better.
 *
 * Making it waits for the first replies, for a second at most.
 *
 * @example
 * import { Layer } from "effect"
 * import { GhostDBLive, Invalidations, NearCache } from "effect-ghostdb"
 *
 * const layer = NearCache.layer({
 *   capacity: 100_000,
 *   maxBytes: 16_000_000,
 *   ttl: "1 hour",
 *   consistent: false,
 *   invalidations: Invalidations.throughNodes
 * }).pipe(
 *   Layer.provide(GhostDBLive("gdb.conf"))
 * )
 *
 * @category constructors
 * @since 0.1.0
 */
export const throughNodes: Effect.Effect<Invalidations, never, GhostDB | Scope.Scope> = Effect.flatMap(tag, (db) =>
  ThroughNodes.make(Service.backendOf(db))
)

/**
 * A channel within this process, for several near caches in it, and for tests.
 *
 * @example
 * import { Effect, Layer } from "effect"
 * import { GhostDBTest, Invalidations, NearCache } from "effect-ghostdb"
 *
 * const layer = Layer.unwrap(
 *   Effect.map(Invalidations.inProcess, (invalidations) =>
 *     NearCache.layer({ capacity: 1000, maxBytes: 1_000_000, ttl: 60, consistent: false, invalidations })
 *   )
 * ).pipe(Layer.provide(GhostDBTest))
 *
 * @category constructors
 * @since 0.1.0
 */
export const inProcess: Effect.Effect<Invalidations> = Effect.map(PubSub.unbounded<Invalidation>(), (pubsub) => ({
  publish: (invalidation) => Effect.asVoid(PubSub.publish(pubsub, invalidation)),
  stream: Stream.fromPubSub(pubsub)
}))
