/**
 * Wraps the shared rate limits as Effect's `RateLimiterStore`. Replaced because the store of Effect 4 has other errors,
 * reports the time since a bucket's refill, and learns limits from the replies of an `HttpClient`. Those learned limits
 * are not shared: each process keeps its own in memory.
 */
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RateLimiter from "effect/persistence/RateLimiter"
import type { CountError } from "./RateCounts.ts"
import * as RateLimits from "./RateLimits.ts"

const storeError = (cause: CountError) =>
  new RateLimiter.RateLimiterError({ reason: new RateLimiter.RateLimitStoreError({ message: cause.message, cause }) })

/**
 * Finds out which kind of fixed window Effect has. Since Effect 4.1.3, the first token opens a window of the full
 * length; before, each token made it longer. Effect's own store shows which of the two contracts the installed version
 * has.
 */
const windowOf = (store: RateLimiter.RateLimiterStore["Service"]) =>
  store.fixedWindow({ key: "", tokens: 1, refillRate: Duration.seconds(1), limit: 2 }).pipe(
    Effect.map(([, ttl]) => (ttl > 1500 ? ("window" as const) : ("growingWindow" as const))),
    Effect.orDie
  )

export const make = Effect.fnUntraced(function* (prefix: string) {
  const inMemory = Context.get(
    yield* Layer.build(Layer.fresh(RateLimiter.layerStoreMemory)),
    RateLimiter.RateLimiterStore
  )
  const window = yield* windowOf(inMemory)
  const { fixedWindow, tokenBucket } = yield* RateLimits.make({ prefix, window, bucket: "restingBucket" })
  return RateLimiter.RateLimiterStore.of({
    ...inMemory,
    fixedWindow: (request) => Effect.mapError(fixedWindow(request), storeError),
    tokenBucket: (request) => Effect.mapError(tokenBucket(request), storeError)
  })
})
