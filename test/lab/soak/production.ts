/**
 * Two nodes for production under load and trouble: `npm run lab -- soak-production`. The second is killed again and
 * again while it writes a snapshot; the disk is full at times, and as root too small for all snapshots; a thousand
 * connections are idle, more than the nodes may open; clients send requests and never read. Fails when a wrong value is
 * read, a command is lost, a node does not come back, or the memory of the first grows.
 *
 *   --seconds N   how long, default 60, at least 30
 *   --pause N     milliseconds between two commands of each of the 32 clients, default 0
 */
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { connect, type Socket } from "node:net"
import { join } from "node:path"
import { createInterface } from "node:readline"
import { fileURLToPath } from "node:url"
import { parseArgs } from "node:util"
import { NodeRuntime } from "@effect/platform-node"
import { Clock, Console, Effect, Logger, LogLevel, Option, Random, Schedule } from "effect"
import { Client, GhostDB, SocketTransport } from "effect-ghostdb"

const { values: args } = parseArgs({
  options: { seconds: { type: "string", default: "60" }, pause: { type: "string", default: "0" } }
})
const seconds = Number(args.seconds)
const pause = Number(args.pause)
if (!(seconds >= 30)) throw new Error(`--seconds must be 30 or more, not ${args.seconds}`)

const root = fileURLToPath(new URL("../../..", import.meta.url))
const keyCount = 20_000

/**
 * A folder for the nodes' data. As root it is a disk of its own, without room for new snapshots of both nodes at once.
 */
const disk = (folder: string) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      mkdirSync(folder)
      const isRoot = process.getuid?.() === 0
      if (isRoot) execFileSync("mount", ["-t", "tmpfs", "-o", "size=40m", "soak", folder])
      return isRoot
    }),
    (isMounted) => Effect.sync(() => isMounted && execFileSync("umount", [folder]))
  )

/** What the log says of trouble, and how often. */
const logged = new Map<string, number>()

const count = (line: string): void => {
  const message = /"message":"([^":]+)/.exec(line)?.[1]
  if (message !== undefined) logged.set(message, (logged.get(message) ?? 0) + 1)
}

/** The command, built as users install it, with two nodes that may open 400 files each. */
const serve = Effect.gen(function* () {
  const folder = yield* Effect.acquireRelease(
    Effect.sync(() => {
      mkdirSync(join(root, "build"), { recursive: true })
      return mkdtempSync(join(root, "build", "soak-"))
    }),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
  )
  execFileSync(process.execPath, [join(root, "src", "build", "command.mjs"), join(folder, "cli")])
  const data = join(folder, "data")
  yield* disk(data)
  const options = `--nodes 2 --port 0 --json --memory 256m --snapshot-interval 1s --data ${data}`.split(" ")
  const child = yield* Effect.acquireRelease(
    Effect.sync(() =>
      spawn(
        "sh",
        ["-c", 'ulimit -n 400; exec "$@"', "sh", process.execPath, join(folder, "cli", "main.js"), "serve", ...options],
        { stdio: ["ignore", "pipe", "pipe"] }
      )
    ),
    (child) =>
      Effect.promise(async () => {
        const ended = once(child, "exit")
        child.kill("SIGTERM")
        await ended
      })
  )
  createInterface(child.stderr).on("line", count)
  const [line] = yield* Effect.promise(() => once(child.stdout, "data"))
  const { nodes }: { nodes: ReadonlyArray<string> } = JSON.parse(String(line))
  return { child, data, nodes }
})

/** The processes of the nodes. */
const childrenOf = (id: number | undefined): ReadonlyArray<number> =>
  readFileSync(`/proc/${id}/task/${id}/children`, "utf8")
    .trim()
    .split(" ")
    .filter((text) => text !== "")
    .map(Number)

const memoryOf = (id: number): number =>
  Number(/^VmRSS:\s+(\d+) kB/m.exec(readFileSync(`/proc/${id}/status`, "utf8"))?.[1]) / 1024

/** Connections that stay idle, or ask for much and read nothing. */
const burden = (nodes: ReadonlyArray<string>) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const body = '{"Gobj":{"Key":"soak:1"}}'
      const request = `POST /get HTTP/1.1\r\nHost: x\r\nContent-Length: ${body.length}\r\n\r\n${body}`
      return Array.from({ length: 1000 }, (_, i): Socket => {
        const [host = "", port = ""] = nodes[i % nodes.length]?.split(":") ?? []
        const socket = connect(Number(port), host)
        socket.on("error", () => {})
        if (i % 50 === 0) socket.pause().write(request.repeat(20_000))
        return socket
      })
    }),
    (sockets) =>
      Effect.sync(() => {
        for (const socket of sockets) socket.destroy()
      })
  )

const counts = { started: 0, ended: 0, hits: 0, failures: 0, wrong: 0, kills: 0 }

