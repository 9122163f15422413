/** One server's trouble in a Cluster stays its own. The tests mostly wait for their servers, so they run at once. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { Command } from "ioredis"
import { slotOf } from "../../src/redis/servers/ClusterRoute.ts"
import { poll } from "../support/until.ts"
import { isInstalled } from "./programs.ts"
import {
  call,
  idOf,
  inSync,
  kill,
  masters,
  meet,
  member,
  ready,
  restart,
  type Server,
  save,
  untilReply,
  urlOf
} from "./servers.ts"
import { cutReplicas, forwarder, hasKeys, nearProcessOf, processOf } from "./troubles.ts"

it("gives each key the slot that ioredis does", () => {
  const keys = ["", "a", "123456789", "é日本😀", "{a}b", "a{b}{c}", "a{{b}}", "{a", "a}{b", "}{é}", "x".repeat(1000)]
  expect(keys.map(slotOf)).toEqual(keys.map((key) => new Command("get", [key]).getSlot()))
  // An empty hash tag is none, and a later one does not count. These are the answers of `CLUSTER KEYSLOT`.
  expect(["{}a", "foo{}{bar}"].map(slotOf)).toEqual([10_875, 8363])
})

const lastSlots = [5460, 10_921, 16_383]

/** A key on each of three shards. */
const [a = "", b = "", c = ""] = lastSlots.map((last, at) =>
  Array.from({ length: 100 }, (_, i) => `k${i}`).find((key) => {
    const slot = slotOf(`ghostdb:${key}`)
    return slot <= last && slot > (lastSlots[at - 1] ?? -1)
  })
)

const threeShards = Effect.map(masters(lastSlots, "--cluster-require-full-coverage", "no"), ({ options, servers }) => ({
  options,
  servers: servers as [Server, Server, Server]
}))

/** A master with all slots, and its replica. */
const oneShard = Effect.gen(function* () {
  const [{ options, servers }, replica] = yield* Effect.all([masters([16_383]), member(60_000, [])], { concurrency: 2 })
  const master = servers[0]!
  yield* meet(replica, [master])
  yield* call(replica, "cluster", "REPLICATE", yield* idOf(master))
  yield* inSync(replica)
  // A replica is listed once it has received something.
  yield* Effect.andThen(call(master, "set", "any", 1), call(master, "del", "any"))
  yield* call(replica, "config", "SET", "cluster-node-timeout", 1000)
  yield* call(master, "config", "SET", "cluster-node-timeout", 1000)
  yield* untilReply(master, ["cluster", "SLOTS"], new RegExp(yield* idOf(replica)))
  for (const node of [master, replica]) yield* call(node, "config", "SET", "cluster-node-timeout", 60_000)
  return { master, options, replica }
})

const promote = (replica: Server) =>
  Effect.andThen(call(replica, "cluster", "FAILOVER", "TAKEOVER"), untilReply(replica, ["role"], /^master/))

const callsOf = (server: Server, command: string) =>
  Effect.map(call(server, "info", "commandstats"), (info) =>
    Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(String(info))?.[1] ?? 0)
  )

