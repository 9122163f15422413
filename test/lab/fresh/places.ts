/** The caches that processes share, and what befalls them. */
import { execFileSync, spawn } from "node:child_process"
import { appendFileSync, mkdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Effect, type Scope } from "effect"
import * as Servers from "../../redis/servers.ts"
import { freePort } from "../../support/ports.ts"
import type { Random } from "../simulation/Random.ts"
import * as Groups from "./groups.ts"
import type { Old } from "./judge.ts"
import * as Neighbours from "./neighbours.ts"
import { ended, host, threeNodes } from "./nodeProcesses.ts"
import { root } from "./processes.ts"
import type { Cache } from "./user.ts"

/** A running cache. */
export interface Place {
  readonly cache: Cache
  /** One trouble, from its beginning to its end. */
  readonly trouble?: Effect.Effect<unknown>
  /** Troubles that come once each, in place of `trouble`. The run ends with them. */
  readonly episodes?: ReadonlyArray<Groups.Episode>
  /** Whether the process of that number has a near cache, if only some have. */
  readonly hasNear?: (me: number) => boolean
  /** Whether some commands run in clients of their own, which end with them. */
  readonly hasJobs?: boolean
  /** If present, nobody flushes, and this counts the entries that nobody replaced and that are missing all the same. */
  readonly lost?: Effect.Effect<number>
  /** Whether an old read is within a bound that `src/specification.md` states. */
  readonly excuses?: (old: Old) => boolean
}

export type Start = (folder: string, random: Random) => Effect.Effect<Place, unknown, Scope.Scope>

/** Three nodes that can be made to fail. */
interface Nodes {
  readonly ports: ReadonlyArray<number>
  readonly addresses: ReadonlyArray<string>
  readonly start: (port: number) => Effect.Effect<unknown>
  readonly end: (port: number, signal: "SIGTERM" | "SIGKILL") => Effect.Effect<unknown>
  readonly freeze: (port: number, millis: number) => Effect.Effect<void>
  readonly random: Random
}

type Trouble = (nodes: Nodes) => Effect.Effect<unknown>

export const inTurn =
  (signal: "SIGTERM" | "SIGKILL"): Trouble =>
  ({ end, ports, random, start }) => {
    let turn = 0
    return Effect.suspend(() => {
      const port = ports[turn++ % ports.length]!
      return end(port, signal).pipe(
        Effect.andThen(Effect.sleep(random.between(500, 2500))),
        Effect.andThen(start(port)),
        Effect.andThen(Effect.sleep(random.between(1000, 4000)))
      )
    })
  }

export const restartOfAll: Trouble = ({ end, ports, random, start }) =>
  Effect.gen(function* () {
    yield* Effect.forEach(ports, (port) => end(port, "SIGTERM"), { concurrency: "unbounded" })
    const first = random.int(0, ports.length - 1)
    for (const port of [...ports.slice(first), ...ports.slice(0, first)]) {
      yield* start(port)
      yield* Effect.sleep(random.between(0, 3000))
    }
  })

export const freezing: Trouble = ({ freeze, ports, random }) =>
  Effect.suspend(() => freeze(random.pick(ports), random.between(2500, 6000)))

const hiccups: Trouble = ({ addresses, random }) => Effect.suspend(() => Neighbours.hiccup(addresses, random))

const floods: Trouble = ({ addresses }) => Neighbours.flood(addresses, 5000)

/** Each kind of trouble in turn. */
const mixed =
  (...troubles: ReadonlyArray<Trouble>): Trouble =>
  (nodes) => {
    let turn = 0
    const all = troubles.map((trouble) => trouble(nodes))
    return Effect.suspend(() => all[turn++ % all.length]!)
  }

/** Three nodes, started as users do, and their nodes file. */
const startNodes = Effect.fnUntraced(function* (folder: string, options: ReadonlyArray<string>, hasData: boolean) {
  execFileSync(process.execPath, [join(root, "src", "build", "command.ts"), join(folder, "cli")])
  const data = join(folder, "data")
  mkdirSync(data)
  const kept = hasData ? ["--data", data, "--snapshot-interval", "5s"] : []
  const optionsOf = (port: number) => ["--file", join(folder, `${port}.conf`), ...kept, ...options]
  const { childOf, ...three } = yield* threeNodes(join(folder, "cli", "main.js"), optionsOf)
  const file = join(folder, "gdb.conf")
  writeFileSync(file, three.addresses.map((address) => `${address}\n`).join(""))
  const freeze = (port: number, millis: number) => {
    const send = (signal: "SIGSTOP" | "SIGCONT") => Effect.sync(() => childOf(port).kill(signal))
    return Effect.ensuring(Effect.andThen(send("SIGSTOP"), Effect.sleep(millis)), send("SIGCONT"))
  }
  return { ...three, cache: { nodes: file }, freeze }
})

/** Three nodes, with episodes in which one is frozen, restarted or added. */
export const changingNodes: Start = (folder, random) =>
  Effect.map(startNodes(folder, [], true), ({ cache, ...started }) => {
    const all = { ...started, random }
    // This may outlast a read's timeout, but is too short for a failover.
    const stalled = Effect.suspend(() => all.freeze(random.pick(all.ports), random.between(300, 900)))
    const added = Effect.gen(function* () {
      const port = yield* freePort
      yield* all.start(port)
      appendFileSync(cache.nodes, `${host}:${port}\n`)
    })
    const episodes = [
      { name: "stalled", run: stalled },
      { name: "frozen", run: freezing(all) },
      { name: "restarted", run: inTurn("SIGTERM")(all) },
      { name: "killed", run: inTurn("SIGKILL")(all) },
      { name: "added", run: added }
    ]
    return { cache, episodes }
  })

