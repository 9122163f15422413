/** What a load leaves on Redis under its key, so that the loaded value replaces no newer one. */
import { describe, expect, it, layer } from "@effect/vitest"
import { Effect, Layer, Logger, Option, Redacted, Result, Schema } from "effect"
import { Gateway, GhostDB, type GhostDBService, NearCache, Client as NodeClient, SocketTransport } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { Redis as Client } from "ioredis"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { broken, type Fence } from "../../../src/core/model/Fence.ts"
import { checkFencedWrites } from "../../support/fencedWrites.ts"
import * as TestClock from "../../support/TestClock.ts"
import { onRedis, ownPrefix } from "../observed.ts"
import { isInstalled } from "../programs.ts"
import { freePort, start } from "../servers.ts"
import { shared } from "../shared.ts"

const [first, second] = ["a", "b"]

/** Leases keys before their values are loaded, as the cache layer does. */
const lease = (db: GhostDBService, isExact = false, keys = [first, second]) =>
  backendOf(db).fences(
    keys.map((key) => ({ key })),
    isExact
  )

/** Stores a loaded value under each key. */
const fill = (db: GhostDBService, fences: ReadonlyArray<Fence | undefined>, ttl = 60) =>
  Effect.map(
    backendOf(db).put([first, second].map((key, at) => ({ key, value: "loaded", ttl, fence: fences[at] }))),
    (results) => results.map((result) => (Result.isSuccess(result) ? result.success : result.failure._tag))
  )

for (const [name, service] of onRedis) {
  describe.skipIf(!isInstalled)(`leases on ${name}`, () => {
    layer(Layer.fresh(service))((it) => {
      it.effect("a loaded value is stored, and the first of two loads wins", () =>
        Effect.gen(function* () {
          const db = yield* GhostDB
          const [one, other] = [yield* lease(db), yield* lease(db)]
          expect(yield* fill(db, one)).toEqual(["STORED", "STORED"])
          expect(yield* fill(db, other)).toEqual(["REFUSED", "REFUSED"])
          expect(yield* GhostDB.get(first)).toEqual(Option.some("loaded"))
        })
      )

      it.effect("a gateway hands them on to its clients", () =>
        Effect.gen(function* () {
          const { address } = yield* Gateway.make()
          const client = yield* Effect.provide(NodeClient.make({ nodes: [address] }), SocketTransport.layer)
          const store = GhostDB.forSchema(Schema.String, { prefix: "gateway:", ttl: 60 })
          const db = yield* GhostDB
          const overtaken = Effect.as(db.put(`gateway:${first}`, "new"), "old")
          const loads = [store.getOrElse(first, overtaken), store.getOrElse(second, Effect.succeed("loaded"))] as const
          yield* Effect.provideService(Effect.all(loads), GhostDB, client)
          expect([yield* store.get(first), yield* store.get(second)]).toEqual([
            Option.some("new"),
            Option.some("loaded")
          ])
        })
      )

      it.effect("a gateway heeds them in a put and in an add", () =>
        Effect.flatMap(Gateway.make(), ({ address }) => checkFencedWrites(address))
      )

      const writes: Readonly<Record<string, Effect.Effect<unknown, unknown, GhostDB>>> = {
        put: GhostDB.put(first, "new"),
        delete: GhostDB.delete(first),
        add: Effect.andThen(GhostDB.delete(first), GhostDB.add(first, "new")),
        flush: GhostDB.flush
      }
      for (const [command, write] of Object.entries(writes)) {
        for (const before of ["nothing", "an entry"]) {
          it.effect(`${command} over ${before} refuses what was loaded before`, () =>
            Effect.gen(function* () {
              const db = yield* GhostDB
              yield* before === "nothing" ? GhostDB.delete(first) : GhostDB.put(first, "old", 60)
              const fences = yield* lease(db, true)
              yield* write
              const found = yield* GhostDB.get(first)
              expect((yield* fill(db, fences))[0]).toBe("REFUSED")
              expect(yield* GhostDB.get(first)).toEqual(found)
            })
          )
        }
      }

      it.effect("a load from before a delete is refused, although its client has leased the key again", () =>
        Effect.gen(function* () {
          const db = yield* GhostDB
          yield* GhostDB.deleteMany([first, second])
          const before = yield* lease(db)
          yield* GhostDB.deleteMany([first, second])
          const after = yield* lease(db)
          expect(yield* fill(db, before)).toEqual(["REFUSED", "REFUSED"])
          expect(yield* fill(db, after)).toEqual(["STORED", "STORED"])
        })
      )

      it.effect("a leased key has no entry: it is read as a miss, takes an add, and is not counted", () =>
        Effect.gen(function* () {
          const db = yield* GhostDB
          yield* GhostDB.flush
          yield* lease(db)
          expect(yield* GhostDB.get(first)).toEqual(Option.none())
          const sizes = yield* Effect.forEach(yield* GhostDB.ping, GhostDB.nodeSize)
          expect(new Set(sizes.map(Option.getOrNull))).toEqual(new Set([0]))
          expect(yield* GhostDB.add(first, "added", 60)).toBe("STORED")
          expect(yield* GhostDB.add(first, "again")).toBe("NOT_STORED")
          expect(yield* GhostDB.get(first)).toEqual(Option.some("added"))
        })
      )
    })
  })
}

