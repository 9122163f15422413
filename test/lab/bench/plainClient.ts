/** The least that a client can do: promises over one pipelined socket, for replies in ASCII, without any checks. */
import { Buffer } from "node:buffer"
import { connect } from "node:net"
import { Deque } from "../../../src/client/http/Deque.ts"

/** Posts a body and returns the reply's body. */
export type Post = (command: string, body: string) => Promise<string>

const lengthHeader = "Content-Length: "

/** Connects to a node on loopback. The requests of one tick leave in one write. */
export const plainPost = (node: string): Post => {
  const socket = connect(Number(node.split(":")[1]), "127.0.0.1").setNoDelay(true)
  socket.on("end", () => {
    throw new Error(`${node} has ended the connection`)
  })

  const waiting = new Deque<(body: string) => void>()
  let rest = ""
  let wanted = 0
  socket.on("data", (chunk) => {
    rest = rest === "" ? chunk.toString("latin1") : rest + chunk.toString("latin1")
    if (rest.length < wanted) return
    let at = 0
    wanted = 0
    for (;;) {
      const headEnd = rest.indexOf("\r\n\r\n", at)
      if (headEnd === -1) break
      const digits = rest.indexOf(lengthHeader, at) + lengthHeader.length
      const end = headEnd + 4 + Number(rest.slice(digits, rest.indexOf("\r\n", digits)))
      if (end > rest.length) {
        wanted = end - at
        break
      }
      waiting.shift()?.(rest.slice(headEnd + 4, end))
      at = end
    }
    rest = rest.slice(at)
  })

  let unsent = ""
  const flush = () => {
    socket.write(unsent, "utf8")
    unsent = ""
  }
  return (command, body) =>
    new Promise((resolve) => {
      waiting.push(resolve)
      if (unsent === "") process.nextTick(flush)
      unsent += `POST /${command} HTTP/1.1\r\nHost: ${node}\r\nContent-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`
    })
}
