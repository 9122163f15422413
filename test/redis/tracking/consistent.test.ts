/** A consistent near cache on Redis. The test clock stands still, so no timeout ends a wait, and no probe is sent. */
import * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { start as fork, within } from "../../cache/table-driven/scenes.ts"
import { nearCacheOn } from "../../near/processes.ts"
import { expectSharing } from "../../near/sharing.contract.ts"
import { inProcess } from "../../support/clusters.ts"
import * as Link from "../../support/Link.ts"
import { listening } from "../../support/listening.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import {
  call,
  freePort,
  idOf,
  inSync,
  masters,
  moveSlot,
  replicaOf,
  type Server,
  sentinelOf,
  start,
  untilReply,
  urlOf
} from "../servers.ts"
import { patient } from "../troubles.ts"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
const price = Effect.map(prices.get("tea"), Option.getOrNull)

/** A reader that holds the price 1, and a writer without a near cache. */
const twoProcesses = Effect.fnUntraced(function* (options: Redis.RedisOptions, channel = options) {
  const { layer, lines } = recorder()
  const client = Effect.provide(Redis.make({ ...options, ...patient }), layer)
  const writer = inProcess(yield* client)
  const invalidations = Redis.invalidations({ ...channel, ...patient })
  const near = yield* Effect.provide(nearCacheOn(yield* client, { invalidations, consistent: true }), layer)
  const hits = Effect.map(near.stats, ({ hits }) => hits)
  const read = Effect.provide(near.run(price), layer)
  const holds = poll(Effect.all([hits, read, hits]), ([before, , after]) => after > before)
  yield* Effect.andThen(writer(prices.put("tea", 1)), holds)
  const warnings = () => lines.filter(({ text }) => text.includes("reads from the servers"))
  return { hits, holds, raise: writer(prices.put("tea", 2)), read, warnings, writer }
})

const oneServer = Effect.flatMap(freePort, start)

const callsOf = (server: Server, command: string) =>
  Effect.map(call(server, "info", "commandstats"), (stats) =>
    Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(String(stats))?.[1] ?? 0)
  )

/**
 * A proxy for the channel that plays one turn of Redis's event loop, in which a writer is answered at once. From `begin`
 * on it holds everything back. `end` answers the `PING`s that have arrived meanwhile, and the reports follow in a later
 * packet, when the next command arrives.
 */
const oneTurn = Effect.fnUntraced(function* (server: Server) {
  const sockets: Array<Net.Socket> = []
  let [phase, pings, held]: [string, number, Array<Buffer>] = ["open", 0, []]
  let channel: Net.Socket | undefined
  const report = () => {
    phase = "open"
    for (const bytes of held.splice(0)) channel?.write(bytes)
  }
  const proxy = Net.createServer({ noDelay: true }, (near) => {
    const far = Net.connect(server.port, "127.0.0.1")
    channel = near
    for (const socket of [near, far]) sockets.push(socket.on("error", () => {}))
    far.on("data", (bytes: Buffer) => (phase === "open" ? near.write(bytes) : held.push(bytes)))
    near.on("data", (bytes) => {
      if (phase === "in the turn") pings += String(bytes).split("PING").length - 1
      else far.write(bytes, report)
    })
  })
  const port = yield* listening(proxy, "127.0.0.1", () => sockets.forEach((socket) => void socket.destroy()))
  const begin = Effect.sync(() => {
    phase = "in the turn"
  })
  const end = Effect.sync(() => {
    phase = "answered"
    channel?.write("+PONG\r\n".repeat(pings))
  })
  const hasPing = poll(
    Effect.sync(() => pings),
    Boolean
  )
  return { url: `redis://127.0.0.1:${port}`, begin, end, hasPing }
})

