/** Effect's rate limiter, and its own store on Redis. */
import { layer } from "@effect/experimental/RateLimiter"
import { layerStore } from "@effect/experimental/RateLimiter/Redis"
import * as Layer from "effect/Layer"

export { RateLimiter } from "@effect/experimental/RateLimiter"

export const onRedis = (host: string, port: number) =>
  Layer.provide(layer, layerStore({ host, port, enableAutoPipelining: true }))
