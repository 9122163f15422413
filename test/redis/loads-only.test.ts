import { assert, describe, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { loadsOnlyContract } from "../cache/removals/loads-only.contract.ts"
import { inProcess } from "../support/clusters.ts"
import { patient } from "../support/patient.ts"
import { isInstalled } from "./programs.ts"
import { call, freePort, start, urlOf } from "./servers.ts"

const twoProcesses = Effect.gen(function* () {
  const server = yield* Effect.flatMap(freePort, start)
  const connect = Redis.make({ url: urlOf(server), ...patient })
  return { server, clients: [yield* connect, yield* connect] as const }
})

describe.skipIf(!isInstalled)("on Redis", () => {
  loadsOnlyContract(Effect.map(twoProcesses, ({ clients }) => clients))

  it.live("a tag of the value ends a first load, although the server has evicted the version of its expiry", () =>
    Effect.gen(function* () {
      const { clients, server } = yield* twoProcesses
      const [here, there] = [inProcess(clients[0]), inProcess(clients[1])]
      const users = GhostDB.store("user", Schema.String, {
        ttl: "1 hour",
        readTimeout: "1 minute",
        tags: (_) => ["team"]
      })
      const evicted = Effect.flatMap(call(server, "keys", "*tag:team"), (keys) => call(server, "del", String(keys)))
      const overtaken = Effect.as(Effect.andThen(there(GhostDB.expireTags(["team"])), evicted), "old")
      const loads = [overtaken, Effect.succeed("new"), Effect.succeed("miss")]
      assert.deepStrictEqual(yield* here(Effect.forEach(loads, (load) => users.getOrElse("1", load))), [
        "old",
        "new",
        "new"
      ])
    }).pipe(Effect.scoped)
  )
})
