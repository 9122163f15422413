/** The versions of keys on Redis, where the script of a write removes them. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Layer, Option, Schema } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import type { RedisOptions } from "effect-ghostdb/Redis"
import * as KeyNames from "../../../src/redis/connection/KeyNames.ts"
import { slotOf } from "../../../src/redis/servers/ClusterRoute.ts"
import { innerKeysContract } from "../../cache/tags/inner-keys.contract.ts"
import { inProcess } from "../../support/clusters.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, idOf, masters, meet, type Server, start, urlOf } from "../servers.ts"
import { shared } from "../shared.ts"
import { processOf } from "../troubles.ts"

const clientOf = (options: RedisOptions) => Effect.map(processOf(options), ({ db }) => db)

const processesOn = Effect.fnUntraced(function* (kind: "server" | "cluster") {
  const [port = 0] = yield* shared(kind)
  const options = { url: urlOf({ port }), cluster: kind === "cluster", prefix: `${crypto.randomUUID()}:` }
  return { reader: yield* clientOf(options), writer: yield* clientOf(options) }
})

const withNearCache = Effect.flatMap(processesOn("server"), ({ reader, writer }) =>
  Effect.map(inProcess(reader)(Layer.build(NearCache.layer({ capacity: 1000 }))), (near) => ({
    reader: Context.get(near, GhostDB),
    writer
  }))
)

describe.skipIf(!isInstalled)("on a server", () => innerKeysContract(processesOn("server")))
describe.skipIf(!isInstalled)("in a Cluster", () => innerKeysContract(processesOn("cluster")))
describe.skipIf(!isInstalled)("in a consistent near cache", () => innerKeysContract(withNearCache))

describe.skipIf(!isInstalled)("where no script reaches the version, a removal still ends the outer entry", () => {
  const names = GhostDB.store("name", Schema.String, { ttl: "1 hour" })
  const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour" })
  const page = pages.getOrElse("7", names.getOrElse("7", Effect.succeed("Ann")))
  const aroundRemoval = Effect.all([pages.get("7"), names.delete("7"), pages.get("7")])
  const expected = [Option.some("Ann"), "REMOVED", Option.none()]

  const key = "ghostdb:name:7"
  for (const [moved, name] of Object.entries({ key, version: KeyNames.ofVersion(key) })) {
    it.live(`in a slot of which only the ${moved} has moved`, () =>
      Effect.gen(function* () {
        const { options, servers } = yield* masters([16_383, 16_383])
        const [source, target] = servers as [Server, Server]
        yield* meet(target, [source])
        const run = inProcess(yield* clientOf(options))
        yield* run(page)
        yield* call(target, "cluster", "SETSLOT", slotOf(key), "IMPORTING", yield* idOf(source))
        yield* call(source, "cluster", "SETSLOT", slotOf(key), "MIGRATING", yield* idOf(target))
        expect(yield* call(source, "migrate", "127.0.0.1", target.port, name, 0, 60_000)).toBe("OK")
        expect(yield* run(aroundRemoval)).toEqual(expected)
      })
    )
  }

  it.live("for a user without scripts", () =>
    Effect.gen(function* () {
      const server = yield* Effect.flatMap(freePort, start)
      const run = inProcess(yield* clientOf({ url: urlOf(server) }))
      yield* run(page)
      yield* call(server, "acl", "SETUSER", "default", "-eval", "-evalsha")
      expect(yield* run(aroundRemoval)).toEqual(expected)
    })
  )
})
