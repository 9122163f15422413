/** The incidents of nodes. */
import { mkdirSync, readdirSync, renameSync, rmSync } from "node:fs"
import { Agent, request } from "node:http"
import { join } from "node:path"
import { text } from "node:stream/consumers"
import { Effect } from "effect"
import { expect } from "vitest"
import { host } from "../../lab/fresh/nodeProcesses.ts"
import { poll } from "../../support/until.ts"
import { type Nodes, nodes } from "../caches.ts"
import type { Incident, Scene } from "../Incident.ts"
import { frozen, limit } from "../system.ts"

const on = { nodes }

const withLimit = (...option: ReadonlyArray<string>) => ({
  nodes: (cwd: string, command: string) => nodes(cwd, command, ...option)
})

const token = "a-token-that-the-service-lacks"

/** Sends a request to a node, on a connection of its own unless there is an agent. */
const ask = (port: number, path: string, body?: unknown, agent: Agent | false = false) =>
  Effect.tryPromise(
    () =>
      new Promise<{ readonly status: number | undefined; readonly body: string }>((resolve, reject) => {
        const method = body === undefined ? "GET" : "POST"
        const headers = { authorization: `Bearer ${token}` }
        request({ host, port, path, method, headers, agent }, (reply) =>
          text(reply).then((body) => resolve({ status: reply.statusCode, body }), reject)
        )
          .on("error", reject)
          .end(JSON.stringify(body))
      })
  )

/** Stores a value under a new key, as another program would, and gives the status. */
const put = (port: number, value: string, agent?: Agent) =>
  Effect.suspend(() => ask(port, "/put", { Gobj: { Key: crypto.randomUUID(), Value: value, TTL: -1 } }, agent)).pipe(
    Effect.map(({ status }) => status)
  )

const putWitness = ({ ports }: Nodes, value: string) =>
  ask(ports[0], "/put", { Gobj: { Key: "witness", Value: value, TTL: -1 } })

const metric = (port: number, name: string, agent?: Agent) =>
  Effect.map(ask(port, "/metrics", undefined, agent), ({ body }) =>
    Number(new RegExp(`^ghostdb_${name} (.+)$`, "m").exec(body)?.[1])
  )

const isPositive = (count: number) => count > 0

/** Restarts the first node, which leaves it with a snapshot, as five minutes of running would. */
const takeSnapshot = ({ cache: { end, ports, start }, untilCached }: Scene<Nodes>) =>
  Effect.all([end(ports[0], "SIGTERM"), start(ports[0]), untilCached])

const restarted: Incident<Nodes> = {
  name: "the nodes restart in turn",
  on,
  run: ({ cache, serve, untilCached }) =>
    Effect.gen(function* () {
      for (const port of cache.ports) {
        yield* cache.end(port, "SIGTERM")
        expect(cache.childOf(port).exitCode).toBe(0)
        yield* serve
        yield* cache.start(port)
        yield* untilCached
      }
    })
}

export const killed: Incident<Nodes> = {
  name: "a node is killed, and loads an old snapshot",
  on,
  before: (scene) =>
    Effect.all([
      putWitness(scene.cache, "in the snapshot"),
      takeSnapshot(scene),
      putWitness(scene.cache, "later"),
      scene.serve
    ]),
  run: ({ cache, serve }) =>
    Effect.gen(function* () {
      const [port] = cache.ports
      yield* cache.end(port, "SIGKILL")
      expect(cache.childOf(port).signalCode).toBe("SIGKILL")
      yield* serve
      yield* cache.start(port)
      const dropped = metric(port, 'dropped_entries_total{reason="written_since_snapshot"}')
      yield* poll(dropped, isPositive, "the node finds replaced entries in its snapshot")
    })
}

const freezes: Incident<Nodes> = {
  name: "a node freezes",
  on,
  run: ({ cache: { childOf, ports }, serve }) => frozen(childOf(ports[0]).pid!, ask(ports[0], "/health"), serve)
}

