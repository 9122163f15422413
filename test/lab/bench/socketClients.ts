/** Minimal clients with promises over one pipelined socket. They show how much of a command's cost is the codec's. */

import { Buffer } from "node:buffer"
import { connect, type Socket } from "node:net"
import { Deque } from "../../../src/client/http/Deque.js"
import { ReplyParser } from "../../../src/client/http/ReplyParser.js"
import { keys, textOf } from "./load.js"

/** Posts a body and returns the reply's body. */
export type Post = (command: string, body: string) => Promise<string>

/** The same with a callback. */
export type Send = (command: string, body: string, onReply: (body: string) => void) => void

const portOf = (node: string): number => Number(node.slice(node.lastIndexOf(":") + 1))

/** Calls back in the order of the requests, and sends the requests of one tick in one write. */
class Pipeline {
  private text = ""
  private readonly waiting = new Deque<(body: string) => void>()

  constructor(
    private readonly socket: Socket,
    private readonly node: string,
    private readonly onSent: () => void
  ) {
    socket.setNoDelay(true)
    socket.on("error", (error) => {
      throw error
    })
    socket.on("end", () => {
      throw new Error(`${node} has ended the connection`)
    })
  }

  readonly post: Post = (command, body) => new Promise((resolve) => this.send(command, body, resolve))

  readonly send: Send = (command, body, onReply) => {
    this.waiting.push(onReply)
    this.onSent()
    if (this.text === "") process.nextTick(this.flush)
    this.text += `POST /${command} HTTP/1.1\r\nHost: ${this.node}\r\nContent-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`
  }

  answer(body: string): void {
    this.waiting.shift()?.(body)
  }

  private readonly flush = () => {
    this.socket.write(this.text, "utf8")
    this.text = ""
  }
}

/** Uses the reply parser of `SocketTransport`, and nothing else of it. */
export const overCodec = (node: string): Post => {
  const socket = connect(portOf(node), "127.0.0.1")
  const parser = new ReplyParser(
    {
      onReply: (_status, body, isLast) => {
        pipeline.answer(body)
        if (isLast) socket.destroy()
      },
      onTooLarge: (detail) => socket.destroy(new Error(detail))
    },
    64 * 1024 * 1024
  )
  const pipeline = new Pipeline(socket, node, () => {
    parser.outstanding += 1
  })
  socket.on("data", (chunk) => {
    const violation = parser.push(chunk)
    if (violation !== undefined) throw new Error(violation.detail)
  })
  return pipeline.post
}

const lengthHeader = "Content-Length: "

/** Only what the replies of this benchmark need: ASCII, no checks, no failures. */
const overPlainSocket = (node: string): Pipeline => {
  const socket = connect(portOf(node), "127.0.0.1")
  const pipeline = new Pipeline(socket, node, () => {})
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
      pipeline.answer(rest.slice(headEnd + 4, end))
      at = end
    }
    rest = rest.slice(at)
  })
  return pipeline
}

/** {@link overPlainSocket} with promises. */
export const plainPost = (node: string): Post => overPlainSocket(node).post

/** {@link overPlainSocket} with callbacks. */
export const plainSend = (node: string): Send => overPlainSocket(node).send

/**
 * A connection that gets `batch` keys with each call, in one write made beforehand, and only counts the bytes of the
 * replies, which are all of one length. It costs next to nothing, so that what is measured is the server.
 */
export const countingGets = async (node: string, batch: number): Promise<() => Promise<void>> => {
  const socket = connect(portOf(node), "127.0.0.1").setNoDelay(true)
  const texts = Array.from({ length: keys.length / batch }, (_, write) =>
    Array.from({ length: batch }, (_, i) => {
      const body = `{"Gobj":{"Key":"${keys[write * batch + i]}"}}`
      return `POST /get HTTP/1.1\r\nHost: ${node}\r\nContent-Length: ${body.length}\r\n\r\n${body}`
    }).join("")
  )
  const replyBytes = await new Promise<number>((resolve, reject) => {
    socket.once("error", reject)
    socket.once("data", (chunk) => {
      const reply = chunk.toString("latin1")
      if (reply.includes(textOf(40))) resolve(chunk.length)
      else reject(new Error(`${node} answers ${reply}`))
    })
    socket.write(texts[0]?.slice(0, (texts[0]?.length ?? 0) / batch) ?? "")
  })
  let due = 0
  let onAnswered = () => {}
  socket.on("data", (chunk) => {
    due -= chunk.length
    if (due === 0) onAnswered()
  })
  let next = 0
  return () =>
    new Promise((resolve) => {
      due = batch * replyBytes
      onAnswered = resolve
      socket.write(texts[next++ % texts.length] ?? "", "latin1")
    })
}
