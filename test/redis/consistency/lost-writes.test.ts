/** What a server may have lost is never answered with what it replaced, and nothing else is removed. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB, type GhostDBService } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { Cluster, Command } from "ioredis"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"
import { isInstalled } from "../programs.ts"
import { call, countKeys, freePort, keysOf, masters, moveSlot, restart, type Server, start } from "../servers.ts"

const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

const keys = Array.from({ length: 300 }, (_, i) => `session ${i}`)

/** Kills a server that has just saved what it holds, and starts it again. */
const crash = (server: Server) => {
  server.client.disconnect()
  server.child.kill("SIGKILL")
  return restart(server)
}

const save = ({ client }: Server) => Effect.promise(() => client.save())

const numberOf = async (client: Server["client"], field: string) =>
  Number(new RegExp(`${field}:(\\d+)`).exec(await client.info())?.[1])

/** Passes time in which the server answers. A reply to the get follows that to the client's own probe. */
const passSeconds = (db: GhostDBService, seconds: number) =>
  Effect.replicateEffect(Effect.andThen(TestClock.adjust("1 second"), db.get("any")), seconds, { discard: true })

/** The last second in which the loss of a write is repaired, although the server has answered all the time. */
const stillAtRisk = 19

for (const [rights, user] of [
  ["any user", ["app", "on", "nopass", "~*", "+@all"]],
  ["a user who may not ask for INFO", ["app", "on", "nopass", "~*", "+@all", "-info"]]
] as const) {
  describe.skipIf(!isInstalled)(`a server, for ${rights}`, () => {
    const connected = Effect.gen(function* () {
      const server = yield* start(yield* freePort, "--user", ...user)
      const db = yield* Redis.make({ url: `redis://app:any@127.0.0.1:${server.port}`, ...patient })
      return { db, server }
    })

    it.live("keeps what was written before the connection was lost", () =>
      Effect.gen(function* () {
        const { db, server } = yield* connected
        const { client } = server
        yield* Effect.forEach(keys, (key) => db.put(key, key), { concurrency: "unbounded" })
        yield* db.add("session 0", "refused")
        yield* db.delete("session 1")
        const before = yield* Effect.promise(() => numberOf(client, "total_connections_received"))
        yield* Effect.promise(() => client.call("client", "KILL", "TYPE", "normal", "SKIPME", "yes"))
        yield* Effect.repeat(
          Effect.promise(() => numberOf(client, "total_connections_received")),
          { until: (connections) => connections > before }
        )
        const found = yield* Effect.forEach(keys, (key) => db.get(key), { concurrency: "unbounded" })
        expect(found.flatMap(Option.toArray)).toEqual(keys.filter((key) => key !== "session 1"))
        expect(yield* countKeys({ client })).toBe(299)
      })
    )

    it.effect("serves no overwritten or deleted value after restarting from an old snapshot, even twice", () =>
      Effect.gen(function* () {
        const { db, server } = yield* connected
        yield* db.put("price", "old")
        yield* db.put("deleted", "old")
        yield* db.put("unchanged", "new")
        yield* save(server)
        yield* db.put("price", "new")
        yield* db.delete("deleted")
        yield* passSeconds(db, stillAtRisk)
        const again = yield* crash(server)
        expect(yield* db.get("price")).toEqual(Option.none())
        expect(yield* db.get("unchanged")).toEqual(Option.some("new"))
        // The others are removed even if nobody asks for them.
        yield* Effect.repeat(countKeys(again), { until: (size) => size === 1 })
        yield* crash(again)
        expect(yield* db.get("price")).toEqual(Option.none())
        expect(yield* db.get("deleted")).toEqual(Option.none())
      })
    )

    it.effect("is flushed again if it may have lost a flush", () =>
      Effect.gen(function* () {
        const { db, server } = yield* connected
        yield* Effect.promise(() => server.client.mset("ghostdb:another process's", "1", "not ours", "1"))
        yield* save(server)
        expect(yield* db.flush).toBe("FLUSHED")
        yield* passSeconds(db, stillAtRisk)
        const { client } = yield* crash(server)
        yield* db.get("connected")
        yield* Effect.provideService(GhostDB.awaitIdle, GhostDB, db)
        expect(yield* keysOf({ client })).toEqual(["not ours"])
      })
    )

    it.effect("is not flushed again for a flush of long ago", () =>
      Effect.gen(function* () {
        const { db, server } = yield* connected
        expect(yield* db.flush).toBe("FLUSHED")
        yield* passSeconds(db, 26)
        yield* db.put("kept", 1)
        yield* save(server)
        const { client } = yield* crash(server)
        expect(yield* db.get("kept")).toEqual(Option.some(1))
        yield* Effect.provideService(GhostDB.awaitIdle, GhostDB, db)
        expect(yield* Effect.promise(() => client.info("commandstats"))).not.toContain("cmdstat_scan")
      })
    )

    it.effect("keeps a store's newer version at a restart, long after a quiet process has cleared the store", () =>
      Effect.gen(function* () {
        const { db, server } = yield* connected
        const store = GhostDB.forSchema(Schema.Number, { prefix: "s:", expiry: "exact", ttl: 3600, clearable: true })
        const asOther = <A, E>(effect: Effect.Effect<A, E, GhostDB>) =>
          Effect.provide(effect, Redis.layer({ url: `redis://127.0.0.1:${server.port}`, ...patient }))
        yield* Effect.provideService(store.clear, GhostDB, db)
        yield* passSeconds(db, 30)
        yield* asOther(Effect.andThen(store.clear, store.put("a", 1)))
        yield* save(server)
        yield* crash(server)
        expect(yield* Effect.provideService(store.get("a"), GhostDB, db)).toEqual(Option.some(1))
      })
    )
  })
}

