/** Effect's rate limiter, and its own store on Redis. */
import * as Layer from "effect/Layer"
import * as RateLimiter from "effect/persistence/RateLimiter"

export { RateLimiter } from "effect/persistence/RateLimiter"

export const onRedis = (host: string, port: number) =>
  Layer.provide(RateLimiter.layer, layerStore({ host, port, enableAutoPipelining: true }))
