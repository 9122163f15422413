/** No single node's word about its Cluster is final. */
import * as Net from "node:net"
import { describe, expect, it, vi } from "@effect/vitest"
import { Effect, Option, Redacted } from "effect"
import { slotOf } from "../../../src/redis/servers/ClusterRoute.ts"
import { listening } from "../../support/listening.ts"
import { isLinux } from "../../support/tools.ts"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import {
  call,
  freePort,
  idOf,
  inSync,
  kill,
  masters,
  meet,
  member,
  ready,
  type Server,
  start,
  untilReply,
  urlOf
} from "../servers.ts"
import { nearProcessOf, processOf } from "../troubles.ts"

const lastSlots = [5460, 10_921, 16_383]

/** A key of the first shard. */
const key = Array.from({ length: 100 }, (_, i) => `k${i}`).find((key) => slotOf(`ghostdb:${key}`) <= 5460)!

const settingOf = (server: Server, name: string) =>
  Effect.map(call(server, "config", "GET", name), (reply) => (reply as ReadonlyArray<string>)[1]!)

const countOf = (server: Server, pattern: RegExp) =>
  Effect.map(call(server, "info", "everything"), (info) => Number(pattern.exec(String(info))?.[1] ?? 0))

const questionsTo = (server: Server) => countOf(server, /cmdstat_cluster\|slots:calls=(\d+)/)

/** Makes a Cluster of three masters, whose nodes meet at these addresses. A fourth is the replica of the first. */
const form = Effect.fnUntraced(function* (
  nodes: ReadonlyArray<{ server: Server; host: string; bus: number | string }>
) {
  const servers = nodes.map(({ server }) => server)
  for (const [at, { server }] of nodes.entries()) {
    yield* call(server, "cluster", "SET-CONFIG-EPOCH", at + 1)
    if (at < 3) yield* call(server, "cluster", "ADDSLOTSRANGE", (lastSlots[at - 1] ?? -1) + 1, lastSlots[at]!)
    for (const other of nodes.slice(0, at))
      yield* call(server, "cluster", "MEET", other.host, other.server.port, other.bus)
  }
  yield* ready(servers)
  for (const one of servers) {
    for (const other of servers) yield* untilReply(one, ["cluster", "NODES"], new RegExp(yield* idOf(other)))
  }
  if (servers[3] !== undefined) yield* replicate(servers[3], servers[0]!, servers)
  return servers
})

/** Makes a node a replica, and waits until all nodes list it. */
const replicate = Effect.fnUntraced(function* (replica: Server, master: Server, all: ReadonlyArray<Server>) {
  yield* call(master, "config", "SET", "repl-ping-replica-period", 1)
  yield* call(replica, "cluster", "REPLICATE", yield* idOf(master))
  yield* inSync(replica)
  for (const server of all) yield* untilReply(server, ["cluster", "SLOTS"], new RegExp(yield* idOf(replica)))
})

/** A Cluster whose nodes reach each other through relays. `cutOff` makes those drop all that is from or to one node. */
const relayedCluster = Effect.gen(function* () {
  let isolated = "nobody"
  const relayed = Effect.gen(function* () {
    const server = yield* member(60_000, [])
    const [id, port] = [yield* idOf(server), Number(yield* settingOf(server, "cluster-port"))]
    const sockets: Array<Net.Socket> = []
    const relay = Net.createServer((down) => {
      const up = Net.connect(port, "127.0.0.1")
      let sender: string | undefined
      // The header of a message has the ID of its sender at this place.
      down.once("data", (bytes) => (sender = bytes.toString("latin1", 40, 80)))
      for (const [from, to] of [
        [down, up],
        [up, down]
      ] as const) {
        sockets.push(from.on("error", () => {}).on("close", () => to.destroy()))
        from.on("data", (bytes) => [id, sender].includes(isolated) || to.write(bytes))
      }
    })
    const bus = yield* listening(relay, "127.0.0.1", () => sockets.forEach((socket) => void socket.destroy()))
    yield* call(server, "config", "SET", "cluster-announce-bus-port", bus)
    return { server, host: "127.0.0.1", bus }
  })
  const servers = yield* form(yield* Effect.replicateEffect(relayed, 4))
  return { servers, cutOff: (server: Server) => Effect.map(idOf(server), (id) => (isolated = id)) }
})