const outOfConnections: Incident<Nodes> = {
  name: "a node is out of connections",
  on: withLimit("--connections", "20"),
  exceptions: ["V16"],
  run: ({ cache, replace, serve }) =>
    Effect.gen(function* () {
      const [port] = cache.ports
      const connection = Effect.acquireRelease(
        Effect.sync(() => new Agent({ keepAlive: true })),
        (agent) => Effect.sync(() => agent.destroy())
      )
      const refusals = metric(port, "refused_connections_total", yield* connection)
      yield* refusals
      const another = Effect.flatMap(connection, (agent) => put(port, "", agent))
      const takeAll = poll(another, (status) => status === 429)
      yield* takeAll
      const ofDrill = yield* refusals
      // The running processes keep their connections, so only a new one is shut out.
      const meanwhile = Effect.all([serve, poll(refusals, (count) => count > ofDrill, "the service is refused")])
      yield* replace(0, {}, meanwhile)
    }).pipe(Effect.scoped)
}

const outOfMemory: Incident<Nodes> = {
  name: "a node is out of memory",
  on: withLimit("--memory", "256m"),
  run: ({ cache, serve }) =>
    Effect.gen(function* () {
      const [port] = cache.ports
      const fill = Effect.andThen(put(port, "x".repeat(2_000_000)), metric(port, "evictions_total"))
      const evicted = yield* poll(fill, isPositive, "the node evicts")
      yield* Effect.all([serve, poll(fill, (count) => count > evicted + 50)], { concurrency: 2 })
    })
}

const refusesWrites: Incident<Nodes> = {
  name: "a node's disk fails, and it refuses writes",
  on,
  exceptions: ["V16", "V18"],
  before: takeSnapshot,
  run: ({ cache, serve }) =>
    Effect.gen(function* () {
      const [port] = cache.ports
      const pid = cache.childOf(port).pid!
      const folder = cache.dataOf(port)
      const snapshot = join(folder, readdirSync(folder).find((file) => file.endsWith(".snapshot"))!)
      // As on a read-only disk, the node can neither record a write nor discard its snapshot.
      renameSync(snapshot, `${folder}.aside`)
      mkdirSync(snapshot)
      yield* limit(pid, "fsize", 0)
      yield* poll(put(port, ""), (status) => status === 500)
      yield* serve
      yield* limit(pid, "fsize", "unlimited")
      rmSync(snapshot, { recursive: true })
      renameSync(`${folder}.aside`, snapshot)
    })
}

const changedToken: Incident<Nodes> = {
  name: "the nodes ask for a token that the service lacks",
  on,
  exceptions: ["V16"],
  run: ({ cache: { end, ports, start }, serve }) =>
    Effect.gen(function* () {
      for (const port of ports) yield* Effect.all([end(port, "SIGTERM"), start(port, "--token", token)])
      for (const port of ports) yield* poll(metric(port, "refused_tokens_total"), isPositive, "the service is refused")
      yield* serve
      for (const port of ports) yield* Effect.all([end(port, "SIGTERM"), start(port)])
    })
}

/** Each process has its own copy of the nodes file, and gets a change at another time, as with a ConfigMap. */
const changedList: Incident<Nodes> = {
  name: "a node is taken out of the nodes file, and added again",
  on,
  exceptions: ["V20"],
  before: ({ cache, replace, untilCached }) =>
    Effect.all([cache.list("late.conf", 3), replace(1, { NODES_FILE: "late.conf" }), untilCached]),
  run: ({ cache, processes, serve }) =>
    Effect.gen(function* () {
      const follow = (at: 0 | 1, file: string, count: number) =>
        Effect.andThen(
          cache.list(file, count),
          poll(processes[at]!.get("nodes"), (nodes) => nodes === count, `a process follows ${file}`)
        )
      const change = (count: number) => Effect.all([follow(0, "gdb.conf", count), serve, follow(1, "late.conf", count)])
      // The node keeps an old value only if it has both the entry and its tag, so this takes many writes.
      yield* Effect.all([change(2), serve, serve, change(3)])
    })
}

export const all = [restarted, killed, freezes, outOfConnections, outOfMemory, refusesWrites, changedToken, changedList]
