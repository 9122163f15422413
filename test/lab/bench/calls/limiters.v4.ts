/** `limiters.ts` for Effect 4, whose store takes a service that sends commands. */
import * as Effect from "effect4/Effect"
import * as Layer from "effect4/Layer"
import { layer, layerStoreRedis } from "effect4/persistence/RateLimiter"
import * as Redis from "effect4/persistence/Redis"
import { Redis as Client } from "ioredis"

export { RateLimiter } from "effect4/persistence/RateLimiter"

export const onRedis = (host: string, port: number) => {
  const client = new Client({ host, port, enableAutoPipelining: true })
  const unused = Effect.die("a rate limiter only sends commands")
  // `call` would bypass the automatic pipelining.
  const send = <A>(name: string, ...args: ReadonlyArray<string>) =>
    Effect.promise<A>(() => Reflect.get(client, name.toLowerCase()).apply(client, args))
  const redis = Layer.effect(Redis.Redis, Redis.make({ send, subscribe: () => unused, connect: unused }))
  return layer.pipe(Layer.provide(layerStoreRedis()), Layer.provide(redis))
}
