/**
 * The requests that take the most memory, all at once, to a node with a limit: `npm run lab -- soak-memory`. Fails when
 * its process takes more than the documentation allows, ends, or gives a wrong value.
 *
 *   --enforce         the system kills a node that takes more: needs the right to make a cgroup
 *   --rest N          seconds without requests after each 10 with them, default 0
 *   --seconds N       how long, default 60
 *   --memory SIZE     as the node takes it, default 256m
 *   --dialect DIALECT v2 or v1, default v2
 *   --only STRAIN     one of those below; can be repeated
 */
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs"
import { connect, type Socket } from "node:net"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Schedule } from "effect"
import { memoryLimit } from "./memoryLimit.ts"

const { values: args } = parseArgs({
  options: {
    seconds: { type: "string", default: "60" },
    enforce: { type: "boolean", default: false },
    rest: { type: "string", default: "0" },
    memory: { type: "string", default: "256m" },
    dialect: { type: "string", default: "v2" },
    only: { type: "string", multiple: true, default: [] }
  }
})
const memory = Number.parseInt(args.memory, 10) * (args.memory.endsWith("g") ? 1024 : 1)
/** What the documentation lets the system allow, in MiB. */
const limit = memory + 256 + memory / 8
const isV1 = args.dialect === "v1"

const root = fileURLToPath(new URL("../../..", import.meta.url))

