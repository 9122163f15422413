/**
 * Wraps the shared rate limits as Effect's `RateLimiterStore`. The limits that such a store learns from the replies of
 * an `HttpClient` are not shared: each process keeps its own in memory.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RateLimiter from "effect/persistence/RateLimiter"
import type { CountError } from "./RateCounts.ts"
import * as RateLimits from "./RateLimits.ts"

const storeError = (cause: CountError) =>
  new RateLimiter.RateLimiterError({ reason: new RateLimiter.RateLimitStoreError({ message: cause.message, cause }) })

export const make = Effect.fnUntraced(function* (prefix: string) {
  const inMemory = Context.get(
    yield* Layer.build(Layer.fresh(RateLimiter.layerStoreMemory)),
    RateLimiter.RateLimiterStore
  )
  const { fixedWindow, tokenBucket } = yield* RateLimits.make(prefix)
  return RateLimiter.RateLimiterStore.of({
    ...inMemory,
    fixedWindow: (request) => Effect.mapError(fixedWindow(request), storeError),
    tokenBucket: (request) => Effect.mapError(tokenBucket(request), storeError)
  })
})