describe.skipIf(!isInstalled)("a Cluster", { concurrent: true }, () => {
  it.live("fails the commands of a master at once when that has been away for attemptTimeout, and no others", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* threeShards
      const { db, logged, skip } = yield* processOf(options)
      yield* Effect.forEach([a, b, c], (key) => db.put(key, 1))
      yield* kill(servers[0])
      yield* poll(Effect.void, () => logged("does not answer").length > 0)
      yield* Effect.replicateEffect(skip(60_000), 61)
      expect(yield* Effect.flip(db.get(a))).toMatchObject({ failures: [{ node: urlOf(servers[0]) }] })
      expect(yield* Effect.forEach([b, c], (key) => db.get(key))).toEqual([Option.some(1), Option.some(1)])
      expect(yield* db.ping).toEqual(servers.slice(1).map(urlOf))
      yield* restart(servers[0])
      yield* poll(Effect.isSuccess(db.put(a, 2)), (isStored) => isStored)
      expect([logged("does not answer").length, logged("answers again").length]).toEqual([1, 1])
    })
  )

  it.live("fails commands at once when it has answered CLUSTERDOWN for attemptTimeout", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([16_383])
      const { db, skip } = yield* processOf({ ...options, attemptTimeout: "3 minutes" })
      yield* db.put(a, 1)
      yield* call(servers[0]!, "cluster", "DELSLOTS", 0)
      yield* untilReply(servers[0]!, ["cluster", "INFO"], /cluster_state:fail/)
      const first = yield* Effect.forkChild(Effect.flip(db.get(a)))
      yield* poll(
        Effect.andThen(
          skip(10_000),
          Effect.sync(() => Option.fromNullishOr(first.pollUnsafe()))
        ),
        Option.isSome
      )
      expect((yield* Effect.flip(db.get(a))).message).toContain("CLUSTERDOWN")
      yield* call(servers[0]!, "cluster", "ADDSLOTS", 0)
      yield* ready(servers)
      expect(yield* db.get(a)).toEqual(Option.some(1))
    })
  )

  it.live("repeats a flush only on the master that has restarted, while another one is away", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* threeShards
      const [away, restarted, healthy] = servers
      const { db, logged, skip } = yield* processOf(options)
      yield* call(restarted, "set", `ghostdb:${b}`, '"old"')
      yield* save(restarted)
      expect(yield* db.flush).toBe("FLUSHED")
      yield* db.put(c, "new")
      const scans = yield* callsOf(healthy, "scan")
      yield* Effect.all([kill(away), kill(restarted)])
      yield* Effect.replicateEffect(skip(1000), 60)
      const again = yield* restart(restarted)
      yield* hasKeys(again, 0)
      yield* Effect.provideService(GhostDB.awaitIdle, GhostDB, db)
      expect([yield* db.get(c), yield* callsOf(healthy, "scan")]).toEqual([Option.some("new"), scans])
      expect(logged("lost a flush")).toMatchObject([{ level: "WARN", annotations: { node: urlOf(restarted) } }])
    })
  )

  it.live("stores the loads that run while a master restarts, except those of that master's keys", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* threeShards
      const { db } = yield* processOf(options)
      const store = GhostDB.forSchema(Schema.Number, { prefix: "" })
      const [hasBegun, mayEnd] = [yield* Latch.make(false), yield* Latch.make(false)]
      const load = (key: string) =>
        Effect.gen(function* () {
          yield* hasBegun.close
          const value = Effect.as(Effect.andThen(hasBegun.open, mayEnd.await), 1)
          const fiber = yield* Effect.forkChild(Effect.provideService(store.getOrElse(key, value), GhostDB, db))
          return yield* Effect.as(hasBegun.await, fiber)
        })
      const loads = [yield* load(a), yield* load(b)]
      // The restart brings back a lease that another process has removed.
      yield* save(servers[0])
      yield* call(servers[0], "del", `ghostdb:${a}`)
      yield* kill(servers[0])
      yield* ready([yield* restart(servers[0])])
      yield* db.get(a)
      yield* mayEnd.open
      yield* Effect.forEach(loads, (fiber) => Fiber.join(fiber))
      expect([yield* db.get(a), yield* db.get(b)]).toEqual([Option.none(), Option.some(1)])
    })
  )

  it.live("never reads from the replica of its only master, whose connection is closed again and again", () =>
    Effect.gen(function* () {
      const { master, options, replica } = yield* oneShard
      const { db } = yield* processOf(options)
      yield* db.put(a, "old")
      yield* hasKeys(replica, 1)
      yield* cutReplicas(master)
      yield* db.delete(a)
      for (let round = 0; round < 10; round++) {
        yield* call(master, "client", "KILL", "TYPE", "normal")
        const found = yield* Effect.forEach([0, 1, 2, 5, 10, 20], (millis) => Effect.delay(db.get(a), millis), {
          concurrency: "unbounded"
        })
        expect(found.filter(Option.isSome)).toEqual([])
      }
      expect(yield* callsOf(replica, "mget")).toBe(0)
    })
  )

  it.live("repairs what a promoted replica lacks, and what that loses at its own restart", () =>
    Effect.gen(function* () {
      const { master, options, replica } = yield* oneShard
      const { db, logged, skip } = yield* processOf(options)
      yield* call(master, "set", `ghostdb:${b}`, '"before the flush"')
      yield* hasKeys(replica, 1)
      yield* cutReplicas(master)
      expect(yield* db.flush).toBe("FLUSHED")
      yield* promote(replica)
      yield* untilReply(master, ["role"], /^slave/)
      // The redirection tells the client of the new master.
      yield* db.get(c)
      yield* hasKeys(replica, 0)
      yield* Effect.provideService(GhostDB.awaitIdle, GhostDB, db)
      yield* Effect.replicateEffect(Effect.andThen(skip(5000), db.get(c)), 7)

      yield* db.put(a, "old")
      yield* save(replica)
      yield* db.delete(a)
      yield* kill(replica)
      yield* restart(replica)
      expect(yield* db.get(a)).toEqual(Option.none())
      yield* poll(Effect.void, () => logged("were removed").length > 0)
      expect(logged("were removed")).toMatchObject([{ annotations: { node: urlOf(replica), removed: 1 } }])
      expect(logged("lost a flush")).toHaveLength(1)
    })
  )

  it.live("follows a failover behind addresses that keep their roles, and so does a near cache", () =>
    Effect.gen(function* () {
      const { master, replica } = yield* oneShard
      let [first, second] = [master, replica]
      const [front, back] = [yield* forwarder(() => first), yield* forwarder(() => second)]
      const announce = Effect.gen(function* () {
        yield* call(first, "config", "SET", "cluster-announce-port", front)
        yield* call(second, "config", "SET", "cluster-announce-port", back)
        for (const node of [first, second]) {
          yield* untilReply(node, ["cluster", "SLOTS"], new RegExp(`^0,16383,[^,]*,${front},${yield* idOf(first)}`))
        }
      })
      // The nodes ping each other at half this time, which is how they hear of a new port.
      for (const node of [master, replica]) yield* call(node, "config", "SET", "cluster-node-timeout", 2000)
      yield* announce
      const options = { url: urlOf({ port: front }), cluster: true }
      const [{ db }, near] = [yield* processOf(options), yield* nearProcessOf(options)]
      yield* db.put(a, 1)
      yield* near.holds(a, 1)
      yield* cutReplicas(replica)
      ;[first, second] = [replica, master]
      yield* promote(replica)
      yield* announce
      expect(yield* db.put(a, 2)).toBe("STORED")
      expect(yield* call(replica, "get", `ghostdb:${a}`)).toBe("2")
      yield* near.holds(a, 2)
    })
  )

  it.live("is found again by a near cache when all its nodes have new addresses", () =>
    Effect.gen(function* () {
      const [before, after] = yield* Effect.all([masters([8191, 16_383]), masters([16_383])], { concurrency: 2 })
      let current = before
      const options = { url: urlOf({ port: yield* forwarder(() => current.servers[0]!) }), cluster: true }
      const near = yield* nearProcessOf(options)
      yield* call(before.servers[0]!, "set", `ghostdb:${a}`, 1)
      yield* near.holds(a, 1)
      current = after
      yield* Effect.forEach(before.servers, (server) => kill(server))
      for (const value of [2, 3]) {
        yield* call(after.servers[0]!, "set", `ghostdb:${a}`, value)
        yield* near.holds(a, value)
      }
    })
  )

  it.live("has its near caches back when a dead master's slots are given away, and logs their absence", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([16_382, 16_383], "--cluster-require-full-coverage", "no")
      const [heir, dead] = servers as [Server, Server]
      const near = yield* nearProcessOf(options)
      yield* call(heir, "set", `ghostdb:${a}`, 1)
      yield* near.holds(a, 1)
      const id = yield* idOf(dead)
      yield* kill(dead)
      const named = () => near.logged("hold nothing").length > 0
      yield* poll(near.skip(200), named)
      yield* call(heir, "cluster", "FORGET", id)
      yield* call(heir, "cluster", "ADDSLOTS", 16_383)
      yield* call(heir, "set", `ghostdb:${a}`, 2)
      yield* near.holds(a, 2)
      expect(near.logged("to near caches again")).toHaveLength(1)
    })
  )

  it.live("serves although its nodes announce no host", () =>
    Effect.gen(function* () {
      const { options } = yield* masters([8191, 16_383], "--cluster-preferred-endpoint-type", "unknown-endpoint")
      const { db } = yield* processOf({ ...options, url: options.url[0]! })
      expect(yield* Effect.forEach([a, c], (key) => db.put(key, 1))).toEqual(["STORED", "STORED"])
    })
  )
})
