import { describe, expect, it } from "@effect/vitest"
import { Config, Effect, Layer, Option, Redacted } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { Redis as Client, Cluster } from "ioredis"
import { isInstalled } from "../programs.ts"
import { freePort, start } from "../servers.ts"

const url = "redis://127.0.0.1:1"
const at = { host: "127.0.0.1", port: 1 }
const lazy = { lazyConnect: true }
const keyPrefix = "a:"

const refusal = /keyPrefix "a:" is not applied.*To keep the entries.*give the layer prefix: "a:ghostdb:"/

describe("a keyPrefix of ioredis", () => {
  it.effect.each<[string, Redis.RedisOptions]>([
    ["of a client", { client: new Client({ ...at, ...lazy, keyPrefix }) }],
    ["in a client's URL", { client: new Client(`${url}?keyPrefix=a:`, lazy) }],
    ["of a client of Sentinels", { client: new Client({ ...lazy, keyPrefix, sentinels: [at], name: "main" }) }],
    ["of a Cluster", { client: new Cluster([at], { ...lazy, keyPrefix }) }],
    ["of a Cluster's nodes", { client: new Cluster([at], { ...lazy, redisOptions: { keyPrefix } }) }],
    ["in a URL", { url: Redacted.make(`${url}?keyPrefix=a:`) }],
    ["in a later URL", { url: [`${url}?keyPrefix=ghostdb:`, `${url}?keyPrefix=a:`], cluster: true }],
    ["among options that are shared with ioredis", { url, ...{ keyPrefix } }]
  ])("%s stops the layer, unless the prefix begins with it", ([, options]) =>
    Effect.gen(function* () {
      expect(yield* Effect.catchDefect(Redis.make(options), (defect) => Effect.succeed(`${defect}`))).toMatch(refusal)
      const configured = Layer.build(Redis.layerConfig(Config.succeed(options)))
      expect((yield* Effect.flip(configured)).message).toMatch(refusal)
      expect(Redis.problemOf({ ...options, prefix: "a:ghostdb:" }) ?? "").not.toContain('keyPrefix "a:"')
    })
  )

  it.live.skipIf(!isInstalled)("has one remedy that keeps the stored entries, and one that keeps apart", () =>
    Effect.gen(function* () {
      const { port } = yield* start(yield* freePort)
      const client = new Client({ ...at, ...lazy, port, keyPrefix })
      yield* (yield* Redis.make({ url: `redis://127.0.0.1:${port}` })).put("session", 1)
      const owner = yield* Redis.make({ client: client.duplicate({ keyPrefix: "" }) })
      const other = yield* Redis.make({ client, prefix: "a:ghostdb:" })
      expect([yield* owner.get("session"), yield* other.get("session")]).toEqual([Option.some(1), Option.none()])
    })
  )
})
