/** Programs share a Redis, and the prefix of one begins with that of another. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Gateway from "effect-ghostdb/Gateway"
import * as Redis from "effect-ghostdb/Redis"
import { runHere } from "../../cli/support.ts"
import { until } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { call, countKeys, freePort, masters, start, urlOf } from "../servers.ts"

const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

const single = Effect.gen(function* () {
  const server = yield* start(yield* freePort, "--enable-debug-command", "yes")
  return { server, options: { ...patient, url: urlOf(server) } }
})

const keys = Array.from({ length: 30 }, (_, at) => `session:${at}`)

/** Stores the keys by a client that then closes. */
const fill = (options: Redis.RedisOptions) =>
  Effect.scoped(Effect.flatMap(Redis.make(options), (db) => Effect.forEach(keys, (key) => db.put(key, 1))))

const countOf = Effect.fnUntraced(function* (options: Redis.RedisOptions) {
  const db = yield* Redis.make(options)
  return (yield* Effect.forEach(keys, (key) => db.get(key))).filter(Option.isSome).length
}, Effect.scoped)

const flush = (options: Redis.RedisOptions) => Effect.scoped(Effect.flatMap(Redis.make(options), (db) => db.flush))

describe.skipIf(!isInstalled)("a flush", () => {
  it.live.each([
    ["ghostdb:", "ghostdb:staging:"],
    ["shop-", "shop-eu/"],
    ["a[b]*:", "a[b]*:v2"],
    ["shop:eu:", "shop:eu:test:"]
  ] as const)("under %s leaves %s, among more keys than one SCAN lists", ([prefix, longer]) =>
    Effect.gen(function* () {
      const { options, server } = yield* single
      yield* call(server, "debug", "populate", "20000", "other")
      const [outer, inner] = [
        { ...options, prefix },
        { ...options, prefix: longer }
      ]
      yield* Effect.all([fill(outer), fill(inner)])
      const db = yield* Redis.make(outer)
      expect(yield* db.nodeSize((yield* db.ping)[0] ?? "")).toEqual(Option.some(keys.length))
      expect([yield* flush(outer), yield* flush(outer)]).toEqual(["FLUSHED", "FLUSHED"])
      expect([yield* countOf(outer), yield* countOf(inner)]).toEqual([0, keys.length])
    })
  )

  it.live("leaves a nested prefix on each master of a Cluster, and empties it under that prefix", () =>
    Effect.gen(function* () {
      const { servers } = yield* masters([5000, 10_000, 16_383])
      const outer = { ...patient, url: servers.map(urlOf), cluster: true }
      const inner = { ...outer, prefix: "ghostdb:staging:" }
      yield* Effect.all([fill(outer), fill(inner)])
      yield* flush(outer)
      expect([yield* countOf(outer), yield* countOf(inner)]).toEqual([0, keys.length])
      yield* flush(inner)
      expect(yield* countOf(inner)).toBe(0)
    })
  )

  it.live("is ERR_FLUSH if the client's own entries lie under a nested prefix, which it leaves", () =>
    Effect.gen(function* () {
      const { options } = yield* single
      yield* fill({ ...options, prefix: "ghostdb:staging:" })
      const db = yield* Redis.make(options)
      expect(yield* Effect.andThen(db.put("stage:1", 1), db.flush)).toBe("FLUSHED")
      expect(yield* Effect.andThen(db.put("staging:1", 1), db.flush)).toBe("ERR_FLUSH")
    })
  )

  it.live("is ERR_FLUSH for a new client whose store lies under a nested prefix, until that prefix is flushed", () =>
    Effect.gen(function* () {
      const { options } = yield* single
      const retired = { ...options, prefix: "ghostdb:member:" }
      const members = GhostDB.store("member", Schema.String, { ttl: "1 hour" })
      const put = Effect.flatMap(Redis.make(options), (db) => Effect.provideService(members.put("1", "a"), GhostDB, db))
      yield* Effect.andThen(fill(retired), put)
      expect(yield* flush(options)).toBe("ERR_FLUSH")
      yield* Effect.andThen(flush(retired), put)
      expect(yield* flush(options)).toBe("FLUSHED")
      expect(yield* (yield* Redis.make(options)).get("member:1")).toEqual(Option.none())
    })
  )

  it.live("leaves a nested prefix whose marker was evicted, since writes and reads restore it", () =>
    Effect.gen(function* () {
      const { options, server } = yield* single
      const inner = yield* Redis.make({ ...options, prefix: "ghostdb:staging:" })
      const marker = "ghostdb:staging:\u0001layer:0"
      yield* Effect.all([inner.put("session", 1), call(server, "flushall"), inner.put("session", 2), flush(options)])
      expect(yield* call(server, "del", marker)).toBe(1)
      const isBack = Effect.map(Effect.andThen(inner.get("session"), call(server, "exists", marker)), Boolean)
      yield* Effect.andThen(until("the marker is back", isBack), flush(options))
      expect(yield* inner.get("session")).toEqual(Option.some(2))
    })
  )

  it.live("leaves a nested prefix whose marker was lost with a connection", () =>
    Effect.gen(function* () {
      const { options, server } = yield* single
      const inner = yield* Redis.make({ ...options, prefix: "ghostdb:staging:" })
      yield* inner.put("session", 1)
      const marker = "ghostdb:staging:\u0001layer:0"
      expect(yield* call(server, "del", marker)).toBe(1)
      yield* call(server, "client", "kill", "type", "normal")
      yield* until("the marker is back", Effect.map(call(server, "exists", marker), Boolean))
      yield* flush(options)
      expect(yield* inner.get("session")).toEqual(Option.some(1))
    })
  )

  it.live("is not kept from its own keys by one that looks like a marker, or by a client that stores nothing", () =>
    Effect.gen(function* () {
      const { options, server } = yield* single
      yield* fill(options)
      yield* (yield* Redis.make(options)).put("session:\u0001layer:0", "in use")
      const visitor = yield* Redis.make({ ...options, prefix: "ghostdb:session:" })
      yield* Effect.all([visitor.get("1"), visitor.delete("2")])
      yield* flush(options)
      expect(yield* countKeys(server)).toBe(0)
    })
  )

  it.live("is refused under a prefix that ends within a word, also by the command and a gateway", () =>
    Effect.gen(function* () {
      const { options } = yield* single
      const other = { ...options, prefix: "shopping:" }
      yield* fill(other)
      const refused = Effect.catchDefect(flush({ ...options, prefix: "shop" }), (defect) => Effect.succeed(`${defect}`))
      expect(yield* refused).toContain("does not end with a separator")
      expect(yield* runHere(["flush", "--yes", "--store", options.url, "--prefix", "shop"])).toMatchObject({
        code: 2,
        stderr: expect.stringContaining("does not end with a separator")
      })
      const open = yield* Redis.make({ ...options, prefix: "shop" })
      const { address } = yield* Effect.provideService(Gateway.make({ port: 0 }), GhostDB, open)
      const reply = yield* Effect.promise(() => fetch(`http://${address}/flush`, { method: "POST", body: "{}" }))
      expect([reply.status, yield* Effect.promise(() => reply.text())]).toEqual([
        403,
        expect.stringContaining("separator")
      ])
      expect(yield* countOf(other)).toBe(keys.length)
    })
  )
})
