/** One cached list of posts on Redis, read through this package or by hand. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Schema from "effect/Schema"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { Redis as IoRedis } from "ioredis"
import { host, optionsOfRedis } from "../calls/Place.ts"
import { taught } from "../service/caches/taught.ts"

const Posts = Schema.Array(
  Schema.Struct({ id: Schema.Int, title: Schema.String, author: Schema.String, written: Schema.DateFromString })
)

export type Posts = typeof Posts.Type

/** Each list has so many authors of its own, and a tag for each. */
export const authors = 50

const tagOf = (list: number, author: number) => `user:${list * authors + author}`

export interface Reader {
  readonly read: (list: number, load: () => Posts) => Promise<Posts>
  /** Does what a write to one of the list's authors would. */
  readonly invalidate: (list: number) => Promise<unknown>
}

/** With a `capacity`, it has a near cache with the guide's other settings. */
export const ofPackage = (port: number, capacity: number | undefined): Reader => {
  const client = Redis.layer(optionsOfRedis(port))
  const runtime = ManagedRuntime.make<GhostDB, unknown>(
    capacity === undefined ? client : Layer.provide(NearCache.layer({ ...taught, capacity }), client)
  )
  const store = GhostDB.store("posts", Posts, {
    key: Schema.Int,
    ttl: "1 hour",
    readTimeout: "10 seconds",
    tags: (_, list) => Array.from({ length: authors }, (_, author) => tagOf(list, author))
  })
  return {
    read: (list, load) => runtime.runPromise(store.getOrElse(list, Effect.sync(load))),
    invalidate: (list) => runtime.runPromise(GhostDB.expireTags(tagOf(list, 0)))
  }
}

export const byHand = (port: number): Reader => {
  const redis = new IoRedis({ host, port })
  const decode = Schema.decodeUnknownSync(Posts)
  const encode = Schema.encodeSync(Posts)
  return {
    read: async (list, load) => {
      const text = await redis.get(`posts:${list}`)
      if (text !== null) return decode(JSON.parse(text))
      const posts = load()
      await redis.set(`posts:${list}`, JSON.stringify(encode(posts)), "EX", 3600)
      return posts
    },
    invalidate: (list) => redis.del(`posts:${list}`)
  }
}
