import type { Layer } from "effect"
import type { RateLimiter } from "effect/persistence"
import type { GhostDB } from "effect-ghostdb"
import * as GhostDBRateLimiter from "effect-ghostdb/RateLimiter"
import { expectTypeOf, it } from "vitest"

it("the layers of a rate limiter need a client, and take a prefix only", () => {
  expectTypeOf(GhostDBRateLimiter.layer()).toEqualTypeOf<Layer.Layer<RateLimiter.RateLimiter, never, GhostDB>>()
  expectTypeOf(GhostDBRateLimiter.layerStore({ prefix: "a" })).toEqualTypeOf<
    Layer.Layer<RateLimiter.RateLimiterStore, never, GhostDB>
  >()
  // @ts-expect-error the prefix is an option
  GhostDBRateLimiter.layer("a")
  // @ts-expect-error the limit belongs to a call
  GhostDBRateLimiter.layer({ limit: 20 })
})
