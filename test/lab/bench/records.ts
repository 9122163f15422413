/**
 * Stores lists of records in a server, and reads beside it. Its arguments are `ghostdb` or `redis`, and the port. A
 * message is a {@link RecordsTask}, which is answered when it is done.
 */

import { Buffer } from "node:buffer"
import { connect } from "node:net"
import { textOf } from "./load.ts"

/** What this process is asked to do. */
export type RecordsTask =
  /** Stores that many megabytes under keys of their own. */
  | { readonly task: "fill"; readonly count: number }
  /** Sends that many requests for a list of that size. A get needs an earlier put. */
  | { readonly task: "get" | "put"; readonly bytes: number; readonly count: number }
  /** Answers the 99th percentile of gets of 40 bytes, in milliseconds, while four other connections put 1 MB. */
  | { readonly task: "latency" }

const person = { id: 1, name: "Ada", email: "ada@example.org", active: true, score: null }

const [kind = "", port = ""] = process.argv.slice(2)
const node = `127.0.0.1:${port}`

const recordsOf = (bytes: number): string => {
  const count = Math.max(1, Math.round(bytes / JSON.stringify(person).length))
  return JSON.stringify(Array.from({ length: count }, (_, id) => ({ ...person, id })))
}

/** How long the latency is measured. */
const latencyMillis = 2000

/** The length of a reply, by its first bytes. It is undefined for a simple reply of Redis, which has one line. */
const lengthOf = (start: string): number | undefined => {
  const head = /^HTTP.*?content-length: (\d+).*?\r\n\r\n/is.exec(start) ?? /^\$(\d+)\r\n/.exec(start)
  return head === null ? undefined : head[0].length + Number(head[1]) + (kind === "redis" ? 2 : 0)
}

/** A connection that sends a request and waits for the whole reply, whose start must be as expected. */
const sender = (expected: RegExp) => {
  let missing = 0
  let done = () => {}
  const socket = connect(Number(port), "127.0.0.1").setNoDelay(true)
  let start = ""
  socket.on("data", (bytes) => {
    if (start.length < 400) start += bytes.toString("latin1", 0, 400)
    if (missing === 0) missing = lengthOf(start) ?? bytes.length
    missing -= bytes.length
    if (missing > 0) return
    if (!expected.test(start)) throw new Error(`${kind} answers ${start}`)
    start = ""
    done()
  })
  return (request: Buffer) =>
    new Promise<void>((resolve) => {
      done = resolve
      socket.write(request)
    })
}

const stored = /"STORED|\+OK/

const ofRedis = (...parts: ReadonlyArray<string>) =>
  Buffer.from(`*${parts.length}\r\n${parts.map((part) => `$${part.length}\r\n${part}\r\n`).join("")}`)

const ofNode = (command: string, body: string) =>
  Buffer.from(`POST /${command} HTTP/1.1\r\nHost: ${node}\r\nContent-Length: ${body.length}\r\n\r\n${body}`)

const put = (key: string, json: string) =>
  kind === "redis" ? ofRedis("SET", key, json) : ofNode("put", `{"Gobj":{"Key":"${key}","Value":${json},"TTL":-1}}`)

const get = (key: string) => (kind === "redis" ? ofRedis("GET", key) : ofNode("get", `{"Gobj":{"Key":"${key}"}}`))

/** Sends a request again and again. Returns the latencies in milliseconds. */
const repeat = async (request: Buffer, expected: RegExp): Promise<Array<number>> => {
  const send = sender(expected)
  const latencies: Array<number> = []
  const end = performance.now() + latencyMillis
  for (let start = performance.now(); start < end; start = performance.now()) {
    await send(request)
    latencies.push(performance.now() - start)
  }
  return latencies
}

const readMeanwhile = async (): Promise<number> => {
  await sender(stored)(put("small", `"${textOf(40)}"`))
  const large = ["a", "b", "c", "d"].map((key) => put(`records:${key}`, recordsOf(1_000_000)))
  const [latencies] = await Promise.all([
    repeat(get("small"), new RegExp(textOf(40))),
    ...large.map((request) => repeat(request, stored))
  ])
  return latencies.sort((a, b) => a - b)[Math.floor(latencies.length * 0.99)] ?? Number.NaN
}

const send = sender(/"STORED|\+OK|"email"/)

const run = async (message: RecordsTask): Promise<number> => {
  if (message.task === "latency") return readMeanwhile()
  if (message.task === "fill") {
    const json = recordsOf(1_000_000)
    for (let at = 0; at < message.count; at++) await send(put(`filler:${at}`, json))
  } else {
    const key = `records:${message.bytes}`
    const request = message.task === "get" ? get(key) : put(key, recordsOf(message.bytes))
    for (let at = 0; at < message.count; at++) await send(request)
  }
  return message.count
}

process.on("message", async (message: RecordsTask) => process.send?.(await run(message)))
process.on("disconnect", () => process.exit())
