/**
 * The HTTP side of a node: reads bodies, rejects requests of web pages, and answers each connection's requests in order, no
 * faster than its client reads the replies.
 */

import { Buffer, isUtf8 } from "node:buffer"
import type { IncomingMessage, RequestListener, ServerResponse } from "node:http"
import type { Socket } from "node:net"
import type { JsonText } from "../../model/Wire.js"
import { type Answer, FoundReply, type NodeReply, ok } from "../node/ServerDialect.js"
import type { Access } from "./Access.js"
import { Gathered, Unfinished } from "./Gathered.js"
import { maxHeadLength } from "./RequestHead.js"
import { Unread } from "./Unread.js"

/** A request with a larger body resets the connection without being read, as on real servers. */
export const maxBodyBytes = 4 * 1024 * 1024

/** The maximum size in bytes of replies that a client has not read yet; beyond it, its next request waits. */
const maxUnread = 1024 * 1024

/** Replies smaller than this are not counted: Node.js itself stops reading before many of them wait. */
const smallReply = 1024

/** How many requests of a connection may wait for their replies before no more are read. */
const maxPending = 64

/** How requests are answered. */
export interface RequestListenerOptions {
  /** The reply to a command, given the request's URL and body; bytes are valid until it returns. */
  readonly handle: (url: string, body: JsonText) => Answer | Promise<Answer>
  /** Breaks a connection without an answer. */
  readonly reset: (socket: Socket) => void
  /** Default: any request may be answered. */
  readonly access?: Access | undefined
  /** Called with each request that has no access. */
  readonly onNoAccess?: (() => void) | undefined
  /** The pages that a GET finds, by their path; `isOpen` ones need no access. */
  readonly pages?: Pages | undefined
  /** Told of each request that may be answered, except for pages that need no access. */
  readonly onAccess?: ((socket: Socket) => void) | undefined
  /** Default: without a limit. */
  readonly unfinished?: Unfinished | undefined
  /** Default: without a limit. */
  readonly unread?: Unread | undefined
}

/** What a node tells those who operate it. */
export type Pages = ReadonlyMap<string, { readonly isOpen: boolean; readonly reply: () => NodeReply }>

/** Answers each request. */
export const requestListener = (options: RequestListenerOptions): RequestListener => {
  const { handle, reset } = options
  const unfinished = options.unfinished ?? new Unfinished(Number.POSITIVE_INFINITY)
  const unread = options.unread ?? new Unread(Number.POSITIVE_INFINITY)
  const connections = new WeakMap<Socket, ClientConnection>()
  return (request, response) => {
    const { socket, url = "/" } = request
    const headers = readHeaders(request.rawHeaders)
    if (headers.contentLength > maxBodyBytes) return reset(socket)
    let connection = connections.get(socket)
    if (connection === undefined) {
      connection = new ClientConnection(socket, unread)
      connections.set(socket, connection)
    }
    const page = pageOf(request, options)
    const refusal = refusalOf(request, headers, options)
    if (refusal === noAccess) options.onNoAccess?.()
    else if (refusal === undefined && page?.isOpen !== true) options.onAccess?.(socket)
    const body = new Gathered(unfinished)
    receive(request, body, { expected: headers.contentLength, refusal, reset }, (problem) => {
      const text = () => {
        const bytes = body.take()
        return isUtf8(bytes) ? bytes : bytes.toString()
      }
      // Neither has to wait until others have read.
      if (problem !== undefined || page !== undefined) connection.send(response, problem ?? page?.reply() ?? notPost)
      else connection.answer(response, () => handle(url, text()))
    })
  }
}

interface Receiving {
  /** How many bytes there will be; 0 if that is unknown. */
  readonly expected: number
  readonly refusal: NodeReply | undefined
  readonly reset: (socket: Socket) => void
}

/** Gathers a request's body; `done` gets the answer if there is nothing to carry out. */
const receive = (
  request: IncomingMessage,
  body: Gathered,
  { expected, refusal, reset }: Receiving,
  done: (problem: NodeReply | undefined) => void
): void => {
  const { all } = body
  let bytes = 0
  let problem = refusal
  request.on("data", (chunk: Buffer) => {
    bytes += chunk.length
    if (bytes > maxBodyBytes) return reset(request.socket)
    // The body of a rejected request is read but not kept, so that the connection can be reused.
    if (problem !== undefined) return
    body.add(chunk, expected)
    if (all.bytes <= all.limit || body.length <= maxHeadLength) return
    all.refused++
    problem = noRoom
    body.take()
  })
  request.on("close", () => {
    if (!request.complete) body.take()
  })
  request.on("end", () => {
    if (bytes <= maxBodyBytes) done(problem)
  })
}

interface Waiting {
  readonly response: ServerResponse
  readonly reply: () => Answer | Promise<Answer>
}

/** The requests of one connection that wait until the client has read the earlier replies, or others have read theirs. */
class ClientConnection {
  private waiting: Array<Waiting> = []
  private unreadBytes = 0
  /** How many requests have no reply yet. */
  private pending = 0

  constructor(
    private readonly socket: Socket,
    private readonly unread: Unread
  ) {
    socket.once("close", () => {
      this.waiting = []
      unread.forget(this.next)
      unread.remove(this.unreadBytes)
      this.unreadBytes = 0
    })
  }

  /** Answers a request, and reads no more of them where many wait. */
  answer(response: ServerResponse, reply: () => Answer | Promise<Answer>): void {
    if (++this.pending === maxPending) this.socket.pause()
    this.waiting.push({ response, reply })
    this.next()
  }