describe.skipIf(!isInstalled)("a consistent near cache on Redis", () => {
  it.effect.each([
    ["one PING", [], 1],
    ["two PINGs if it has I/O threads", ["--io-threads", "2"], 2],
    ["two PINGs if it does not say how many threads it has", ["--rename-command", "CONFIG", ""], 2]
  ] as const)("answers five reads of a request after %s", ([, settings, expected]) =>
    Effect.gen(function* () {
      const server = yield* Effect.flatMap(freePort, (port) => start(port, ...settings))
      const { hits, read } = yield* twoProcesses({ url: urlOf(server) })
      const [pings, before] = [yield* callsOf(server, "ping"), yield* hits]
      expect(yield* NearCache.together(Effect.all([read, read, read, read, read]))).toEqual([1, 1, 1, 1, 1])
      expect([(yield* callsOf(server, "ping")) - pings, (yield* hits) - before]).toEqual([expected, 5])
    })
  )

  it.effect("gives no old value if Redis reads a PING in the turn of an earlier write", () =>
    Effect.gen(function* () {
      const server = yield* oneServer
      const turn = yield* oneTurn(server)
      const { raise, read } = yield* twoProcesses({ url: urlOf(server) }, { url: turn.url })
      yield* turn.begin
      const earlier = yield* fork(read)
      yield* Effect.andThen(turn.hasPing, raise)
      const later = yield* fork(read)
      // A round trip lets a `PING` of the later read reach the proxy.
      yield* Effect.all([call(server, "ping"), turn.end, Fiber.join(earlier)])
      expect(yield* Fiber.join(later)).toBe(2)
    })
  )

  it.effect("lets the reads that begin during a confirmation share the next one", () =>
    Effect.gen(function* () {
      const server = yield* oneServer
      const link = yield* Link.make(server.port)
      const { read } = yield* twoProcesses({ url: urlOf(server) }, { url: `redis://${link.address}` })
      const before = yield* Effect.tap(callsOf(server, "ping"), () => link.freeze)
      const reads = yield* Effect.replicateEffect(fork(read), 5)
      expect(yield* Effect.andThen(link.thaw, Effect.forEach(reads, Fiber.join))).toEqual([1, 1, 1, 1, 1])
      expect((yield* callsOf(server, "ping")) - before).toBe(2)
    })
  )

  it.effect.each(["1", "2"])("lets 16 concurrent requests share their confirmations, with io-threads %s", (threads) =>
    Effect.gen(function* () {
      const server = yield* Effect.flatMap(freePort, (port) => start(port, "--io-threads", threads))
      yield* expectSharing(yield* Redis.make({ url: urlOf(server), ...patient }))
    })
  )

  it.effect("takes no published message for a reply", () =>
    Effect.gen(function* () {
      const server = yield* oneServer
      const link = yield* Link.make(server.port)
      const { hits, read } = yield* twoProcesses({ url: urlOf(server) }, { url: `redis://${link.address}` })
      yield* link.freeze
      yield* poll(call(server, "publish", "__redis__:invalidate", "news"), (listeners) => listeners === 1)
      const [before, waiting] = [yield* hits, yield* fork(read)]
      expect(yield* Effect.andThen(link.thaw, Fiber.join(waiting))).toBe(1)
      expect(yield* hits).toBe(before + 1)
    })
  )

  it.effect.each(["answers late", "stays silent"])("gives no old value if its channel %s", (trouble) =>
    Effect.gen(function* () {
      const server = yield* oneServer
      const link = yield* Link.make(server.port)
      const { holds, raise, read } = yield* twoProcesses({ url: urlOf(server) }, { url: `redis://${link.address}` })
      yield* Effect.andThen(link.freeze, raise)
      const waiting = yield* fork(read)
      expect(yield* within(400, Fiber.join(waiting))).toBe("waits")
      if (trouble === "stays silent") {
        yield* within(100, Effect.void)
        expect([yield* Fiber.join(waiting), yield* read]).toEqual([2, 2])
      }
      yield* link.thaw
      expect(yield* Fiber.join(waiting)).toBe(2)
      yield* holds
    })
  )

  it.effect("takes no refusal for a confirmation, and says why it reads from the server", () =>
    Effect.gen(function* () {
      const server = yield* oneServer
      const { hits, read, warnings } = yield* twoProcesses({ url: urlOf(server) })
      yield* call(server, "ACL", "SETUSER", "default", "-ping")
      const before = yield* hits
      expect([yield* read, yield* read, yield* hits]).toEqual([1, 1, before])
      expect(warnings()).toMatchObject([{ text: expect.stringContaining("NOPERM") }])
    })
  )

  it.effect.each(["in front of another client", "to a replica"])("does not believe a channel %s", (kind) => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      const server = yield* oneServer
      const isReplica = kind === "to a replica"
      const client = isReplica ? yield* Redis.make({ url: urlOf(server), ...patient }) : yield* GhostDB
      if (isReplica) yield* call(server, "config", "SET", "repl-diskless-sync-delay", 0)
      const invalidations = Redis.invalidations({
        url: urlOf(isReplica ? yield* replicaOf(server) : server),
        ...patient
      })
      const [near, writer] = [yield* nearCacheOn(client, { invalidations, consistent: true }), inProcess(client)]
      const isWarned = Effect.sync(() => lines.some(({ text }) => text.includes("reads from the servers")))
      yield* writer(prices.put("tea", 1))
      yield* poll(Effect.andThen(near.run(price), isWarned), Boolean)
      expect(yield* Effect.andThen(writer(prices.put("tea", 2)), near.run(price))).toBe(2)
      expect((yield* near.stats).hits).toBe(0)
    }).pipe(Effect.provide([GhostDBTest, layer]))
  })

  it.effect.each(["a value", "an absence"])("does not hold %s of a shard that its channel does not know", (kind) =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([16_383, 16_383])
      const { raise, read, warnings, writer } = yield* twoProcesses(options)
      yield* Effect.all([writer(prices.delete("tea")), read, read, read])
      yield* moveSlot(servers, Number(yield* call(servers[0]!, "cluster", "KEYSLOT", "ghostdb:price:tea")))
      if (kind === "a value") {
        yield* writer(prices.put("tea", 1))
        expect(yield* Effect.all([read, read])).toEqual([1, 1])
        expect(warnings()).toMatchObject([{ text: expect.stringContaining(`${servers[1]!.port}`) }])
      }
      expect(yield* Effect.andThen(raise, read)).toBe(2)
    })
  )

  it.effect("sees each key of a write, under each prefix of its channel, on each new connection", () =>
    Effect.gen(function* () {
      const server = yield* oneServer
      const options = { url: urlOf(server), ...patient }
      const invalidations = yield* Redis.invalidations(options)
      const caches = yield* Effect.forEach(["a:", "b:"], (prefix) =>
        Effect.flatMap(Redis.make({ ...options, prefix }), (db) => nearCacheOn(db, { invalidations, consistent: true }))
      )
      const write = (value: number) => call(server, "mset", "a:x", value, "a:y", value, "b:x", value, "b:y", value)
      const read = Effect.all(caches.flatMap(({ db }) => [db.get("x"), db.get("y")]))
      const gets = callsOf(server, "mget")
      const holds = poll(Effect.all([gets, read, gets, TestClock.adjust(20)]), ([before, , after]) => after === before)
      const disconnect = call(server, "client", "KILL", "TYPE", "pubsub")
      yield* write(-1)
      for (const [value, trouble] of [Effect.void, disconnect, disconnect, Effect.void].entries()) {
        yield* Effect.all([holds, trouble, write(value)])
        expect((yield* read).map(Option.getOrNull)).toEqual([value, value, value, value])
      }
    }).pipe(Effect.provide(recorder().layer))
  )

  it.effect("waits for whichever master of a Cluster answers last", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([8000, 16_383])
      const { holds, read } = yield* twoProcesses(options)
      for (const slow of servers) {
        const signal = (name: NodeJS.Signals) => Effect.sync(() => slow.child.kill(name))
        const asked = callsOf(servers.find((server) => server !== slow)!, "hello")
        const before = yield* Effect.andThen(holds, asked)
        const waiting = yield* Effect.andThen(signal("SIGSTOP"), fork(read))
        const otherHasAnswered = poll(asked, (calls) => calls > before)
        const meanwhile = Effect.andThen(otherHasAnswered, within(0, Fiber.join(waiting)))
        expect(yield* Effect.ensuring(meanwhile, signal("SIGCONT"))).toBe("waits")
        expect(yield* Fiber.join(waiting)).toBe(1)
      }
    })
  )

  it.effect("answers from memory under Sentinel", () =>
    Effect.gen(function* () {
      const url = urlOf(yield* sentinelOf((yield* oneServer).port))
      const { holds, raise, read } = yield* twoProcesses({ url, sentinel: "main" })
      expect(yield* Effect.andThen(raise, read)).toBe(2)
      yield* holds
    })
  )

  it.effect("asks each master of a Cluster, and does not believe one that has become a replica", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([8000, 16_383, 16_383])
      const [first, owner, heir] = servers as [Server, Server, Server]
      const slot = Number(yield* call(owner, "cluster", "KEYSLOT", "ghostdb:price:tea"))
      const master = slot > 8000 ? owner : first
      yield* poll(
        Effect.exit(call(heir, "cluster", "REPLICATE", yield* idOf(master))),
        ({ _tag }) => _tag === "Success"
      )
      yield* inSync(heir)
      for (const server of servers) yield* untilReply(server, ["cluster", "NODES"], /slave/)
      const { raise, read } = yield* twoProcesses(options)
      const pings = Effect.forEach([first, owner], (server) => callsOf(server, "hello"))
      const [before, , after] = yield* Effect.all([pings, read, pings])
      expect(after).toEqual(before.map((calls) => calls + 1))

      // With a wrong password, the former master gets no write of the new one, and so reports none.
      yield* call(master, "config", "SET", "masterauth", "wrong")
      // A takeover is lost if the masters of a new Cluster are still raising their epochs.
      const takeOver = Effect.exit(call(heir, "cluster", "FAILOVER", "TAKEOVER"))
      yield* poll(Effect.andThen(takeOver, call(master, "info", "replication")), (info) => /role:slave/.test(`${info}`))
      expect(yield* Effect.andThen(raise, read)).toBe(2)
    })
  )
})

