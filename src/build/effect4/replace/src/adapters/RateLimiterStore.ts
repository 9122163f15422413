/**
 * Shared limits in the form of Effect's store. Replaced because that of Effect 4 has other errors, tells the time since
 * a bucket's refill, and learns limits from the replies of an `HttpClient`, which each process does by itself here.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RateLimiter from "effect/persistence/RateLimiter"
import type { CountError } from "./RateCounts.js"
import * as RateLimits from "./RateLimits.js"

const storeError = (cause: CountError) =>
  new RateLimiter.RateLimiterError({ reason: new RateLimiter.RateLimitStoreError({ message: cause.message, cause }) })

export const make = Effect.fnUntraced(function* (prefix: string) {
  const { fixedWindow, tokenBucket } = yield* RateLimits.make({ prefix, restsWhenFull: true })
  const inMemory = yield* Layer.build(Layer.fresh(RateLimiter.layerStoreMemory))
  return RateLimiter.RateLimiterStore.of({
    ...Context.get(inMemory, RateLimiter.RateLimiterStore),
    fixedWindow: (request) => Effect.mapError(fixedWindow(request), storeError),
    tokenBucket: (request) => Effect.mapError(tokenBucket(request), storeError)
  })
})
