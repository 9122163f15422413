/** Real Redis servers on loopback. A test that needs them is skipped unless `isInstalled` of `programs.ts` holds. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process"
import { once } from "node:events"
import { mkdtempSync, writeFileSync } from "node:fs"
import type * as Net from "node:net"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { Effect, type Scope } from "effect"
import type { RedisOptions } from "effect-ghostdb/Redis"
import { Redis } from "ioredis"
import { holdsReceipts } from "../../src/redis/connection/ReceiptKeys.ts"
import { freePort } from "../support/ports.ts"
import { poll } from "../support/until.ts"
import { cliProgram, serverProgram } from "./programs.ts"
import { afterLastTo } from "./sockets.ts"

/** Listens on loopback; `port` 0 lets the system choose. */
export const listen = (server: Net.Server, port: number) =>
  Effect.callback<number>((resume) => {
    server.listen(port, "127.0.0.1", () => resume(Effect.succeed((server.address() as Net.AddressInfo).port)))
  })

export { freePort }

/** A server. */
export interface Server {
  readonly port: number
  readonly child: ChildProcess
  /** A client of the test's own. */
  readonly client: Redis
}

/** A folder for a server's files. */
export const folder = Effect.sync(() => mkdtempSync(join(tmpdir(), "redis-")))

/** The servers of this process by their ports, until they have ended. */
const running = new Map<number, ChildProcess>()

/** A server that has been sent a signal holds its port until the system has ended it. */
const vacated = (port: number) =>
  Effect.promise(async () => {
    const before = running.get(port)
    if (before !== undefined) await once(before, "exit")
  })

/**
 * Runs a server until the scope closes, and in this folder's tests until its clients have left too. If it ends at once,
 * that is a defect which shows its log.
 */
const run = (port: number, args: ReadonlyArray<string>): Effect.Effect<Server, never, Scope.Scope> =>
  Effect.gen(function* () {
    yield* vacated(port)
    const child = yield* Effect.acquireRelease(
      Effect.sync(() => spawn(serverProgram, args, { stdio: ["ignore", "pipe", "pipe"] })),
      (child) => Effect.sync(() => afterLastTo(port, () => child.kill("SIGKILL")))
    )
    let log = ""
    for (const output of [child.stdout, child.stderr]) {
      output.on("data", (chunk) => {
        log = `${log}${chunk}`.slice(-2000)
      })
    }
    running.set(port, child)
    child.once("exit", () => running.delete(port))
    const client = yield* Effect.acquireRelease(
      Effect.sync(
        () =>
          new Redis({
            port,
            host: "127.0.0.1",
            retryStrategy: () => 20,
            maxRetriesPerRequest: null,
            enableReadyCheck: !args.includes("INFO")
          })
      ),
      (client) => Effect.sync(() => client.disconnect())
    )
    client.on("error", () => {})
    const ended = Effect.callback<never>((resume) => {
      child.once("close", () => resume(Effect.die(new Error(`${serverProgram} has ended: ${args.join(" ")}\n${log}`))))
    })
    yield* Effect.raceFirst(
      Effect.promise(() => client.ping()),
      ended
    )
    return { port, child, client }
  })

/** Sends a command of the test's own. */
export const call = ({ client }: Server, name: string, ...args: ReadonlyArray<string | number>) =>
  Effect.promise(() => client.call(name, ...args))

/** The keys of a server, without those of the receipts that writes leave for a minute. */
export const keysOf = ({ client }: Pick<Server, "client">) =>
  Effect.promise(async () => (await client.keys("*")).filter((key) => !holdsReceipts(key)))

export const countKeys = (server: Pick<Server, "client">) => Effect.map(keysOf(server), ({ length }) => length)

/** Asks a server until its reply matches. */
export const untilReply = (server: Server, [name, ...args]: readonly [string, ...Array<string>], expected: RegExp) =>
  poll(
    call(server, name, ...args),
    (reply) => expected.test(String(reply)),
    `the reply to ${[name, ...args].join(" ")} matches ${expected}`
  )

/** Writes a snapshot. A server refuses that while it is saving one for a replica. */
export const save = (server: Server) => poll(Effect.exit(call(server, "save")), (exit) => exit._tag === "Success")

/** Ends a server, and waits until it has. */
export const kill = ({ child, client }: Server, signal: NodeJS.Signals = "SIGKILL") =>
  Effect.promise(() => {
    client.disconnect()
    child.kill(signal)
    return once(child, "exit")
  })

/** Starts a server again, as it was started before: from its last snapshot. */
export const restart = ({ child, port }: Server) => run(port, child.spawnargs.slice(1))

/** Starts a server again on another port. */
export const restartOn = ({ child }: Server, port: number) =>
  run(port, [...child.spawnargs.slice(1), "--port", `${port}`])

/** Starts a server with the default settings, which ends with the scope. */
export const startDefault = (
  port: number,
  ...options: ReadonlyArray<string>
): Effect.Effect<Server, never, Scope.Scope> =>
  Effect.flatMap(folder, (dir) => run(port, ["--port", `${port}`, "--bind", "127.0.0.1", "--dir", dir, ...options]))

/** Starts a server that takes no snapshots by itself, and ends with the scope. */
export const start = (port: number, ...options: ReadonlyArray<string>): Effect.Effect<Server, never, Scope.Scope> =>
  startDefault(port, "--save", "", ...options)

/** Replicas are ready as soon as possible. */
const fast = ["--repl-diskless-sync-delay", "0"]

export const inSync = (replica: Server) => untilReply(replica, ["info", "replication"], /master_link_status:up/)