  send(response: ServerResponse, answer: Answer): void {
    // The connection is broken: there is no one to answer.
    if (response.destroyed || this.socket.destroyed) return
    const reply = answer instanceof FoundReply ? ok("") : answer
    const body =
      answer instanceof FoundReply
        ? Buffer.concat([Buffer.from(answer.before), Buffer.from(answer.value), Buffer.from(answer.after)])
        : Buffer.from(answer.body)
    response.sendDate = false
    const length = String(body.length)
    const headers =
      reply.contentType === undefined
        ? ["Content-Length", length]
        : ["Content-Type", reply.contentType, "Content-Length", length]
    if (reply.server !== undefined) headers.push("Server", reply.server)
    if (reply === notPost) headers.push("Allow", "POST")
    if (reply === noAccess) headers.push("WWW-Authenticate", "Bearer")
    response.writeHead(reply.status, headers)
    if (body.length < smallReply) {
      response.end(body)
      return
    }
    this.unreadBytes += body.length
    this.unread.add(body.length)
    response.end(body, () => {
      // Nothing is left of a connection that was closed.
      if (this.unreadBytes === 0) return
      this.unreadBytes -= body.length
      this.unread.remove(body.length)
      this.next()
    })
  }

  private readonly next = (): void => {
    while (this.waiting.length > 0 && this.unreadBytes < maxUnread) {
      if (!this.unread.hasRoomFor(1)) {
        this.unread.wait(1, this.next)
        return
      }
      const next = this.waiting.shift()
      if (next === undefined) return
      const done = (answer: Answer) => {
        if (this.pending-- === maxPending) this.socket.resume()
        this.send(next.response, answer)
      }
      const answer = next.reply()
      if (answer instanceof Promise) void answer.then(done)
      else done(answer)
    }
  }
}

interface RequestFields {
  readonly authorization: string | undefined
  readonly contentLength: number
  readonly host: string | undefined
  readonly origin: string | undefined
  readonly fetchSite: string | undefined
}

/**
 * Reads only the headers that matter. `request.headers` would create an object of all, a thirtieth of a small request's cost.
 */
const readHeaders = (rawHeaders: ReadonlyArray<string>): RequestFields => {
  let authorization: string | undefined
  let contentLength = 0
  let host: string | undefined
  let origin: string | undefined
  let fetchSite: string | undefined
  for (let i = 0; i + 1 < rawHeaders.length; i += 2) {
    const name = rawHeaders[i] ?? ""
    if (name.length !== 14 && name.length !== 13 && name.length !== 6 && name.length !== 4) continue
    const value = rawHeaders[i + 1] ?? ""
    switch (name.toLowerCase()) {
      case "authorization":
        authorization = authorization === undefined ? value : `${authorization}, ${value}`
        break
      case "content-length":
        contentLength = Number(value)
        break
      case "host":
        host = value
        break
      case "origin":
        origin = origin === undefined ? value : `${origin}, ${value}`
        break
      case "sec-fetch-site":
        fetchSite = fetchSite === undefined ? value : `${fetchSite}, ${value}`
        break
      default:
        break
    }
  }
  return { authorization, contentLength, host, origin, fetchSite }
}

const refusal = (status: number, message: string): NodeReply => ({
  ...ok(`${JSON.stringify({ Message: message })}\n`),
  status
})

const notPost = refusal(405, "GhostDB commands are POST requests")

const foreign = refusal(403, "GhostDB refuses requests of web pages from another origin")

const noAccess = refusal(401, "This node needs its token: Authorization: Bearer TOKEN")

/** The answer where another request would take more memory than there is for it; the client can send it again. */
export const noRoom = refusal(429, "This node has no memory left for unfinished requests")

const pageOf = ({ method, url = "/" }: IncomingMessage, { pages }: RequestListenerOptions) =>
  method === "GET" || method === "HEAD" ? pages?.get(url.replace(/\?.*$/, "")) : undefined

/**
 * The answer to a request without access, and to one that no GhostDB client sends and a web page can: browsers let any page send a
 * GET, and a POST of plain text, to a node on the user's machine.
 */
const refusalOf = (
  request: IncomingMessage,
  { authorization, fetchSite, host, origin }: RequestFields,
  options: RequestListenerOptions
): NodeReply | undefined => {
  const page = pageOf(request, options)
  // The Python SDK asks by a GET whether a node is back.
  const isPing = request.method === "GET" && request.url === "/ping"
  if (request.method !== "POST" && page === undefined && !isPing) return notPost
  if (fetchSite !== undefined && !(/^(same-origin|none)$/i.test(fetchSite) && isOwnName(host))) return foreign
  if (origin !== undefined && !isOwnOrigin(origin, host)) return foreign
  return page?.isOpen === true || options.access?.(authorization) !== false ? undefined : noAccess
}

/** An IP address or `localhost`: the owner of any other name can point it to this machine. */
const isOwnName = (host = ""): boolean => /^(localhost|\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.]+\])(:\d+)?$/i.test(host)

/** Whether a page of that origin came from this server's address. */
const isOwnOrigin = (origin: string, host = ""): boolean => {
  const [, authority] = /^https?:\/\/(.+)$/i.exec(origin) ?? []
  return authority !== undefined && authority.toLowerCase() === host.toLowerCase() && isOwnName(authority)
}
