/** The address in the options moves to other servers, and the old ones keep running. The tests mostly wait. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { Cluster } from "ioredis"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import {
  call,
  freePort,
  inSync,
  masters,
  replicaOf,
  type Server,
  sentinelOf,
  start,
  untilReply,
  urlOf
} from "../servers.ts"
import { forwarder, nearProcessOf, processOf } from "../troubles.ts"

/** Servers that hold the key `price` on `master`, and that are found through any of `doors`. */
interface Side {
  readonly master: Server
  readonly doors: ReadonlyArray<Server>
}

const priced = (price: number, master: Server, doors: ReadonlyArray<Server>) =>
  Effect.as(call(master, "set", "ghostdb:price", price), { master, doors })

const server = Effect.flatMap(freePort, start)

/** The second master has one slot, and not that of the key. */
const aCluster = (price: number) =>
  Effect.flatMap(masters([16_382, 16_383]), ({ servers }) => priced(price, servers[0]!, servers))

/** The cheaper group has the later epoch, which must not count for the other. */
const aGroup = Effect.fnUntraced(function* (price: number, given?: Server) {
  const master = given ?? (yield* server)
  const settings = [`sentinel config-epoch main ${1000 - price}`, "sentinel down-after-milliseconds main 600000"]
  const doors = yield* Effect.replicateEffect(sentinelOf(master.port, ...settings), 2)
  for (const one of doors) yield* untilReply(one, ["sentinel", "sentinels", "main"], /runid/)
  return yield* priced(price, master, doors)
})

const kinds = [
  ["a Cluster", aCluster, { cluster: true }],
  ["Sentinels", aGroup, { sentinel: "main" }]
] as const

/** A load balancer, which leads to one of the doors of a side. */
const balancer = Effect.fnUntraced(function* (first: Side, door = 0) {
  const state = { side: first }
  const port = yield* forwarder(() => state.side.doors[door]!)
  return Object.assign(state, { url: urlOf({ port }) })
})

type Process = Effect.Success<ReturnType<typeof processOf>>

const reads = ({ db }: Process, price: number | null) =>
  poll(Effect.option(db.get("price")), (found) => Option.isSome(found) && Option.getOrNull(found.value) === price)