/** Starts a replica, which has all that its master has. */
export const replicaOf = (master: Server, port?: number) =>
  Effect.gen(function* () {
    const replica = yield* start(port ?? (yield* freePort), "--replicaof", "127.0.0.1", `${master.port}`, ...fast)
    yield* inSync(replica)
    return replica
  })

/** Servers that know each other, and how a client finds them. */
export interface Group {
  readonly servers: ReadonlyArray<Server>
  readonly options: Pick<RedisOptions, "url" | "cluster" | "sentinel">
}

export const urlOf = ({ port }: Pick<Server, "port">) => `redis://127.0.0.1:${port}`

/** A server that may join a Cluster. */
export const member = (timeout: number, options: ReadonlyArray<string>) =>
  Effect.flatMap(Effect.all([freePort, freePort]), ([port, bus]) => {
    const cluster = ["--cluster-enabled", "yes", "--cluster-port", `${bus}`, "--cluster-node-timeout", `${timeout}`]
    return start(port, ...cluster, ...fast, ...options)
  })

export const ready = (servers: ReadonlyArray<Server>) =>
  Effect.forEach(
    servers,
    (server) => untilReply(server, ["cluster", "INFO"], /cluster_state:ok\s+cluster_slots_assigned:16384/),
    { discard: true }
  )

export const idOf = (server: Server) => Effect.map(call(server, "cluster", "MYID"), String)

/** Makes a server known to the nodes of a Cluster, and them to it. */
export const meet = Effect.fnUntraced(function* (server: Server, nodes: ReadonlyArray<Server>) {
  for (const node of nodes) {
    const [, bus] = (yield* call(node, "config", "GET", "cluster-port")) as [string, string]
    yield* call(server, "cluster", "MEET", "127.0.0.1", node.port, bus)
  }
  for (const node of nodes) {
    yield* untilReply(node, ["cluster", "NODES"], new RegExp(yield* idOf(server)))
    yield* untilReply(server, ["cluster", "NODES"], new RegExp(yield* idOf(node)))
  }
})

/** A Cluster of three servers, each with a replica, which takes over after `timeout` milliseconds without an answer. */
export const cluster = Effect.fnUntraced(function* (timeout: number, ...options: ReadonlyArray<string>) {
  const servers = yield* Effect.forEach(Array.from({ length: 6 }), () => member(timeout, options))
  const nodes = servers.map(({ port }) => `127.0.0.1:${port}`)
  const created = spawnSync(cliProgram, ["--cluster", "create", ...nodes, "--cluster-replicas", "1", "--cluster-yes"])
  if (created.status !== 0) return yield* Effect.die(new Error(`${created.stdout}${created.stderr}`))
  yield* ready(servers)
  return { servers, options: { url: servers.map(urlOf), cluster: true } } satisfies Group
})

/** A Cluster without replicas, whose servers have the slots up to the numbers given. */
export const masters = Effect.fnUntraced(function* (slots: ReadonlyArray<number>, ...options: ReadonlyArray<string>) {
  const servers = yield* Effect.forEach(slots, () => member(60_000, options))
  yield* Effect.promise(async () => {
    for (const [at, { client, port }] of servers.entries()) {
      const [first, last] = [(slots[at - 1] ?? -1) + 1, slots[at] ?? 0]
      if (first <= last) await client.call("cluster", "ADDSLOTSRANGE", first, last)
      const [, bus] = (await client.config("GET", "cluster-port")) as ReadonlyArray<string>
      await servers[0]?.client.call("cluster", "MEET", "127.0.0.1", port, bus!)
    }
  })
  yield* ready(servers)
  return { servers, options: { url: servers.map(urlOf), cluster: true } } satisfies Group
})

/** Gives a slot without entries to the last server of a Cluster. */
export const moveSlot = (servers: ReadonlyArray<Server>, slot: number) =>
  Effect.promise(async () => {
    const ids = await Promise.all(servers.map(async ({ client }) => String(await client.cluster("MYID"))))
    const knowsAll = async ({ client }: Server) => {
      const nodes = String(await client.cluster("NODES"))
      return ids.every((id) => nodes.includes(id))
    }
    for (const server of servers) while (!(await knowsAll(server)));
    const [to = "", from = ""] = ids.toReversed()
    await servers.at(-1)?.client.cluster("SETSLOT", slot, "IMPORTING", from)
    for (const { client } of servers.toReversed()) await client.cluster("SETSLOT", slot, "NODE", to)
  })

/** Starts a Sentinel, which knows a master on that port as `main`. */
export const sentinelOf = Effect.fnUntraced(function* (master: number, ...options: ReadonlyArray<string>) {
  const port = yield* freePort
  const dir = yield* folder
  const configuration = [
    `port ${port}`,
    "bind 127.0.0.1",
    `dir ${dir}`,
    `sentinel monitor main 127.0.0.1 ${master} 1`,
    "sentinel down-after-milliseconds main 500",
    "sentinel failover-timeout main 2000",
    ...options
  ]
  writeFileSync(join(dir, "sentinel.conf"), configuration.join("\n"))
  return yield* run(port, [join(dir, "sentinel.conf"), "--sentinel"])
})

/** A server with a replica, under a Sentinel. */
export const sentinel = Effect.gen(function* () {
  const master = yield* Effect.flatMap(freePort, (port) => start(port, ...fast))
  const replica = yield* replicaOf(master)
  const url = urlOf(yield* sentinelOf(master.port))
  return { servers: [master, replica], options: { url, sentinel: "main" } } satisfies Group
})
