/**
 * The process that sends the requests, and answers each {@link Message}. It also has the proxies that delay the servers'
 * replies, so that their CPU time is no contender's.
 */
import { createHash } from "node:crypto"
import { Agent, request as send } from "node:http"
import { host } from "../calls/Place.js"
import { countingProxy } from "../calls/roundTrips.js"
import type { Block } from "./figures.js"
import { byCaller, type Request } from "./requests.js"

export type Message =
  /** Starts a proxy. The answer is its port. */
  | { readonly type: "delay"; readonly port: number }
  /** Sends the requests to all these services at the same time. The answer has a {@link Block} for each. */
  | {
      readonly type: "call"
      readonly ports: ReadonlyArray<number>
      readonly requests: ReadonlyArray<Request>
      readonly callers: number
    }

const agent = new Agent({ keepAlive: true })

const call = (port: number, { body, method, path, token }: Request) =>
  new Promise<{ readonly status: number; readonly chunks: Array<Buffer> }>((resolve, reject) => {
    const headers = { authorization: `Bearer ${token}`, ...(body && { "content-type": "application/json" }) }
    send({ agent, headers, host, method, path, port }, (response) => {
      const chunks: Array<Buffer> = []
      response.on("data", (chunk) => chunks.push(chunk)).on("error", reject)
      response.on("end", () => resolve({ status: response.statusCode ?? 0, chunks }))
    })
      .on("error", reject)
      .end(body)
  })

const blockOf = async (port: number, requests: ReadonlyArray<Request>, callers: number): Promise<Block> => {
  const latencies = requests.map(() => 0)
  const responses = Array<Awaited<ReturnType<typeof call>>>(requests.length)
  const queues = byCaller(requests, callers)
  const start = performance.now()
  await Promise.all(
    queues.map(async (queue) => {
      for (const at of queue) {
        const sent = performance.now()
        responses[at] = await call(port, requests[at]!)
        latencies[at] = performance.now() - sent
      }
    })
  )
  const millis = performance.now() - start
  const digestOf = (chunks: Array<Buffer>) => createHash("sha1").update(Buffer.concat(chunks)).digest("base64")
  return { millis, latencies, responses: responses.map(({ chunks, status }) => `${status} ${digestOf(chunks)}`) }
}

const answer = async (message: Message) =>
  message.type === "delay"
    ? (await countingProxy(message.port)).port
    : Promise.all(message.ports.map((port) => blockOf(port, message.requests, message.callers)))

process.on("message", async (message: Message) => process.send?.(await answer(message)))
process.on("disconnect", () => process.exit())
process.send?.("ready")
