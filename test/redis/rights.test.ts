/** Servers and users that lack commands. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Redacted, Schema, Stream } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { vi } from "vitest"
import { recorder } from "../support/recorder.ts"
import { documented } from "./documented.ts"
import { isInstalled } from "./programs.ts"
import { freePort, masters, type Server, sentinelOf, start, urlOf } from "./servers.ts"

const user = (...rights: ReadonlyArray<string>) => ["--user", "app", "on", ">secret", "~*", ...rights]
const login = { username: "app", password: Redacted.make("secret") }

/** Uses commands and invalidations. */
const works = Effect.fnUntraced(function* (options: Redis.RedisOptions) {
  const warn = yield* Effect.acquireRelease(
    Effect.sync(() => vi.spyOn(console, "warn")),
    (spy) => Effect.sync(() => spy.mockRestore())
  )
  const db = yield* Redis.make(options)
  yield* db.put("a", 1)
  expect(yield* db.get("a")).toEqual(Option.some(1))
  expect(yield* db.ping).toHaveLength(1)
  const { stream } = yield* Redis.invalidations(options)
  yield* Stream.runHead(Stream.filter(stream, (told) => told._tag === "All" && told.silent !== true))
  expect(warn).not.toHaveBeenCalled()
  return db
})

const server = (...options: ReadonlyArray<string>) =>
  Effect.flatMap(freePort, (port) => Effect.as(start(port, ...options), `redis://127.0.0.1:${port}`))

describe.skipIf(!isInstalled)("without some commands", () => {
  it.live("a server without INFO serves", () =>
    Effect.flatMap(server("--rename-command", "INFO", "HIDDEN"), (url) => works({ url }))
  )

  it.live("a user without INFO and PING is served, and told by name which right a command lacks", () =>
    Effect.gen(function* () {
      const db = yield* works({ ...login, url: yield* server(...user("+set", "+mget", "+client|tracking")) })
      expect((yield* Effect.flip(db.delete("a"))).message).toContain("lacks the ACL permission +unlink")
    })
  )

  it.live("a Cluster serves a user without the commands that it calls dangerous", () =>
    Effect.flatMap(masters([16383], ...user("+@all", "-@dangerous")), ({ options }) => works({ ...options, ...login }))
  )
})

const store = GhostDB.forSchema(Schema.String, { prefix: "{slot}:", expiry: "exact", ttl: 60, tags: ["tag"] })

/** Loads, fails to load, and writes in all ways that send other commands. */
const usesKeys = Effect.gen(function* () {
  yield* Effect.flip(store.getOrElse("failed", Effect.fail("no")))
  expect(yield* store.getOrElse("raced", Effect.as(store.put("raced", "new"), "old"))).toBe("old")
  expect(yield* store.get("raced")).toEqual(Option.some("new"))
  yield* store.refresh("raced", Effect.succeed("newer"))
  expect(yield* store.get("raced")).toEqual(Option.some("newer"))
  yield* GhostDB.expireTags(["tag"], { keepStale: true })
  expect([yield* GhostDB.add("{slot}a", 1), yield* GhostDB.add("{slot}a", 2)]).toEqual(["STORED", "NOT_STORED"])
  expect(yield* GhostDB.delete("{slot}a")).toBe("REMOVED")
})

/** Uses everything, and expects that the servers have refused nothing but what the client can do without. */
const needsNoMore = Effect.fnUntraced(function* (options: Redis.RedisOptions, servers: ReadonlyArray<Server>) {
  const { layer, lines } = recorder()
  const patient = { ...options, ...login, attemptTimeout: "30 seconds", deadline: "30 seconds" } as const
  yield* Effect.gen(function* () {
    const db = yield* Redis.make(patient)
    yield* Effect.provideService(usesKeys, GhostDB, db)
    const { stream } = yield* Redis.invalidations(patient)
    yield* Stream.runHead(Stream.filter(stream, (told) => told._tag === "All" && told.silent !== true))
    expect(yield* Effect.forEach(yield* db.ping, db.nodeSize)).toHaveLength(servers.length)
    expect((yield* db.getWatchdogMetrics).metrics).toHaveLength(servers.length)
    expect(yield* db.flush).toBe("FLUSHED")
  }).pipe(Effect.provide(layer))
  const logs = yield* Effect.promise(() => Promise.all(servers.map(({ client }) => client.call("acl", "log", "100"))))
  const refused = (logs.flat() as Array<Array<string>>).map((entry) => entry[entry.indexOf("object") + 1])
  expect(refused.filter((command) => command !== "subscribe" && command !== "client|setname")).toEqual([])
  expect(lines).toEqual([])
})

describe.skipIf(!isInstalled)("the rights that the guide lists are enough", () => {
  it.live("in another database", () =>
    Effect.gen(function* () {
      const rights = documented("the cache", "a database other than 0", "a near cache's channel")
      const one = yield* start(yield* freePort, ...user(...rights))
      yield* needsNoMore({ url: `redis://127.0.0.1:${one.port}/2` }, [one])
    })
  )

  it.live("under Sentinel", () =>
    Effect.gen(function* () {
      const master = yield* start(yield* freePort, ...user(...documented("the cache", "a near cache's channel")))
      const sentinel = yield* sentinelOf(master.port, "sentinel down-after-milliseconds main 600000")
      const rights = documented("the Sentinels' user").map((right) => right.replace(/^\+(switch|promoted)/, "&$&"))
      yield* Effect.promise(() => sentinel.client.acl("SETUSER", "app", "on", ">secret", ...rights))
      const ofSentinels = { sentinelUsername: login.username, sentinelPassword: login.password }
      yield* needsNoMore({ url: urlOf(sentinel), sentinel: "main", ...ofSentinels }, [master])
      expect(yield* Effect.promise(() => sentinel.client.call("acl", "log"))).toEqual([])
    })
  )

  it.live("on a Cluster, while the slot of the keys is moving", () =>
    Effect.gen(function* () {
      const rights = documented("the cache", "a Cluster", "a near cache's channel")
      const { options, servers } = yield* masters([16382, 16383], ...user(...rights))
      const [source, target] = servers.map(({ client }) => client)
      yield* Effect.promise(async () => {
        const slot = await source!.cluster("KEYSLOT", "slot")
        await target!.cluster("SETSLOT", slot, "IMPORTING", await source!.cluster("MYID"))
        await source!.cluster("SETSLOT", slot, "MIGRATING", await target!.cluster("MYID"))
      })
      yield* needsNoMore(options, servers)
    })
  )
})