const serve = Effect.gen(function* () {
  const folder = yield* Effect.acquireRelease(
    Effect.sync(() => {
      mkdirSync(join(root, "build"), { recursive: true })
      return mkdtempSync(join(root, "build", "soak-"))
    }),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
  )
  execFileSync(process.execPath, [join(root, "src", "build", "command.ts"), join(folder, "cli")])
  const options = `--nodes 1 --port 0 --json --dialect ${args.dialect} --memory ${args.memory} --snapshot-interval 10s --data ${join(folder, "data")}`
  const system = args.enforce ? yield* memoryLimit(limit) : undefined
  const [command = "", ...rest] = [...(system?.prefix ?? []), process.execPath, join(folder, "cli", "main.js"), "serve"]
  const child = yield* Effect.acquireRelease(
    Effect.sync(() => spawn(command, [...rest, ...options.split(" ")], { stdio: ["ignore", "pipe", "inherit"] })),
    (child) =>
      Effect.promise(async () => {
        if (child.exitCode !== null || child.signalCode !== null) return
        const ended = once(child, "exit")
        child.kill("SIGTERM")
        await ended
      })
  )
  const [line] = yield* Effect.promise(() => once(child.stdout, "data"))
  return { child, system, port: Number(/:(\d+)"/.exec(String(line))?.[1]) }
})

const bodyOf = (key: string, json: string): string => {
  const members = `"Key":${JSON.stringify(key)},"Value":${isV1 ? JSON.stringify(json) : json},"TTL":-1`
  return isV1 ? `{${members}}` : `{"Gobj":{${members}}}`
}

const headOf = (command: string, length: number) =>
  `POST /${command} HTTP/1.1\r\nHost: x\r\nContent-Length: ${length}\r\n\r\n`

const requestOf = (command: string, body: string) => headOf(command, Buffer.byteLength(body)) + body

const post = async (port: number, command: string, body: string): Promise<string> => {
  const reply = await fetch(`http://127.0.0.1:${port}/${command}`, { method: "POST", body })
  return reply.text()
}

const open = (port: number): Socket => connect(port, "127.0.0.1").on("error", () => {})

const sleep = (millis: number) => new Promise((resolve) => setTimeout(resolve, millis))

/** Closes connections a time after the node has accepted them: a slow one would have nothing but a queue of those. */
const keep = async (port: number, sockets: ReadonlyArray<Socket>, millis: number) => {
  await new Promise((resolve) => open(port).end(requestOf("ping", "{}")).resume().on("close", resolve))
  await sleep(millis)
  for (const socket of sockets) socket.destroy()
}

/** Stores values as large as a request can be, of this part again and again. */
const values = (name: string, part: (index: number) => string, first = "[", last = "]") => {
  let body: string | undefined
  const make = (): string => {
    const parts: Array<string> = []
    for (let length = 0, i = 0; length < (isV1 ? 1_800_000 : 3_900_000); i++) {
      const text = part(i)
      parts.push(text)
      length += Buffer.byteLength(text) + 1
    }
    return bodyOf(`${name}:0`, first + parts.join(first === '"' ? "" : ",") + last)
  }
  return async (port: number, round: number) => {
    body ??= make()
    await post(port, "put", body.replace(`${name}:0`, `${name}:${round % 4}`))
  }
}

/** Clients that ask for much and read nothing. */
const unread = (clients: number, requests: (client: number) => string) => async (port: number) => {
  const sockets = Array.from({ length: clients }, () => open(port).pause())
  for (const [i, socket] of sockets.entries()) socket.write(requests(i))
  await keep(port, sockets, 8000)
}

const text = "v".repeat(100_000)

/** Each is repeated for as long as the test runs, beside all others. */
const strains: Readonly<Record<string, (port: number, round: number) => Promise<void>>> = {
  texts: async (port, round) => {
    await post(port, "put", bodyOf(`text:${round % 2 === 0 ? 0 : round}`, `"${text}"`))
  },
  records: values("records", (id) => `{"id":${id},"name":"n${id}","price":${id / 7},"tags":[1,2]}`),
  objects: values("objects", () => "{}"),
  names: values("names", (id) => `"${(id * 7919) % 1_000_003}":0`, "{", "}"),
  /** The node copies a request in which it has to replace something. */
  mended: values("mended", () => '"\\ud800",1e999'),
  /** The node notes where each member of the request itself is. */
  members: async (port) => {
    await post(port, "put", `{${'"":0,'.repeat(800_000)}${bodyOf("members", "1").slice(1)}`)
  },
  markup: values("markup", () => "<".repeat(1000), '"', '"'),
  keys: async (port, round) => {
    await post(port, "put", bodyOf(`${round % 4}${"é".repeat(900_000)}`, "1"))
  },
  /** Whole requests of which each byte is a chunk. */
  chunks: async (port, round) => {
    const socket = open(port)
    const body = bodyOf(`chunks:${round % 4}`, `"${"c".repeat(100_000)}"`)
    const chunks = [...body].map((character) => `1\r\n${character}\r\n`).join("")
    socket.write(`POST /put HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n${chunks}0\r\n\r\n`)
    await Promise.race([once(socket, "data"), once(socket, "close")])
    socket.destroy()
  },
  /** Hundreds of requests that do not end. */
  unfinished: async (port) => {
    const sockets = Array.from({ length: 300 }, (_, i) => {
      const socket = open(port)
      socket.write(headOf("put", 4_000_000) + "u".repeat(i % 3 === 0 ? 1_000_000 : 7000))
      return socket.resume()
    })
    await keep(port, sockets, 5000)
  },
  /** Long and short values, also by requests that `node:http` reads. */
  unread: unread(100, (i) =>
    requestOf(i % 10 < 8 ? "get" : "get?unusual", bodyOf(i % 2 === 0 ? "markup:0" : "text:0", "null")).repeat(2000)
  ),
  /** What anyone may send, without a token. */
  strangers: unread(10, () => "GET /health HTTP/1.1\r\nHost: x\r\n\r\n".repeat(20_000)),
  /** Writes for ever new nodes that are absent, and handovers of many parts. */
  absent: async (port, round) => {
    await post(
      port,
      "put",
      `${bodyOf(`${round}${text}`, "1").slice(0, -1)},"Fence":"","Absent":"node-${round >> 3} 0"}`
    )
    if (round % 16 === 0) await post(port, "handover", `{"Written":[${"{},".repeat(100_000)}{}]}`)
  },
  /** Near caches that ask what was written. */
  listeners: async (port) => {
    const { Next } = JSON.parse(await post(port, "writes", "{}"))
    await unread(100, () => requestOf("writes", JSON.stringify({ After: Next })).repeat(20))(port)
  }
}

const program = Effect.gen(function* () {
  const { child, port, system } = yield* serve
  // The node is full from the start.
  for (let i = 0; i < 10 * memory; i++) yield* Effect.promise(() => post(port, "put", bodyOf(`text:${i}`, `"${text}"`)))
  const start = performance.now()
  const cycle = 10_000 + Number(args.rest) * 1000
  const end = start + Number(args.seconds) * 1000
  const names = args.only.length > 0 ? args.only : Object.keys(strains)
  const resident = () =>
    Number(/^VmHWM:\s+(\d+) kB/m.exec(readFileSync(`/proc/${child.pid}/status`, "utf8"))?.[1]) / 1024
  let most = 0
  const isOver = () => performance.now() > end || child.exitCode !== null || child.signalCode !== null
  const rounds = new Map<string, number>()
  const repeat = async (name: string) => {
    const strain = strains[name]
    if (strain === undefined) throw new Error(`no strain ${name}; there are ${Object.keys(strains).join(", ")}`)
    for (let round = 0; !isOver(); round++) {
      // A node that refuses a request for want of memory may also close the connection.
      await strain(port, round).catch(() => sleep(100))
      rounds.set(name, round + 1)
      while ((performance.now() - start) % cycle >= 10_000 && !isOver()) await sleep(250)
    }
  }
  yield* Effect.promise(() => post(port, "put", bodyOf("checked", '"still here"')))
  let wrong = 0
  let unanswered = 0
  const watch = Effect.promise(async () => {
    if (isOver()) return
    most = Math.max(most, resident())
    const answer = await post(port, "get", bodyOf("checked", "null")).catch(() => "")
    if (answer === "") unanswered++
    // Among so many others, it may have been evicted.
    else if (!answer.includes("still here") && !answer.includes("CACHE_MISS") && !isOver()) wrong++
  })
  yield* Effect.forkScoped(Effect.repeat(watch, Schedule.spaced("100 millis")))
  yield* Effect.promise(() => Promise.all(names.map(repeat)))
  const ended = child.exitCode ?? child.signalCode
  yield* Console.log(
    `--memory ${args.memory}: at most ${most.toFixed(0)} MiB${system === undefined ? "" : `, ${system.report()}`}; ` +
      names.map((name) => `${rounds.get(name) ?? 0} × ${name}`).join(", ")
  )
  const problems = [
    ...(ended === null ? [] : [`the node has ended: ${ended}`]),
    ...(wrong > 0 ? [`${wrong} wrong answers`] : []),
    ...(unanswered > 0 ? [`${unanswered} requests without an answer`] : []),
    ...(most > limit ? [`the node takes more than ${limit} MiB`] : [])
  ]
  if (problems.length === 0) return
  process.exitCode = 1
  yield* Console.error(`FAILED: ${problems.join(", ")}`)
}).pipe(Effect.scoped)

NodeRuntime.runMain(program)
