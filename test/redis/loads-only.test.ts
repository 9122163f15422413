import { assert, describe, it } from "@effect/vitest"
import { Effect, Logger, Option, Schema } from "effect"
import { GhostDB, Transactions } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { jobsContract } from "../cache/context/jobs.contract.ts"
import { loadsOnlyContract } from "../cache/removals/loads-only.contract.ts"
import { uncommittedPutsContract } from "../cache/transactions/uncommitted-puts.contract.ts"
import { inProcess } from "../support/clusters.ts"
import { patient } from "../support/patient.ts"
import { untrackedTransaction } from "../support/untracked.ts"
import { isInstalled } from "./programs.ts"
import { call, freePort, keysOf, start, urlOf } from "./servers.ts"

const twoProcesses = Effect.gen(function* () {
  const server = yield* Effect.flatMap(freePort, start)
  const connect = Redis.make({ url: urlOf(server), ...patient })
  return { server, clients: [yield* connect, yield* connect] as const }
})

describe.skipIf(!isInstalled)("on Redis", () => {
  loadsOnlyContract(Effect.map(twoProcesses, ({ clients }) => clients))

  describe("a put in an untracked transaction", () =>
    uncommittedPutsContract(Effect.map(twoProcesses, ({ clients }) => clients)))

  describe("a write outside any namespace", () =>
    jobsContract(
      Effect.map(Effect.flatMap(freePort, start), (server) => Redis.make({ url: urlOf(server), ...patient }))
    ))

  it.live("an untracked removal of plain JSON leaves its key free for other programs, also after a rollback", () =>
    Effect.gen(function* () {
      const { clients, server } = yield* twoProcesses
      const here = inProcess(clients[0])
      const exists = (key: string) => call(server, "exists", `ghostdb:${key}`)
      const foreign = Effect.all([exists("a"), call(server, "set", "ghostdb:a", "7", "NX")])
      assert.deepStrictEqual(yield* here(untrackedTransaction()(Effect.andThen(GhostDB.delete("a"), foreign))), [
        0,
        "OK"
      ])
      assert.deepStrictEqual(yield* keysOf(server), ["ghostdb:a"])
      yield* here(Effect.flip(untrackedTransaction()(Effect.andThen(GhostDB.delete("a"), Effect.fail("rollback")))))
      assert.strictEqual(yield* exists("a"), 0)
    }).pipe(Effect.scoped)
  )

  const rows = GhostDB.store("row", Schema.String, {
    ttl: "1 hour",
    readTimeout: "1 minute",
    tags: ["all"],
    clearable: true
  })
  type Act = Effect.Effect<unknown, unknown, GhostDB>
  const ways = Object.entries<(removal: Act) => Act>({
    alone: (removal) => removal,
    tracked: (removal) => Transactions.around(removal),
    untracked: (removal) => untrackedTransaction()(removal)
  })

  it.live.each(
    Object.entries<Act>({
      delete: rows.delete("a"),
      keepStale: rows.expire("a", { keepStale: true }),
      expireTags: GhostDB.expireTags(["all"]),
      clear: rows.clear
    })
  )("a full server takes %s, on both sides of a tenant's border", ([, removal]) =>
    Effect.gen(function* () {
      const { clients, server } = yield* twoProcesses
      const here = inProcess(clients[0])
      const sides = [GhostDB.withNamespace("acme"), <A, E, R>(effect: Effect.Effect<A, E, R>) => effect] as const
      const onBoth = <A, E>(effect: Effect.Effect<A, E, GhostDB>) => here(Effect.all([sides[0](effect), effect]))
      for (const [name, within] of ways) {
        for (const side of sides) {
          yield* onBoth(rows.getOrElse("a", Effect.succeed("old")))
          yield* call(server, "config", "set", "maxmemory", "1")
          yield* here(side(within(Effect.andThen(removal, rows.delete("absent")))))
          assert.deepStrictEqual(yield* onBoth(rows.get("a")), [Option.none(), Option.none()], name)
          yield* call(server, "config", "set", "maxmemory", "0")
        }
      }
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([])))
  )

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
