/** An expiry replaces its tags' versions by a script, which must do all that a read and a plain write do. */
import * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Option, Schema } from "effect"
import { GhostDB, type GhostDBService } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { Command } from "ioredis"
import * as TagVersions from "../../../src/cache/tags/TagVersions.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { idempotent } from "../../../src/redis/commands/Receipts.ts"
import * as Scripts from "../../../src/redis/connection/LeaseScripts.ts"
import { listening } from "../../support/listening.ts"
import * as TestClock from "../../support/TestClock.ts"
import { ofTenant, passingOn } from "../../support/wrappers.ts"
import { reader } from "../observed.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, kill, masters, restart, save, start, urlOf } from "../servers.ts"

const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const
const [now, minute, day] = [1_800_000_000_000, 60_000, 86_400_000]

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags: ["a"], readTimeout: "1 minute" })
const load = (db: GhostDBService, price: Effect.Effect<number>) =>
  Effect.provideService(prices.getOrElse("tea", price), GhostDB, db)
const read = (db: GhostDBService, price: number) => load(db, Effect.succeed(price))
const expire = (db: GhostDBService, tags = ["a"]) => Effect.provideService(GhostDB.expireTags(tags), GhostDB, db)
const inOrder = (db: GhostDBService) => TagVersions.expireInOrder(backendOf(db), ["a", "b", "c"].map(ReservedKeys.tag))
const keyOf = (tag: string) => `ghostdb:${ReservedKeys.tag(tag)}`

type Words = ReadonlyArray<string>

const putting = idempotent(Scripts.put)

/** The name of a command, or "put" for the script of a plain write. */
const nameOf = ([name = "", script]: Words) => (script === putting.hash || script === putting.text ? "put" : name)

/** A server that knows the script, and a client behind a proxy that lists the commands and may replace them. */
const setUp = Effect.fnUntraced(function* (replace: (command: Words) => Words = (command) => command) {
  const server = yield* start(yield* freePort, "--user", "app", "on", "nopass", "~*", "+@all")
  const names: Array<string> = []
  const sockets: Array<Net.Socket> = []
  const proxy = Net.createServer((near) => {
    const far = Net.connect(server.port, "127.0.0.1")
    const pass = (command: Words) => {
      if (command.some((word) => word.startsWith("ghostdb:"))) names.push(nameOf(command))
      const [name = "", ...args] = replace(command)
      far.write(new Command(name, args).toWritable(far))
    }
    far.pipe(near.on("data", reader(pass)))
    for (const socket of [near, far]) sockets.push(socket.on("error", () => near.destroy()))
  })
  const port = yield* listening(proxy, "127.0.0.1", () => sockets.forEach((socket) => void socket.destroy()))
  yield* TestClock.setTime(now)
  const db = yield* Redis.make({ url: `redis://app:any@127.0.0.1:${port}`, ...patient })
  yield* expire(db, ["first"])
  const commandsOf = <E>(effect: Effect.Effect<unknown, E>) =>
    Effect.suspend(() => {
      const from = names.length
      return Effect.map(effect, () => names.slice(from).join(" "))
    })
  const version = Effect.map(call(server, "get", keyOf("a")), (text) => JSON.parse(String(text)))
  return { commandsOf, db, server, version }
})

