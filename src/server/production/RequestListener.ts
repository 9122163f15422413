/**
 * The request handler for `node:http`. It reads request bodies, and rejects requests from web pages of other origins.
 * If the node requires a token, the handler also rejects requests without a valid token, except for open pages.
 */

import type { Buffer } from "node:buffer"
import type { IncomingMessage, RequestListener, Server, ServerResponse } from "node:http"
import type { Socket } from "node:net"
import { nodeLimit } from "../../core/model/RequestSizeLimit.ts"
import { refusal } from "../node/CommonRoutes.ts"
import { jsonType, type NodeReply } from "../node/ServerDialect.ts"
import { FairScheduler } from "./FairScheduler.ts"
import { HttpConnection, type HttpContext } from "./HttpConnection.ts"
import { PartialRequests, RequestBuffer } from "./PartialRequests.ts"
import { maxHeadLength } from "./RequestHead.ts"
import type { Access } from "./TokenAuth.ts"
import { Unread } from "./UnreadReplies.ts"

/** A request with a larger body resets the connection without being read, as on GhostDB's Go servers. */
export const maxBodyBytes = nodeLimit

const tooLarge = refusal(413, "A request may have 4 MiB at most")

/**
 * Answers clients that ask before they send a body (`Expect: 100-continue`), with 413 if it is too large. By itself,
 * `node:http` invites any body. The refusal ends the connection, since the client may or may not send the body anyway.
 */
export const answerExpectations = (server: Server): void => {
  server.on("checkContinue", (request, response) => {
    if (Number(request.headers["content-length"]) > maxBodyBytes) {
      const { body, status } = tooLarge
      response.writeHead(status, { "Content-Type": jsonType, "Content-Length": body.length, Connection: "close" })
      response.end(body)
    } else {
      response.writeContinue()
      server.emit("request", request, response)
    }
  })
}

/** What `node:http` keeps of a request until its reply is written, in bytes. */
const requestBytes = 4096

/** A connection may always have this many unanswered requests, even when all connections together are at the limit. */
const fewRequests = 4

export interface RequestListenerOptions extends Omit<HttpContext, "scheduler" | "unread"> {
  /** Told of each connection at its first request. */
  readonly onConnection?: ((socket: Socket, connection: HttpConnection) => void) | undefined
  /** Breaks a connection without an answer. */
  readonly reset: (socket: Socket) => void
  /** Default: any request may be answered. */
  readonly access?: Access | undefined
  readonly onNoAccess?: (() => void) | undefined
  readonly pages?: Pages | undefined
  /** Called for each request that passes the access check, except for pages that need no token. */
  readonly onAccess?: ((socket: Socket) => void) | undefined
  /** Counts and limits the memory of partly received requests. Default: without a limit. */
  readonly unfinished?: PartialRequests | undefined
  /** Counts and limits the memory of replies that clients have not read. Default: without a limit. */
  readonly unread?: Unread | undefined
  /** Schedules long requests. Default: a scheduler for this listener alone. */
  readonly scheduler?: FairScheduler | undefined
}

/** The pages for operators, such as `/health` and `/metrics`, by their path. A page with `isOpen` needs no token. */
export type Pages = ReadonlyMap<string, { readonly isOpen: boolean; readonly reply: () => NodeReply }>

interface Target {
  /** The path, with its query. */
  readonly url: string
  readonly host: string | undefined
}

