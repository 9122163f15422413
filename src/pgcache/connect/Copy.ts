/**
 * A small pool with the application's settings, so that `PgCache.layer` does not queue behind the application's
 * queries.
 */
import type * as Effect from "effect/Effect"
import type { Pool } from "../../tables/connection/Pool.ts"

export interface PoolCopy {
  /** It connects at its first query. */
  readonly pool: Pool
  /** Whether the application's client has only one connection. Its server may be a PGlite, which takes no second. */
  readonly isOriginalSingle: boolean
  /** Closes each connection once its query has ended. */
  readonly close: Effect.Effect<void>
}

/** The limits of a copy's connections, in seconds. Tests change them. */
export const limits = {
  /** Connections are replaced after this, since one that stayed on a former primary would hear of no change. */
  lifetime: 60,
  /** The timeout for connecting, if a pool of pg sets none. An unanswered attempt would occupy the pool for ever. */
  connect: 10
}