describe.skipIf(!isInstalled)("an address that moves", { concurrent: true }, () => {
  for (const [kind, sideOf, how] of kinds) {
    it.live(`is followed there and back, by a process and by a near cache: ${kind}`, () =>
      Effect.gen(function* () {
        const [blue, green] = yield* Effect.all([sideOf(100), sideOf(120)], { concurrency: 2 })
        const address = yield* balancer(blue)
        const options = { url: address.url, ...how }
        const [process, near] = [yield* processOf(options), yield* nearProcessOf(options)]
        yield* Effect.all([reads(process, 100), near.holds("price", 100)])

        address.side = green
        yield* Effect.all([reads(process, 120), near.holds("price", 120)], { concurrency: 2 })
        // Only tracking on the new servers can tell of this.
        yield* call(green.master, "set", "ghostdb:price", 130)
        yield* near.holds("price", 130)
        expect(process.logged(`follows ${address.url}`)).toHaveLength(1)

        yield* process.db.delete("price")
        address.side = blue
        yield* poll(process.db.get("price"), () => process.logged("as after a rollback").length === 2)
        // The delete is among the last writes, so it is repaired.
        yield* poll(call(blue.master, "exists", "ghostdb:price"), (count) => count === 0)
        yield* call(blue.master, "set", "ghostdb:price", 140)
        yield* Effect.all([reads(process, 140), near.holds("price", 140)], { concurrency: 2 })
        expect(process.logged("ignores")).toEqual([])
      })
    )
  }

  for (const [kind, sideOf, how] of kinds) {
    it.live(`is followed once most of the addresses have moved, and named in the log before: ${kind}`, () =>
      Effect.gen(function* () {
        const [blue, green] = yield* Effect.all([sideOf(100), sideOf(120)], { concurrency: 2 })
        const addresses = yield* Effect.forEach([0, 1, 0], (door) => balancer(blue, door))
        const process = yield* processOf({ url: addresses.map(({ url }) => url), ...how })
        yield* reads(process, 100)
        addresses[0]!.side = green
        yield* poll(Effect.void, () => process.logged(`ignores ${addresses[0]!.url}`).length === 1)
        expect(yield* process.db.get("price")).toEqual(Option.some(100))
        addresses[1]!.side = green
        yield* reads(process, 120)
        expect(process.logged("follows")).toHaveLength(1)
      })
    )
  }

  // No balancer is in between, since its end would close a leaked socket before `setup.ts` looks for one.
  for (const [kind, sideOf, how] of kinds) {
    it.live(`is looked for on connections that do not stay open: ${kind}`, () =>
      Effect.gen(function* () {
        const door = (yield* sideOf(100)).doors[0]!
        yield* reads(yield* processOf({ url: urlOf(door), ...how }), 100)
        const info = Effect.map(call(door, "info", "stats"), String)
        const accepted = Effect.map(info, (text) => Number(/total_connections_received:(\d+)/.exec(text)?.[1]))
        const before = yield* accepted
        // One connection may be the subscription to a Sentinel. A check has had its answer when the next one begins.
        yield* poll(accepted, (now) => now >= before + 3, "the address is checked twice")
      })
    )
  }

  it.live("is followed if it is the name of a first node of the program's client, and resolves anew", () =>
    Effect.gen(function* () {
      const [blue, green] = yield* Effect.all([aCluster(100), aCluster(120)], { concurrency: 2 })
      let port = yield* forwarder(() => blue.master)
      const client = new Cluster([{ host: "cache.test" }], {
        lazyConnect: true,
        useSRVRecords: true,
        resolveSrv: (_, answer) => answer(null, [{ name: "node.test", port, priority: 0, weight: 0 }]),
        dnsLookup: (_, answer) => answer(null, "127.0.0.1")
      })
      const process = yield* processOf({ client })
      yield* reads(process, 100)
      port = green.master.port
      yield* reads(process, 120)
    })
  )

  it.live("to a stray group of Sentinels with a later epoch hides no failover of the own group", () =>
    Effect.gen(function* () {
      const master = yield* server
      const replica = yield* Effect.tap(replicaOf(master), inSync)
      const [own, stray] = yield* Effect.all([aGroup(120, master), aGroup(100)], { concurrency: 2 })
      const addresses = yield* Effect.forEach([0, 1, 0], (door) => balancer(own, door))
      const process = yield* processOf({ url: addresses.map(({ url }) => url), sentinel: "main" })
      yield* reads(process, 120)
      addresses[2]!.side = stray
      const hasListener = (door: Server) => untilReply(door, ["client", "list"], / sub=[1-9]/)
      yield* hasListener(own.doors[0]!)
      yield* Effect.all([call(own.doors[0]!, "client", "kill", "type", "pubsub"), hasListener(stray.doors[0]!)])
      yield* poll(Effect.exit(call(own.doors[0]!, "sentinel", "failover", "main")), ({ _tag }) => _tag === "Success")
      yield* untilReply(replica, ["info", "replication"], /role:master/)
      yield* call(replica, "set", "ghostdb:price", 130)
      yield* reads(process, 130)
      expect(process.logged("follows")).toEqual([])
    })
  )

  it.live("is not followed to a stray Cluster that only some connections reach", () =>
    Effect.gen(function* () {
      const [own, stray] = yield* Effect.all([aCluster(100), aCluster(120)], { concurrency: 2 })
      let connections = 0
      const port = yield* forwarder(() => (connections++ % 3 === 0 ? own : stray).master)
      const { db, logged } = yield* processOf({ url: urlOf({ port }), cluster: true })
      yield* poll(Effect.void, () => connections > 4)
      expect([yield* db.get("price"), logged("follows")]).toEqual([Option.some(100), []])
    })
  )
})