/** Reads a request's target. That may be a whole URL, whose host then replaces the header `Host` (RFC 9112, 3.2.2). */
export const targetOf = ({ url = "/" }: IncomingMessage, host: string | undefined): Target => {
  const start = /^https?:\/\/([^/?#]*)\/?/i.exec(url)
  return start === null ? { url, host } : { url: `/${url.slice(start[0].length)}`, host: start[1] }
}

const commandOf = (url: string): string => {
  const query = url.indexOf("?")
  const path = query === -1 ? url.slice(1) : url.slice(1, query)
  if (!path.includes("%")) return path
  try {
    return decodeURIComponent(path)
  } catch {
    return path
  }
}

/**
 * Makes a function that says whether a request is admitted, and counts it until its reply is written. Once `limit`
 * requests are open, only connections with fewer than `fewRequests` of them get another one.
 */
const admission = (limit: number): ((socket: Socket, response: ServerResponse) => boolean) => {
  const open = new WeakMap<Socket, number>()
  let all = 0
  const add = (socket: Socket, count: number) => {
    open.set(socket, (open.get(socket) ?? 0) + count)
    all += count
  }
  return (socket, response) => {
    if (socket.destroyed || (all >= limit && (open.get(socket) ?? 0) >= fewRequests)) return false
    if (!open.has(socket)) socket.once("close", () => add(socket, -(open.get(socket) ?? 0)))
    add(socket, 1)
    response.on("finish", () => add(socket, socket.destroyed ? 0 : -1))
    return true
  }
}

export const requestListener = (options: RequestListenerOptions): RequestListener => {
  const { handle, reset, writes } = options
  const unfinished = options.unfinished ?? new PartialRequests(Infinity)
  const unread = options.unread ?? new Unread(Infinity)
  const scheduler = options.scheduler ?? new FairScheduler(unfinished)
  const connections = new WeakMap<Socket, HttpConnection>()
  // Requests without access are counted separately, so that they cannot use up the room of clients that have access.
  const admitsClient = admission(unfinished.limit / requestBytes)
  const admitsUnauthorized = admission(unfinished.limit / requestBytes / 4)
  return (request, response) => {
    const { method, socket } = request
    const headers = readHeaders(request.rawHeaders)
    if (headers.contentLength > maxBodyBytes) return reset(socket)
    let connection = connections.get(socket)
    if (connection === undefined) {
      connection = new HttpConnection(socket, { handle, scheduler, unread, writes })
      options.onConnection?.(socket, connection)
      connections.set(socket, connection)
    }
    const target = targetOf(request, headers.host)
    const page = pageOf(method, target.url, options)
    const refusal = refusalOf(method, target, headers, options)
    const isClient = refusal === undefined && page?.isOpen !== true
    if (refusal === noAccess) options.onNoAccess?.()
    if (!(isClient ? admitsClient : admitsUnauthorized)(socket, response)) return void socket.destroy()
    if (isClient) options.onAccess?.(socket)
    const body = new RequestBuffer(unfinished)
    const earlyReply = refusal ?? page?.reply()
    receive(request, body, { expected: headers.contentLength, earlyReply, reset }, (reply) => {
      // A refusal or an operator's page is sent at once, without waiting for clients to read earlier replies.
      if (reply !== undefined) connection.send(response, reply)
      else connection.answer(response, commandOf(target.url), body)
    })
  }
}

interface Receiving {
  /** The length of the request's body in bytes, from `Content-Length`; 0 if it is unknown. */
  readonly expected: number
  /**
   * The reply, if the request line and headers already decide it: a refusal, or a page such as `/health`. The request's
   * body is then discarded.
   */
  readonly earlyReply: NodeReply | undefined
  readonly reset: (socket: Socket) => void
}

/**
 * Gathers a request's body, and then calls `done`: with a reply if the command need not run, and otherwise with
 * undefined.
 */
const receive = (
  request: IncomingMessage,
  body: RequestBuffer,
  { expected, earlyReply, reset }: Receiving,
  done: (problem: NodeReply | undefined) => void
): void => {
  // `memory` counts the bytes of all partly received requests. `body.take()` empties the body, and frees its share.
  const { all: memory } = body
  let bytes = 0
  let problem = earlyReply
  request.on("data", (chunk: Buffer) => {
    bytes += chunk.length
    if (bytes > maxBodyBytes) return reset(request.socket)
    // Once the reply is decided, the request's body is still read but not kept, so that the connection can be reused.
    if (problem !== undefined) return
    body.add(chunk, expected)
    // A small body, no longer than a request's head, is accepted even when the memory is used up.
    if (memory.bytes <= memory.limit || body.length <= maxHeadLength) return
    memory.refused++
    problem = noRoom
    body.take()
  })
  request.on("close", () => {
    if (!request.readableEnded || bytes > maxBodyBytes) body.take()
  })
  request.on("end", () => {
    if (bytes <= maxBodyBytes) done(problem)
  })
}

interface RequestFields {
  readonly authorization: string | undefined
  readonly contentLength: number
  readonly host: string | undefined
  readonly origin: string | undefined
  readonly fetchSite: string | undefined
}

/**
 * Reads only the headers that the node needs. `request.headers` would build an object of all headers, which is a
 * thirtieth of the cost of a small request.
 */
const readHeaders = (rawHeaders: ReadonlyArray<string>): RequestFields => {
  let authorization: string | undefined
  let contentLength = 0
  let host: string | undefined
  let origin: string | undefined
  let fetchSite: string | undefined
  for (let i = 0; i + 1 < rawHeaders.length; i += 2) {
    const name = rawHeaders[i] ?? ""
    // These are the lengths of the names below, so that no other name has to be converted to lower case.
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

const notPost = refusal(405, "GhostDB commands are POST requests")

const foreign = refusal(403, "GhostDB refuses requests of web pages from another origin")

const noAccess = refusal(401, "This node needs its token: Authorization: Bearer TOKEN")

/** The reply to a request that would exceed the memory for partly received requests. The client can send it again. */
export const noRoom = refusal(429, "This node has no memory left for unfinished requests")

const pageOf = (method: string | undefined, url: string, { pages }: RequestListenerOptions) =>
  method === "GET" || method === "HEAD" ? pages?.get(url.replace(/\?.*$/, "")) : undefined

/**
 * Returns the reply that refuses a request, or undefined if it may be answered. It refuses requests without a valid
 * token, and those that a web page could send but no GhostDB client does: browsers let any page send a GET, and a POST
 * of plain text, to a node on the user's machine.
 */
const refusalOf = (
  method: string | undefined,
  { host, url }: Target,
  { authorization, fetchSite, origin }: RequestFields,
  options: RequestListenerOptions
): NodeReply | undefined => {
  const page = pageOf(method, url, options)
  // The Python SDK asks by a GET whether a node is back.
  const isPing = method === "GET" && url === "/ping"
  if (method !== "POST" && page === undefined && !isPing) return notPost
  if (fetchSite !== undefined && !(/^(same-origin|none)$/i.test(fetchSite) && isIpOrLocalhost(host))) return foreign
  if (origin !== undefined && !isOwnOrigin(origin, host)) return foreign
  return page?.isOpen === true || options.access?.(authorization) !== false ? undefined : noAccess
}

/**
 * Whether the host is an IP address or `localhost`. Other names are not trusted, because their owners can point them to
 * this machine.
 */
const isIpOrLocalhost = (host = ""): boolean => /^(localhost|\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.]+\])(:\d+)?$/i.test(host)

/** Whether a page of that origin came from this server's address. */
const isOwnOrigin = (origin: string, host = ""): boolean => {
  const [, authority] = /^https?:\/\/(.+)$/i.exec(origin) ?? []
  return authority !== undefined && authority.toLowerCase() === host.toLowerCase() && isIpOrLocalhost(authority)
}
