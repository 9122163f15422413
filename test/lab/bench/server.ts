/** The process of one kind of server. It reports the port that the system has assigned, and its CPU time on request. */
import { type AddressInfo, createServer, type Server } from "node:net"
import { Effect, Option } from "effect"
import { memoryOf } from "../../../src/cli/commands/serve/settings.ts"
import { standalone } from "../../support/standalone.ts"
import { replies } from "./load.ts"

/** A server with canned replies also gets the size of its values. */
const [kind, valueBytes] = process.argv.slice(2)

const listen = (server: Server): Promise<number> =>
  new Promise((resolve) => {
    server.listen(0, "127.0.0.1", () => resolve((server.address() as AddressInfo).port))
  })

/** Chooses the reply by the path only, and answers all requests that have arrived with one write. */
const canned = (bytes: number) => {
  const replyTo = (body: string) =>
    `HTTP/1.1 200 OK\r\nContent-Type: application/json; charset=UTF-8\r\nContent-Length: ${body.length}\r\n\r\n${body}`
  const [get, ping, put] = [replies.get(bytes), replies.ping, replies.put].map(replyTo)
  return createServer((socket) => {
    let rest = ""
    let wanted = 0
    socket.setNoDelay(true)
    socket.on("error", () => {})
    socket.on("data", (chunk) => {
      rest += chunk.toString("latin1")
      if (rest.length < wanted) return
      let at = 0
      let out = ""
      wanted = 0
      for (;;) {
        const headEnd = rest.indexOf("\r\n\r\n", at)
        if (headEnd === -1) break
        const length = /\r\ncontent-length: ?([0-9]+)/i.exec(rest.slice(at, headEnd))
        const end = headEnd + 4 + Number(length?.[1] ?? 0)
        if (end > rest.length) {
          wanted = end - at
          break
        }
        const path = rest.slice(at, at + 9)
        out += path === "POST /get" ? get : path === "POST /put" ? put : ping
        at = end
      }
      rest = rest.slice(at)
      if (out !== "") socket.write(out, "latin1")
    })
  })
}

/** The package's nodes for production. `smallest` has `--memory 256m`. */
const nodes = {
  standalone: Effect.map(
    standalone({ entries: 65_536, entryBytes: 256 * 1024 * 1024, unfinishedBytes: 64 * 1024 * 1024 }),
    ({ port }) => port
  ),
  smallest: Effect.map(
    standalone(memoryOf({ entries: Option.none(), memory: Option.some(256 * 1024 * 1024) })),
    ({ port }) => port
  )
}

process.on("message", () => process.send?.(process.cpuUsage()))
process.on("disconnect", () => process.exit())

switch (kind) {
  case "canned":
    process.send?.([await listen(canned(Number(valueBytes)))])
    break
  case "smallest":
  case "standalone":
    await nodes[kind].pipe(
      Effect.tap((port) => Effect.sync(() => process.send?.([port]))),
      Effect.andThen(Effect.never),
      Effect.scoped,
      Effect.runPromise
    )
    break
  default:
    throw new Error(`no server ${kind}`)
}