describe.skipIf(!isInstalled)("a Cluster", { concurrent: true }, () => {
  const processOn = (servers: ReadonlyArray<Server>, options: Parameters<typeof processOf>[0] = {}) =>
    processOf({ url: servers.map(urlOf), cluster: true, ...options })

  for (const [what, denied] of [
    ["by its epoch", []],
    ["by the majority, for a user without CLUSTER NODES", ["-cluster|nodes"]]
  ] as const) {
    it.live(`is followed past a master that is cut off and goes on serving, ${what}`, () =>
      Effect.gen(function* () {
        const { cutOff, servers } = yield* relayedCluster
        const [old, other, , heir] = servers as [Server, Server, Server, Server]
        yield* call(old, "set", `ghostdb:${key}`, '"old"')
        for (const server of servers)
          yield* call(server, "acl", "SETUSER", "app", "on", ">pw", "~*", "+@all", ...denied)
        const login = { username: "app", password: Redacted.make("pw") }
        const { db } = yield* processOn(servers, login)
        expect(yield* db.get(key)).toEqual(Option.some("old"))
        yield* cutOff(old)
        yield* call(heir, "cluster", "FAILOVER", "TAKEOVER")
        yield* untilReply(other, ["cluster", "SLOTS"], new RegExp(`^0,5460,[^,]*,${heir.port},`))
        yield* call(heir, "set", `ghostdb:${key}`, '"new"')
        const isNew = (found: Option.Option<unknown>) => Option.getOrNull(found) === "new"
        // A process that knows only the old master hears of the new one from those that it names.
        for (const reader of [db, (yield* processOn([old], login)).db]) yield* poll(reader.get(key), isNew)
        // Each flush asks for the layout, and no answer of the old master leads back to it.
        for (let round = 0; round < 10; round++) yield* db.flush
        expect(yield* call(old, "get", `ghostdb:${key}`)).toBe('"old"')
      })
    )
  }

  it.live("is asked at all its nodes, though the options name one", () =>
    Effect.gen(function* () {
      const { servers } = yield* masters([4000, 8000, 12_000, 16_383])
      const { db } = yield* processOn(servers.slice(0, 1))
      for (let round = 0; round < 40; round++) yield* db.flush
      const questions = yield* Effect.forEach(servers, questionsTo)
      // The named node is also asked every five seconds whether its address has moved.
      expect(Math.min(...questions)).toBeGreaterThan(Math.max(...questions.slice(1)) / 4)
    })
  )

  it.live.skipIf(!isLinux)("keeps its near caches when a master has a new address, and names its old one", () =>
    Effect.gen(function* () {
      // The test's own client reaches each node at the first address.
      const at = (host: string) => ["--bind", "127.0.0.1", host, "--bind-source-addr", host, "--protected-mode", "no"]
      const nodes = yield* Effect.forEach(["127.0.0.2", "127.0.0.3", "127.0.0.4"], (host) =>
        Effect.flatMap(member(60_000, at(host)), (server) =>
          Effect.map(settingOf(server, "cluster-port"), (bus) => ({ server, host, bus }))
        )
      )
      const [before, other] = (yield* form(nodes)) as [Server, Server]
      const options = { url: `redis://127.0.0.3:${other.port}`, cluster: true }
      const near = yield* nearProcessOf(options)
      yield* call(before, "set", `ghostdb:${key}`, 1)
      yield* near.holds(key, 1)
      const dir = yield* settingOf(before, "dir")
      yield* kill(before, "SIGTERM")
      const cluster = ["--cluster-enabled", "yes", "--cluster-port", nodes[0]!.bus, "--dir", dir]
      const moved = yield* start(before.port, ...cluster, ...at("127.0.0.5"))
      yield* ready([moved])
      yield* call(moved, "set", `ghostdb:${key}`, 2)
      yield* near.holds(key, 2)

      const { db } = yield* processOn([], options)
      yield* db.get(key)
      const clients = Effect.map(call(moved, "client", "LIST"), (list) =>
        String(list)
          .match(/^id=\d+(?=.* sub=1 )/gm)
          ?.sort()
      )
      const listeners = yield* poll(clients, (ids) => ids?.length === 1)
      // The near cache asks every five seconds, and the other process at each flush.
      const asked = yield* questionsTo(moved)
      yield* poll(questionsTo(moved), (count) => count > asked)
      for (let round = 0; round < 10; round++) expect(yield* db.flush).toBe("FLUSHED")
      yield* call(moved, "set", `ghostdb:${key}`, 3)
      yield* near.holds(key, 3)
      expect(yield* clients).toEqual(listeners)
    })
  )

  it.live("is not left for the Cluster that one of its nodes was moved to, not even while it is down", () =>
    Effect.gen(function* () {
      const [own, foreign, moved] = yield* Effect.all([masters(lastSlots), masters([16_383]), member(60_000, [])], {
        concurrency: 3
      })
      const stranger = foreign.servers[0]!
      yield* meet(moved, own.servers)
      yield* replicate(moved, own.servers[0]!, own.servers)
      const seeds = [moved, ...own.servers]
      const hasty = { attemptTimeout: "2 seconds" } as const
      const running = [yield* processOn(seeds, hasty), yield* processOn([moved], hasty)]
      for (const { db } of running) yield* poll(Effect.isSuccess(db.put(key, 1)), Boolean)
      for (const server of own.servers) yield* call(server, "cluster", "FORGET", yield* idOf(moved))
      yield* call(moved, "cluster", "RESET", "SOFT")
      yield* meet(moved, [stranger])
      yield* ready([moved])
      yield* call(stranger, "set", "ghostdb:theirs", 1)

      for (const { db } of [...running, yield* processOn(seeds)]) {
        for (let round = 0; round < 5; round++) yield* Effect.ignore(Effect.andThen(db.flush, db.put(key, 2)))
      }
      expect(yield* call(own.servers[0]!, "get", `ghostdb:${key}`)).toBe("2")
      yield* Effect.forEach(own.servers, (server) => kill(server))
      for (const { db, logged } of running) {
        yield* poll(Effect.void, () => logged(`ignores ${urlOf(moved)}, which belongs to another Cluster`).length === 1)
        yield* Effect.flip(db.put(key, 3))
      }
      expect(yield* call(stranger, "keys", "*")).toEqual(["ghostdb:theirs"])
    })
  )

  it.live("sends no command to a node of another Cluster that has got a master's address", () =>
    Effect.gen(function* () {
      const { servers } = yield* masters(lastSlots)
      const { db } = yield* processOn(servers, { attemptTimeout: "500 millis" })
      yield* poll(Effect.isSuccess(db.put(key, 1)), Boolean)
      yield* kill(servers[0]!)
      const stranger = yield* start(
        servers[0]!.port,
        "--cluster-enabled",
        "yes",
        "--cluster-port",
        `${yield* freePort}`
      )
      yield* call(stranger, "cluster", "ADDSLOTSRANGE", 0, 16_383)
      yield* ready([stranger])
      const later = yield* processOn(servers.slice(1), { attemptTimeout: "500 millis" })
      yield* Effect.flip(later.db.put(key, 2))
      yield* poll(Effect.flip(db.put(key, 2)), ({ message }) => message.includes("another Cluster"))
      expect(yield* call(stranger, "dbsize")).toBe(0)
    })
  )
})

it.live.skipIf(!isInstalled)("a node that has hung is asked again after a minute", () =>
  Effect.gen(function* () {
    const [{ options, servers }, replica] = yield* Effect.all([masters([8191, 16_383]), member(60_000, [])], {
      concurrency: 2
    })
    yield* meet(replica, servers)
    yield* replicate(replica, servers[0]!, servers)
    const { db } = yield* processOf(options)
    replica.child.kill("SIGSTOP")
    for (let round = 0; round < 10; round++) expect(yield* db.flush).toBe("FLUSHED")
    replica.child.kill("SIGCONT")
    const now = performance.now.bind(performance)
    yield* Effect.acquireRelease(
      Effect.sync(() => vi.spyOn(performance, "now").mockImplementation(() => now() + 61_000)),
      (spy) => Effect.sync(() => spy.mockRestore())
    )
    const before = yield* questionsTo(replica)
    yield* poll(Effect.andThen(db.flush, questionsTo(replica)), (count) => count > before + 3)
  })
)