describe.skipIf(!isInstalled)("an expiry on Redis", () => {
  it.effect("sends one script for each tag, but reads first for many tags and behind a wrapper", () =>
    Effect.gen(function* () {
      const { commandsOf, db } = yield* setUp()
      const many = Array.from({ length: 1000 }, (_, i) => `tag ${i}`)
      expect(yield* commandsOf(expire(db, ["a", "b", "a"]))).toBe("evalsha evalsha")
      expect(yield* commandsOf(expire(db, many))).toMatch(/^(mget )+(put ?){1000}$/)
      expect(yield* commandsOf(expire(passingOn(db)))).toBe("mget put")
    })
  )

  const text = (members: object) => JSON.stringify({ at: 1, id: "old", until: now + day, ...members })

  it.effect.each([
    ["no version", ["del"], 0, 10 * minute],
    ["a long-lived version", ["set", text({})], 0, day],
    ["one that ends soon", ["set", text({ until: now + 1 })], 0, 10 * minute],
    ["one for a year", ["set", text({ until: now + 365 * day })], 0, 30 * day],
    ["one without an end", ["set", text({ until: undefined })], 0, 30 * day],
    ["one of the same millisecond", ["set", text({ at: now })], 1, day],
    ["one from a clock that is ahead", ["set", text({ at: now + 5000.25 })], 5001.25, day],
    ["one with further members", ["set", text({ token: "t", ends: [["x", 1]], new: true })], 0, day],
    ["a leased one", ["set", `${text({})}${" \t".repeat(20)}`], 0, day],
    ["a bare lease", ["rpush", "ghostdb-claim:1"], 0, 10 * minute],
    ["other JSON", ["set", text({ id: 1, at: now })], 0, 10 * minute],
    ["text that is no JSON", ["set", "{"], 0, 10 * minute]
  ] as const)("gives the successor of %s the same time and lifetime in both ways", ([, [name, ...args], ahead, life]) =>
    Effect.gen(function* () {
      const { commandsOf, db, server, version } = yield* setUp()
      for (const client of [db, passingOn(db)]) {
        yield* Effect.all([call(server, "del", keyOf("a")), call(server, name, keyOf("a"), ...args)])
        const before = Date.now()
        expect(yield* commandsOf(expire(client))).toBe(client === db ? "evalsha" : "mget put")
        expect(yield* version).toEqual({ at: now + ahead, id: expect.stringMatching(/^\w{16}$/), until: now + life })
        const passed = life + minute - Number(yield* call(server, "pttl", keyOf("a")))
        expect(passed).toBeGreaterThanOrEqual(0)
        expect(passed).toBeLessThanOrEqual(Date.now() - before + 1000)
      }
    })
  )

  it.effect("keeps the order of its tags, also on a server that has forgotten the script", () =>
    Effect.gen(function* () {
      const { db, server } = yield* setUp()
      const forget = call(server, "script", "flush")
      expect(yield* Effect.all([inOrder(db), Effect.andThen(forget, inOrder(db))])).toEqual([true, true])
    })
  )

  it.effect.each(["a", "b"])("reports a changed order if only the script for %s must be sent again", (tag) =>
    Effect.gen(function* () {
      const { db } = yield* setUp((command) =>
        command[0] === "evalsha" && command[3] === keyOf(tag) ? command.with(1, "0".repeat(40)) : command
      )
      expect(yield* inOrder(db)).toBe(false)
    })
  )

  it.effect("writes all its tags again, in order, if the script is refused for one", () =>
    Effect.gen(function* () {
      const { commandsOf, db } = yield* setUp((command) =>
        command[0] === "evalsha" && command[3] === keyOf("a") ? ["unknown"] : command
      )
      expect(yield* commandsOf(inOrder(db))).toBe("evalsha evalsha evalsha mget put put put")
    })
  )

  it.effect.each([
    ["a user without scripts", ["acl", "setuser", "app"], "-@scripting", "+@scripting", "mget put set", "mget set"],
    ["a full server", ["config", "set", "maxmemory"], "1", "0", "mget put evalsha", "mget put evalsha"]
  ] as const)(
    "works for %s, and tries the script again after a pause",
    ([, [name, ...args], bad, good, first, plain]) =>
      Effect.gen(function* () {
        const { commandsOf, db, server, version } = yield* setUp()
        yield* Effect.all([read(db, 1), call(server, name, ...args, bad)])
        const old = yield* version
        expect(yield* commandsOf(expire(db))).toContain(`evalsha ${first}`)
        expect(yield* version).toEqual({ at: now, id: expect.not.stringContaining(old.id), until: old.until })
        expect(yield* commandsOf(expire(db))).toBe(plain)
        yield* Effect.all([call(server, name, ...args, good), TestClock.adjust("30 seconds")])
        expect([yield* read(db, 2), yield* commandsOf(expire(db))]).toEqual([2, "evalsha"])
      })
  )

  it.live.each(["kept", "lost"])("is repaired after a restart only if it is lost: %s", (fate) =>
    Effect.gen(function* () {
      const server = yield* start(yield* freePort)
      const db = yield* Redis.make({ url: urlOf(server), ...patient })
      // Any loaded value is loaded again after a restart, so only a written one shows the repair.
      const put = (price: number) => Effect.provideService(prices.put("put", price), GhostDB, db)
      yield* Effect.all([put(1), save(server), expire(db)])
      if (fate === "kept") yield* Effect.all([put(2), save(server)])
      yield* Effect.andThen(kill(server), restart(server))
      const found = yield* Effect.provideService(prices.get("put"), GhostDB, db)
      expect(Option.getOrNull(found)).toBe(fate === "kept" ? 2 : null)
    })
  )

  it.live("sends its scripts to the shards of a Cluster", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([8000, 16383])
      const db = yield* Redis.make({ ...options, ...patient })
      yield* expire(db, [..."abcdefgh"])
      for (const server of servers) expect(yield* call(server, "info", "commandstats")).toContain("cmdstat_eval:")
      expect(yield* Effect.all([read(db, 1), Effect.andThen(expire(db), read(db, 2)), read(db, 3)])).toEqual([1, 2, 2])
    })
  )

  it.effect.each([
    ["closes a running load with its tag to later callers", (db: GhostDBService) => db, 2],
    ["closes one behind a wrapper too", passingOn, 2],
    ["leaves a tenant's load with a tag of the same name open", (db: GhostDBService) => ofTenant(db, "t"), 1]
  ] as const)("%s", ([, wrap, expected]) =>
    Effect.gen(function* () {
      const { db } = yield* setUp()
      const [client, begun, end] = [wrap(db), yield* Latch.make(), yield* Latch.make()]
      yield* Effect.forkChild(load(client, Effect.as(Effect.andThen(begun.open, end.await), 1)))
      yield* Effect.andThen(begun.await, expire(db))
      const later = yield* Effect.forkChild(read(client, 2))
      // The connection answers in order, so the later caller has had its lookup after these reads.
      if (expected === 1) yield* Effect.andThen(Effect.replicateEffect(db.get("any"), 5), end.open)
      expect(yield* Fiber.join(later)).toBe(expected)
    })
  )
})