it.effect.skipIf(!isInstalled)(
  "a server that restarts again and again gets a flush three more times, then a warning",
  () => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      let server = yield* start(yield* freePort)
      const db = yield* Redis.make({ url: `redis://127.0.0.1:${server.port}`, ...patient })
      yield* db.put("old", 1)
      yield* save(server)
      yield* db.flush
      const scanned: Array<boolean> = []
      for (let restarts = 0; restarts < 5; restarts++) {
        server = yield* crash(server)
        yield* db.get("connected")
        yield* Effect.provideService(GhostDB.awaitIdle, GhostDB, db)
        scanned.push(String(yield* call(server, "info", "commandstats")).includes("cmdstat_scan"))
      }
      expect(scanned).toEqual([true, true, true, false, false])
      expect(lines.flatMap(({ text }) => /removed again|could not be repeated/.exec(text) ?? [])).toEqual([
        ...Array(3).fill("removed again"),
        "could not be repeated"
      ])
    }).pipe(Effect.provide(layer))
  }
)

const group = masters([8191, 16383, 16383])

describe.skipIf(!isInstalled)("a Cluster", () => {
  it.live("answers with nothing old after a master has started again, and loses nothing to a new master", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* group
      const [server] = servers
      if (server === undefined) return yield* Effect.die(new Error("no server"))
      const natMap = (address: string) => ({ host: "localhost", port: Number(address.split(":")[1]) })
      const client = new Cluster([{ host: "127.0.0.1", port: server.port }], { natMap, lazyConnect: true })
      const clients = [yield* Redis.make({ ...options, ...patient }), yield* Redis.make({ client, ...patient })]

      for (const [at, db] of clients.entries()) {
        const own = keys.map((key) => `${at} ${key}`)
        yield* Effect.forEach(own, (key) => db.put(key, key), { concurrency: "unbounded" })
      }
      // It moves at once.
      const used = new Set(clients.flatMap((_, at) => keys.map((key) => slotOf(`ghostdb:${at} ${key}`))))
      const free = Array.from({ length: 10_000 }, (_, i) => `free ${i}`).find(
        (key) => !used.has(slotOf(`ghostdb:${key}`))
      )!
      yield* moveSlot(servers, slotOf(`ghostdb:${free}`))
      for (const [at, db] of clients.entries()) {
        expect(yield* db.put(free, at)).toBe("STORED")
        const found = yield* Effect.forEach(keys, (key) => db.get(`${at} ${key}`), { concurrency: "unbounded" })
        expect(found.filter(Option.isNone)).toEqual([])
      }

      const [db] = clients
      if (db === undefined) return
      const slots = yield* countKeys(server)
      expect(slots).toBeGreaterThan(0)
      yield* save(server)
      yield* Effect.forEach(keys, (key) => db.put(`0 ${key}`, "new"), { concurrency: "unbounded" })
      yield* crash(server)
      const found = yield* Effect.forEach(keys, (key) => db.get(`0 ${key}`), { concurrency: "unbounded" })
      expect(new Set(found.flatMap(Option.toArray))).toEqual(new Set(["new"]))
      expect(found.some(Option.isNone)).toBe(true)
    })
  )

  it.live("keeps what another process has written since on the other masters", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* group
      const db = yield* Redis.make({ ...options, ...patient })
      const putAll = (db: GhostDBService, value: string) =>
        Effect.forEach(keys, (key) => db.put(key, value), { concurrency: "unbounded" })
      yield* putAll(db, "old")
      yield* save(servers[0]!)
      yield* putAll(db, "own")
      yield* Effect.scoped(Effect.flatMap(Redis.make({ ...options, ...patient }), (db) => putAll(db, "other")))
      yield* crash(servers[0]!)
      const expected = keys.map((key) => (slotOf(`ghostdb:${key}`) <= 8191 ? Option.none() : Option.some("other")))
      // The first reads of the other masters may come before the client knows of the crash.
      for (const _ of ["first", "second"]) {
        expect(yield* Effect.forEach(keys, (key) => db.get(key), { concurrency: "unbounded" })).toEqual(expected)
      }
    })
  )

  it.live("answers with nothing old from a master that crashes while a slot moves to it", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* group
      const [to, from] = [servers[0]!, servers[1]!]
      const key = keys.find((key) => slotOf(`ghostdb:${key}`) > 8191)!
      const slot = slotOf(`ghostdb:${key}`)
      yield* Effect.promise(async () => {
        await to.client.cluster("SETSLOT", slot, "IMPORTING", String(await from.client.cluster("MYID")))
        await from.client.cluster("SETSLOT", slot, "MIGRATING", String(await to.client.cluster("MYID")))
        await to.client.cluster("SAVECONFIG")
      })
      const db = yield* Redis.make({ ...options, ...patient })
      yield* db.put(key, "old")
      yield* save(to)
      yield* db.put(key, "new")
      yield* crash(to)
      expect(yield* db.get(key)).toEqual(Option.none())
    })
  )
})

function slotOf(key: string): number {
  return new Command("get", [key]).getSlot()
}