describe.skipIf(!isInstalled)("any near cache on Redis", () => {
  it.effect("learns when a version ends from another near cache that holds it", () =>
    Effect.gen(function* () {
      const server = yield* oneServer
      const lower = yield* nearCacheOn(yield* Redis.make({ url: urlOf(server), ...patient }))
      const upper = yield* nearCacheOn(lower.db)
      const tagged = GhostDB.store("tagged", Schema.Number, { ttl: "1 hour", tags: ["prices"] })
      const read = tagged.getOrElse("tea", Effect.succeed(0))
      const version = `ghostdb:${ReservedKeys.tag("prices")}`
      yield* lower.run(Effect.all([tagged.put("tea", 1), GhostDB.awaitIdle]))
      yield* Effect.all([call(server, "pexpire", version, "600000"), lower.run(read), upper.run(read)])
      yield* Effect.andThen(call(server, "del", version), TestClock.adjust("11 minutes"))
      expect(yield* upper.run(read)).toBe(0)
    })
  )

  it.effect("asks only once when a tag's version ends, and holds it no longer for having read it again", () =>
    Effect.gen(function* () {
      const server = yield* oneServer
      const { run } = yield* nearCacheOn(yield* Redis.make({ url: urlOf(server), ...patient }))
      const writer = inProcess(yield* Redis.make({ url: urlOf(server), ...patient }))
      const tagged = GhostDB.store("tagged", Schema.Number, { ttl: "1 hour", tags: ["prices"] })
      const read = (key: string) => run(tagged.getOrElse(key, Effect.succeed(0)))
      yield* writer(Effect.all([tagged.put("tea", 1), tagged.put("coffee", 2), GhostDB.awaitIdle]))
      const version = `ghostdb:${ReservedKeys.tag("prices")}`
      yield* call(server, "pexpire", version, "600000")
      yield* Effect.andThen(read("tea"), TestClock.adjust("9 minutes"))
      const before = yield* callsOf(server, "pttl")
      expect(yield* read("coffee")).toBe(2)
      expect((yield* callsOf(server, "pttl")) - before).toBe(1)
      // Redis's clock does not follow the test's, and this near cache has no channel that would report the end.
      yield* call(server, "del", version)
      expect(yield* read("tea")).toBe(1)
      expect(yield* Effect.andThen(TestClock.adjust("61 seconds"), read("tea"))).toBe(0)
    })
  )
})