/** Three nodes. With `keeps`, the trouble must cost no entry that nobody replaced. */
export const nodes =
  (options: ReadonlyArray<string> = [], trouble?: Trouble, { hasJobs = false, keeps = false } = {}): Start =>
  (folder, random) =>
    Effect.gen(function* () {
      const { addresses, cache, end, freeze, ports, start } = yield* startNodes(folder, options, trouble !== undefined)
      if (trouble === undefined) return { cache }
      const one = trouble({ addresses, end, freeze, ports, random, start })
      if (!keeps) return { cache, hasJobs, trouble: one }
      // The second judge needs all nodes back.
      return { cache, hasJobs, trouble: Effect.uninterruptible(one), lost: yield* Neighbours.keep(addresses) }
    })

const withinASecond = ({ age }: Old) => age <= 1000

const nearNodes: Start = (folder, random) =>
  Effect.map(nodes([], inTurn("SIGKILL"))(folder, random), (place) => ({
    ...place,
    cache: { ...place.cache, isNear: true },
    excuses: withinASecond
  }))

const prefix = "fresh:"

/** One server. */
const redis =
  (options: Pick<Extract<Cache, { readonly redis: unknown }>, "isNear" | "throughGateway"> = {}): Start =>
  () =>
    Effect.gen(function* () {
      const { client, port } = yield* Effect.flatMap(Servers.freePort, (port) => Servers.start(port))
      const cache = { redis: { url: `redis://${host}:${port}`, prefix }, ...options }
      if (options.isNear !== true) return { cache }
      // The connections that tell near caches of writes are lost.
      const trouble = Effect.delay(
        Effect.promise(() => client.call("client", "KILL", "TYPE", "pubsub")),
        "3 seconds"
      )
      return { cache, trouble, excuses: withinASecond }
    })

/** A group in which replicas take over: a master is killed, and comes back as a replica. */
const group =
  (start: Effect.Effect<Servers.Group, Error, Scope.Scope>): Start =>
  (_, random) =>
    Effect.gen(function* () {
      const { options, servers } = yield* start
      const children = new Map(servers.map(({ child, port }) => [port, child]))
      yield* Effect.addFinalizer(() => Effect.sync(() => children.forEach((child) => void child.kill("SIGKILL"))))
      const isMaster = ({ client }: Servers.Server) =>
        Effect.map(
          Effect.promise(() => client.role()),
          ([role]) => role === "master"
        )
      const trouble = Effect.gen(function* () {
        yield* Effect.sleep(random.between(2000, 6000))
        const masters = yield* Effect.filter(servers, isMaster)
        const victim = random.pick(masters)
        const child = children.get(victim.port)!
        child.kill("SIGKILL")
        yield* ended(child)
        const others = servers.filter((server) => server !== victim)
        yield* Effect.repeat(Effect.delay(Effect.filter(others, isMaster), "100 millis"), {
          until: (now) => now.length === masters.length
        })
        yield* Effect.sleep(random.between(0, 2000))
        children.set(victim.port, spawn(child.spawnfile, child.spawnargs.slice(1), { stdio: "ignore" }))
        const isReplica = Effect.promise(() => victim.client.info("replication"))
        yield* Effect.repeat(Effect.delay(isReplica, "100 millis"), {
          until: (info) => info.includes("master_link_status:up")
        })
      })
      return { cache: { redis: { ...options, prefix } }, trouble }
    })

/** A group that goes through each of its troubles. Two of the five processes have near caches. */
const troubled =
  (start: Effect.Effect<Groups.Troubled, unknown, Scope.Scope>): Start =>
  () =>
    Effect.map(start, ({ episodes, options }) => {
      const hasNear = (me: number) => me >= 3
      const excuses = (old: Old) => hasNear(Number(old.read[4].split(" ")[1])) && withinASecond(old)
      return { cache: { redis: { ...options, prefix } }, episodes, excuses, hasNear }
    })

/** By the name of the mode, with what it is. */
export const places: Readonly<Record<string, readonly [about: string, start: Start]>> = {
  nodes: ["three nodes without faults", nodes()],
  restart: ["nodes with --data that are ended and started in turn", nodes([], inTurn("SIGTERM"))],
  kill: ["the same with kill -9", nodes([], inTurn("SIGKILL"))],
  troubles: [
    "short jobs, and in turn: all nodes restart, one is frozen, a reader loses its network, many other keys are written",
    nodes(["--entries", "1000000"], mixed(restartOfAll, freezing, hiccups, floods), { hasJobs: true, keeps: true })
  ],
  full: ["short jobs on nodes that other keys fill", nodes(["--entries", "1000"], floods, { hasJobs: true })],
  redis: ["a Redis server without faults", redis()],
  cluster: ["a Redis Cluster whose masters are killed", group(Servers.cluster(1000))],
  sentinel: ["a Redis group under Sentinel whose masters are killed", group(Servers.sentinel)],
  shards: [
    "three shards through failovers, restarts, a minute's outage, moved slots and eviction",
    troubled(Groups.threeShards())
  ],
  named: ["the same, where the options and the nodes use a host name", troubled(Groups.threeShards("localhost"))],
  sentinels: ["a group under three Sentinels through failovers, restarts and eviction", troubled(Groups.underSentinel)],
  near: ["near caches on Redis, whose channel is cut every 3 seconds", redis({ isNear: true })],
  "near-kill": ["near caches on nodes that are killed", nearNodes],
  gateway: ["gateways in front of Redis", redis({ throughGateway: true })],
  published: ["nodes that behave as GhostDB's published servers, which have no promise", nodes(["--emulate-quirks"])]
}
