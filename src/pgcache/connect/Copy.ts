/** A copy of the application's client: a small pool with the same settings, which only the layer uses. */
import type * as Effect from "effect/Effect"
import type { Pool } from "../../tables/connection/Pool.ts"

export interface Copy {
  /** It connects at its first query. */
  readonly pool: Pool
  /** Whether the application's client has only one connection. */
  readonly isOfOne: boolean
  /** Closes each connection once its query has ended. */
  readonly close: Effect.Effect<void>
}

/** In seconds. Tests change them. */
export const limits = {
  /** A connection that stayed on a replaced primary would hear of no change. */
  lifetime: 60,
  /** For a pool of pg that sets no such limit. An attempt without an answer would keep its place for ever. */
  connect: 10
}