const textOf = (index: number) => `${index}:`.padEnd(100 + (index % 2000), String(index % 10))

const command = (index: number, dice: number) => {
  const key = `soak:${index}`
  if (dice < 30) return GhostDB.put(key, textOf(index), 3600)
  if (dice < 35) return GhostDB.delete(key)
  return Effect.map(
    GhostDB.get(key),
    Option.match({
      onNone: () => {},
      onSome: (value) => {
        counts.hits++
        if (value !== textOf(index)) counts.wrong++
      }
    })
  )
}

const load = (end: number) =>
  Effect.gen(function* () {
    while ((yield* Clock.currentTimeMillis) < end) {
      yield* Effect.sleep(pause)
      counts.started++
      const index = yield* Random.nextIntBetween(0, keyCount)
      yield* Effect.match(command(index, yield* Random.nextIntBetween(0, 100)), {
        onFailure: () => void counts.failures++,
        onSuccess: () => {}
      })
      counts.ended++
    }
  })

const program = Effect.gen(function* () {
  const { child, data, nodes } = yield* serve
  const end = (yield* Clock.currentTimeMillis) + seconds * 1000
  const isWriting = () => readdirSync(data).some((name) => /^any-2\.snapshot\..*\.tmp$/.test(name))
  const kill = Effect.gen(function* () {
    while (!isWriting()) yield* Effect.sleep("1 millis")
    const victim = childrenOf(child.pid)[1]
    if (victim === undefined) return
    process.kill(victim, "SIGKILL")
    counts.kills++
  })
  // The next snapshots find a full disk, if it is one of its own.
  const ballast = join(data, "ballast")
  const fill = Effect.acquireUseRelease(
    Effect.ignore(Effect.try(() => writeFileSync(ballast, Buffer.alloc(40 * 1024 * 1024)))),
    () => Effect.sleep("2 seconds"),
    () => Effect.sync(() => rmSync(ballast, { force: true }))
  )
  const trouble = Effect.flatMap(Random.nextBoolean, (kills) => (kills ? kill : fill))
  /** The memory of the first node, which is never killed, in the second and in the last third of the time. */
  const memory: { readonly second: Array<number>; readonly last: Array<number> } = { second: [], last: [] }
  const measure = Effect.map(Clock.currentTimeMillis, (now) => {
    const left = (end - now) / (seconds * 1000)
    const [first] = childrenOf(child.pid)
    if (first !== undefined && left < 2 / 3) memory[left < 1 / 3 ? "last" : "second"].push(memoryOf(first))
  })
  yield* Effect.gen(function* () {
    // The client has its connections before the idle ones take the others.
    yield* GhostDB.putMany(Array.from({ length: keyCount }, (_, i) => [`soak:${i}`, textOf(i)] as const))
    yield* burden(nodes)
    // In the last seconds a node that was killed comes back.
    const isOver = Effect.map(Clock.currentTimeMillis, (now) => now > end - 15_000)
    yield* Effect.forkScoped(
      Effect.repeat(Effect.zipRight(Effect.delay(trouble, "3 seconds"), isOver), { until: (is) => is })
    )
    yield* Effect.forkScoped(Effect.repeat(measure, Schedule.spaced("1 second")))
    yield* Effect.all(
      Array.from({ length: 32 }, () => load(end)),
      { concurrency: "unbounded", discard: true }
    )
  }).pipe(
    Effect.scoped,
    Effect.provide(Client.layer({ nodes, revive: Schedule.spaced("300 millis") })),
    Effect.provide(SocketTransport.layer),
    Logger.withMinimumLogLevel(LogLevel.Error)
  )
  const late = childrenOf(child.pid).map(memoryOf)
  const [before, after] = [Math.max(...memory.second), Math.max(...memory.last)]
  yield* Console.log(
    `${counts.ended} commands, ${counts.hits} hits, ${counts.failures} typed failures, ${counts.wrong} wrong values\n` +
      `${counts.kills} kills; the first node took at most ${before.toFixed(0)} MiB in the second third of the time, ${after.toFixed(0)} in the last\n` +
      `the log: ${[...logged].map(([message, times]) => `${times} × ${message}`).join(", ")}`
  )
  const problems = [
    ...(counts.wrong > 0 ? ["wrong values"] : []),
    ...(counts.started === counts.ended ? [] : ["lost commands"]),
    ...(counts.hits === 0 || counts.kills === 0 ? ["nothing was tried"] : []),
    ...(late.length === 2 ? [] : ["a node has not come back"]),
    ...(Math.max(...late) > 256 ? ["a node takes more than its memory"] : []),
    ...(after > 1.2 * before ? ["the memory of the first node grows"] : [])
  ]
  if (problems.length === 0) return
  process.exitCode = 1
  yield* Console.error(`FAILED: ${problems.join(", ")}`)
}).pipe(Effect.scoped)

NodeRuntime.runMain(program)