/** A client of this package, and one of the test's own. */
const both = Effect.gen(function* () {
  const [port] = yield* shared("server")
  const prefix = ownPrefix()
  const client = yield* Effect.acquireRelease(
    Effect.sync(() => new Client({ port: port!, host: "127.0.0.1" })),
    (client) => Effect.sync(() => client.disconnect())
  )
  return {
    client,
    prefix,
    url: `redis://127.0.0.1:${port}`,
    db: yield* Redis.make({ url: `redis://127.0.0.1:${port}`, prefix })
  }
})

describe.skipIf(!isInstalled)("leases on a server of their own", () => {
  it.live("a lease extends a short TTL only with exact expiry, and leaves another program's list untouched", () =>
    Effect.gen(function* () {
      const { client, db, prefix } = yield* both
      const left = (key: string) => Effect.promise(() => client.pttl(`${prefix}${key}`))
      yield* db.put(first, { value: 1, expiresAt: 0 }, 60)
      yield* db.put(second, "plain", 60)
      yield* lease(db, true, [first])
      yield* lease(db, false, [second])
      expect(yield* left(first)).toBeGreaterThan(60_000)
      yield* db.put("lasting", { value: 1, expiresAt: 0 }, 3600)
      yield* lease(db, true, ["lasting"])
      expect(yield* left("lasting")).toBeGreaterThan(3_000_000)
      // Its readers rely on the server.
      expect(yield* left(second)).toBeLessThanOrEqual(60_000)
      yield* Effect.promise(() => client.rpush(`${prefix}list`, "own"))
      expect(yield* lease(db, true, ["list"])).toEqual([undefined])
      expect(yield* left("list")).toBe(-1)
      expect(yield* db.add("list", 1)).toBe("NOT_STORED")
    })
  )

  it.live("a user without scripts stores no load, and is told once", () =>
    Effect.gen(function* () {
      const { client, prefix, url } = yield* both
      const username = `user-${process.pid}`
      const rules = ["on", "nopass", "~*", "+@all", "-@scripting"]
      yield* Effect.promise(() => client.acl("SETUSER", username, ...rules))
      const lines: Array<unknown> = []
      const logger = Logger.layer([Logger.make(({ message }) => void lines.push(message))])
      yield* Effect.gen(function* () {
        const db = yield* Redis.make({ url, prefix, username, password: Redacted.make("any") })
        expect(yield* db.add(first, "own", 60)).toBe("STORED")
        expect(yield* db.add(first, "again")).toBe("NOT_STORED")
        expect(yield* lease(db)).toEqual([broken, broken])
        expect(yield* lease(db)).toEqual([broken, broken])
        expect(yield* fill(db, [broken, broken])).toEqual(["REFUSED", "REFUSED"])
        const store = GhostDB.forSchema(Schema.Number, { prefix: "store:" })
        const value = store.getOrElse("it", Effect.succeed(1)).pipe(Effect.provideService(GhostDB, db))
        expect(yield* value).toBe(1)
        expect(yield* db.get("store:it")).toEqual(Option.none())
      }).pipe(Effect.provide(logger))
      expect(lines.filter((line) => String(line).includes("+evalsha"))).toHaveLength(1)
    })
  )

  it.live("the server's metrics count the gets of programs, and not the reads of leases", () =>
    Effect.gen(function* () {
      const { client, port } = yield* Effect.flatMap(freePort, start)
      const store = GhostDB.forSchema(Schema.Number, { prefix: "", ttl: 60 })
      const counts = Effect.map(GhostDB.getWatchdogMetrics, ({ metrics }) => {
        const { CacheMiss, GetRequests } = metrics[0]!.data[0]!
        return { gets: GetRequests, misses: CacheMiss }
      })
      yield* Effect.gen(function* () {
        // A client's first write misses its receipts, which the estimate cannot tell from a program's miss.
        yield* Effect.andThen(
          GhostDB.delete("a"),
          Effect.promise(() => client.config("RESETSTAT"))
        )
        for (const key of ["a", "b", "c"]) yield* store.getOrElse(key, Effect.succeed(1))
        yield* Effect.flip(store.getOrElse("d", Effect.fail("no")))
        expect(yield* counts).toEqual({ gets: 4, misses: 4 })
        yield* store.getOrElse("a", Effect.succeed(2))
        yield* store.refresh("b", Effect.succeed(2))
        yield* GhostDB.add("c", 2)
        yield* Effect.promise(() => Promise.all([client.get("ghostdb:a"), client.get("another program's")]))
        expect(yield* counts).toEqual({ gets: 7, misses: 5 })
        yield* Effect.promise(() => client.config("RESETSTAT"))
        const loads = Effect.forEach(["a", "e", "f"], (key) => store.getOrElse(key, Effect.succeed(1)))
        yield* Effect.provide(loads, NearCache.layer({ capacity: 10, ttl: 60, consistent: false }))
        expect(yield* counts).toEqual({ gets: 3, misses: 2 })
      }).pipe(Effect.provide(Redis.layer({ url: `redis://127.0.0.1:${port}`, attemptTimeout: "1 minute" })))
    })
  )

  it.effect("a load that outlasts its lease is not stored, since its key may have been deleted", () =>
    Effect.gen(function* () {
      const { client, db, prefix } = yield* both
      const fences = yield* lease(db)
      expect(yield* Effect.promise(() => client.ttl(`${prefix}${first}`))).toBeGreaterThan(3000)
      yield* TestClock.adjust("2 hours")
      yield* Effect.promise(() => client.del(`${prefix}${first}`))
      expect(yield* fill(db, fences)).toEqual(["REFUSED", "STORED"])
    })
  )

  it.live("a server that takes over refuses what was loaded before", () =>
    Effect.gen(function* () {
      const port = yield* freePort
      const before = yield* start(port)
      const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const
      const db = yield* Redis.make({ url: `redis://127.0.0.1:${port}`, ...patient })
      const fences = yield* lease(db)
      const leases = yield* Effect.promise(() => before.client.lrange("ghostdb:a", 0, -1))
      before.child.kill("SIGKILL")
      const after = yield* start(port)
      // As on a replica that lacks the last writes: another process may have deleted the key.
      yield* Effect.promise(() => after.client.rpush("ghostdb:a", ...leases))
      expect(yield* fill(db, fences)).toEqual(["REFUSED", "REFUSED"])
    })
  )
})
