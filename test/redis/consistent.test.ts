/** A consistent near cache on Redis. The test clock stands still, so no timeout ends a wait, and no probe is sent. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { nearCacheOn } from "../cache/near/processes.js"
import { start as fork, within } from "../cache/tables/scenes.js"
import { inProcess } from "../support/clusters.js"
import * as Link from "../support/Link.js"
import { recorder } from "../support/recorder.js"
import { isInstalled } from "./programs.js"
import {
  call,
  freePort,
  idOf,
  inSync,
  masters,
  moveSlot,
  poll,
  replicaOf,
  type Server,
  sentinelOf,
  start,
  until,
  urlOf
} from "./servers.js"
import { patient } from "./troubles.js"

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
  yield* Effect.zipRight(writer(prices.put("tea", 1)), holds)
  const warnings = () => lines.filter(({ text }) => text.includes("reads from the servers"))
  return { hits, holds, raise: writer(prices.put("tea", 2)), read, warnings, writer }
})

const oneServer = Effect.flatMap(freePort, start)

const callsOf = (server: Server, command: string) =>
  Effect.map(call(server, "info", "commandstats"), (stats) =>
    Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(String(stats))?.[1] ?? 0)
  )

describe.skipIf(!isInstalled)("a consistent near cache on Redis", () => {
  it.scoped.each([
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

  it.scoped.each(["answers late", "stays silent"])("gives no old value if its channel %s", (trouble) =>
    Effect.gen(function* () {
      const server = yield* oneServer
      const link = yield* Link.make(server.port)
      const { holds, raise, read } = yield* twoProcesses({ url: urlOf(server) }, { url: `redis://${link.address}` })
      yield* Effect.zipRight(link.freeze, raise)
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

  it.scoped("takes no refusal for a confirmation, and says why it reads from the server", () =>
    Effect.gen(function* () {
      const server = yield* oneServer
      const { hits, read, warnings } = yield* twoProcesses({ url: urlOf(server) })
      yield* call(server, "ACL", "SETUSER", "default", "-ping")
      const before = yield* hits
      expect([yield* read, yield* read, yield* hits]).toEqual([1, 1, before])
      expect(warnings()).toMatchObject([{ text: expect.stringContaining("NOPERM") }])
    })
  )

  it.scoped.each(["in front of another client", "to a replica"])("does not believe a channel %s", (kind) => {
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
      yield* poll(Effect.zipRight(near.run(price), isWarned), Boolean)
      expect(yield* Effect.zipRight(writer(prices.put("tea", 2)), near.run(price))).toBe(2)
      expect((yield* near.stats).hits).toBe(0)
    }).pipe(Effect.provide([GhostDBTest, layer]))
  })

  it.scoped.each(["a value", "an absence"])("does not hold %s of a shard that its channel does not know", (kind) =>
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
      expect(yield* Effect.zipRight(raise, read)).toBe(2)
    })
  )

  it.scoped("answers from memory under Sentinel", () =>
    Effect.gen(function* () {
      const url = urlOf(yield* sentinelOf((yield* oneServer).port))
      const { holds, raise, read } = yield* twoProcesses({ url, sentinel: "main" })
      expect(yield* Effect.zipRight(raise, read)).toBe(2)
      yield* holds
    })
  )

  it.scoped("asks each master of a Cluster, and does not believe one that has become a replica", () =>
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
      for (const server of servers) yield* until(server, ["cluster", "NODES"], /slave/)
      const { raise, read } = yield* twoProcesses(options)
      const pings = Effect.forEach([first, owner], (server) => callsOf(server, "hello"))
      const [before, , after] = yield* Effect.all([pings, read, pings])
      expect(after).toEqual(before.map((calls) => calls + 1))

      // With a wrong password, the former master gets no write of the new one, and so reports none.
      yield* call(master, "config", "SET", "masterauth", "wrong")
      // A takeover is lost if the masters of a new Cluster are still raising their epochs.
      const takeOver = Effect.exit(call(heir, "cluster", "FAILOVER", "TAKEOVER"))
      yield* poll(Effect.zipRight(takeOver, call(master, "info", "replication")), (info) =>
        /role:slave/.test(`${info}`)
      )
      expect(yield* Effect.zipRight(raise, read)).toBe(2)
    })
  )
})
