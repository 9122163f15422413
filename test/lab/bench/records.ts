/**
 * Stores lists of records in a server, and reads beside it. Its arguments are `ghostdb` or `redis`, and the port. A
 * message is the size of the values, and the answer how many it has stored in {@link roundMillis}; a message of 0 is
 * answered by the 99th percentile of gets of 40 bytes, in milliseconds, while four other connections store 1 MB values.
 */

import { Buffer } from "node:buffer"
import { once } from "node:events"
import { connect } from "node:net"
import { person, textOf } from "./load.js"
import { roundMillis } from "./micro.js"

const [kind = "", port = ""] = process.argv.slice(2)
const node = `127.0.0.1:${port}`

const recordsOf = (bytes: number): string => {
  const count = Math.max(1, Math.round(bytes / JSON.stringify(person).length))
  return JSON.stringify(Array.from({ length: count }, (_, id) => ({ ...person, id })))
}

/** A connection that sends a request and waits for an answer, which is shorter than a packet. */
const sender = (expected: RegExp) => {
  const socket = connect(Number(port), "127.0.0.1").setNoDelay(true)
  return async (request: Buffer) => {
    socket.write(request)
    const [reply] = await once(socket, "data")
    if (!expected.test(String(reply))) throw new Error(`${kind} answers ${reply}`)
  }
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
const repeat = async (request: Buffer, expected: RegExp, millis: number): Promise<Array<number>> => {
  const send = sender(expected)
  const latencies: Array<number> = []
  const end = performance.now() + millis
  for (let start = performance.now(); start < end; start = performance.now()) {
    await send(request)
    latencies.push(performance.now() - start)
  }
  return latencies
}

const store = async (bytes: number): Promise<number> =>
  (await repeat(put("records", recordsOf(bytes)), stored, roundMillis)).length

const readMeanwhile = async (): Promise<number> => {
  await sender(stored)(put("small", `"${textOf(40)}"`))
  const large = ["a", "b", "c", "d"].map((key) => put(`records:${key}`, recordsOf(1_000_000)))
  const [latencies] = await Promise.all([
    repeat(get("small"), new RegExp(textOf(40)), 2 * roundMillis),
    ...large.map((request) => repeat(request, stored, 2 * roundMillis))
  ])
  return latencies.sort((a, b) => a - b)[Math.floor(latencies.length * 0.99)] ?? Number.NaN
}

process.on("message", async (bytes: number) => process.send?.(await (bytes === 0 ? readMeanwhile() : store(bytes))))
process.on("disconnect", () => process.exit())
