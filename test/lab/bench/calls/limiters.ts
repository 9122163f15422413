/** Effect's rate limiter, and its own store on Redis. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { layer, layerStoreRedis } from "effect/persistence/RateLimiter"
import * as Redis from "effect/persistence/Redis"
import { Redis as Client } from "ioredis"

export { RateLimiter } from "effect/persistence/RateLimiter"

export const onRedis = (host: string, port: number) => {
  const client = new Client({ host, port, enableAutoPipelining: true })
  const unused = Effect.die("a rate limiter only sends commands")
  // `call` would bypass the automatic pipelining.
  const send = <A>(name: string, ...args: ReadonlyArray<string>) =>
    Effect.promise<A>(() => Reflect.get(client, name.toLowerCase()).apply(client, args))
  const redis = Layer.effect(Redis.Redis, Redis.make({ send, subscribe: () => unused, connect: unused }))
  return layer.pipe(Layer.provide(layerStoreRedis()), Layer.provide(redis))
}
