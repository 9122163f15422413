/** Effect's `RateLimiter` with limits that hold for all processes together, on any `GhostDB`. */

import * as Layer from "effect/Layer"
import * as RateLimiter from "effect/persistence/RateLimiter"
import type { GhostDB } from "../GhostDB.ts"
import * as RateLimiterStore from "./RateLimiterStore.ts"

/**
 * The options of a `RateLimiter` on GhostDB.
 *
 * @category options
 * @since 0.1.0
 */
export interface RateLimiterOptions {
  /** Separates the limits of programs that use the same keys. Default: nothing. */
  readonly prefix?: string | undefined
}

/**
 * The store of Effect's `RateLimiter`, shared by all processes. Both algorithms answer as with Effect's store in
 * memory.
 *
 * - Redis and this package's nodes count by their own clock, in one round trip. Calls of a process on one key at the
 *   same time share a request. The cost does not depend on the limit.
 * - On GhostDB's Go servers, on earlier nodes, and where scripts are forbidden, each process counts by its own `Clock`.
 *   A call that takes tokens then needs four round trips, and two more whenever another process is first.
 * - The counts are entries of a cache: if servers lose them (a restart, a failover, full memory, `flush`), their tokens
 *   can be taken again. GhostDB's servers of versions 1 and 2 may rarely give tokens twice: their `add` is not atomic.
 * - An outage is a `RateLimitStoreError`, and the call's tokens may be taken. If the client fails open, calls pass.
 *
 * @category layers
 * @since 0.1.0
 */
export const layerStore = ({
  prefix = ""
}: RateLimiterOptions = {}): Layer.Layer<RateLimiter.RateLimiterStore, never, GhostDB> =>
  Layer.effect(RateLimiter.RateLimiterStore, RateLimiterStore.make(prefix))

/**
 * Effect's `RateLimiter` on {@link layerStore}.
 *
 * @example
 * import { RateLimiter } from "effect/persistence"
 * import { Effect, Layer } from "effect"
 * import { GhostDBLive } from "effect-ghostdb"
 * import * as GhostDBRateLimiter from "effect-ghostdb/RateLimiter"
 *
 * const search = Effect.gen(function* () {
 *   const limiter = yield* RateLimiter.RateLimiter
 *   yield* limiter.consume({ key: "search:ada", limit: 20, window: "1 minute" })
 * }).pipe(Effect.provide(Layer.provide(GhostDBRateLimiter.layer(), GhostDBLive("gdb.conf"))))
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options?: RateLimiterOptions): Layer.Layer<RateLimiter.RateLimiter, never, GhostDB> =>
  // Effect memoizes its layer, so without `Layer.fresh` two calls would share one limiter, with the first prefix.
  Layer.provide(Layer.fresh(RateLimiter.layer), layerStore(options))
