/** A consistent near cache takes its channel from the client, on every form of Redis. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Layer, Redacted, type Scope } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { expectConsistent } from "../../near/client-channel.contract.ts"
import { recorder } from "../../support/recorder.ts"
import { until } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, masters, sentinelOf, start, urlOf } from "../servers.ts"
import { patient } from "../troubles.ts"

const oneServer = Effect.flatMap(freePort, start)

const forms: Record<string, Effect.Effect<Redis.RedisOptions, unknown, Scope.Scope>> = {
  "a URL with a database and a prefix": Effect.map(oneServer, (server) => ({
    url: `${urlOf(server)}/3`,
    prefix: "shop:"
  })),
  "a client of ioredis": Effect.map(oneServer, ({ client }) => ({ client })),
  "a password that is renewed": Effect.gen(function* () {
    const server = yield* oneServer
    yield* call(server, "config", "SET", "requirepass", "secret")
    return { url: urlOf(server), password: Effect.succeed(Redacted.make("secret")) }
  }),
  Sentinel: Effect.gen(function* () {
    return { url: urlOf(yield* sentinelOf((yield* oneServer).port)), sentinel: "main" }
  }),
  Cluster: Effect.map(masters([8000, 16_383]), ({ options }) => options)
}

describe.skipIf(!isInstalled)("a consistent near cache without further options", () => {
  it.effect.each(Object.entries(forms))("listens to Redis by %s", ([, form]) => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      const client = Redis.make({ ...(yield* form), ...patient })
      yield* expectConsistent(yield* client, yield* client)
      expect(lines).toEqual([])
    }).pipe(Effect.provide(layer))
  })

  it.live("serves nothing from memory where INFO does not show Redis itself, and says so once", () => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      const server = yield* oneServer
      yield* call(server, "acl", "setuser", "app", "on", ">secret", "~*", "&*", "+@all", "-info")
      const client = Redis.layer({ url: urlOf(server), username: "app", password: Redacted.make("secret"), ...patient })
      const near = yield* Layer.build(Layer.provide(NearCache.layer({ capacity: 10 }), client))
      const db = Context.get(near, GhostDB)
      const warnings = () => lines.filter(({ text }) => /a proxy may answer.*consistent: false/.test(text))
      yield* db.put("role", "admin")
      yield* until(Effect.map(db.get("role"), () => warnings().length > 0))
      yield* Effect.all([db.get("role"), db.get("role")])
      expect(yield* Context.get(near, NearCache).stats).toMatchObject({ hits: 0, confirmations: 0 })
      expect(warnings()).toHaveLength(1)
    }).pipe(Effect.provide(layer))
  })
})
