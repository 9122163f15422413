/** The requests to one node that wait to be written, in the order in which they were made. */

import { Buffer } from "node:buffer"
import { Deque } from "./Deque.ts"
import type { Failure } from "./Failure.ts"

export interface HttpReply {
  readonly status: number
  readonly body: string
}

export type Payload = string | Uint8Array

/** A moment at which requests are checked for timeouts. Times are milliseconds of one monotonic clock. */
export interface Tick {
  readonly now: number
  /** How much of the time until `now` this process was paused. */
  readonly paused: number
  /**
   * Since when the process was blocked: a deadline that has passed meanwhile says nothing about the node. Infinite if
   * it was not blocked.
   */
  readonly blockedSince: number
}

/** The sender of one request or of many, each known by an index. That costs less than a sender for each request. */
export interface Requester {
  /** Makes the body when the request can be written, and again if it is sent again. Undefined: it is not sent. */
  readonly payload: (index: number) => Payload | undefined
  /** Whether anyone waits for the outcome. Checked while the request waits: if nobody does, it is not sent. */
  readonly isWanted: (index: number) => boolean
  /** Called at most once for each request. */
  readonly settle: (index: number, outcome: HttpReply | Failure) => void
}

/** A request, from its creation to its only outcome. */
export class PendingRequest {
  /** The request's HTTP head, up to the digits of its Content-Length. */
  readonly head: string
  private requester: Requester | undefined
  private readonly index: number
  readonly deadline: number
  /** When the request was last written, not counting the time in which this process was paused. */
  writtenAt = 0
  /** Set once the request's body has turned out to be larger than `maxSharedBytes`. */
  needsOwnConnection = false

  constructor(head: string, requester: Requester | undefined, index: number, deadline: number) {
    this.head = head
    this.requester = requester
    this.index = index
    this.deadline = deadline
  }

  /**
   * Whether the request has had its outcome or was dropped. If it is in flight, it keeps its place in the pipeline, so
   * that later replies still match their requests.
   */
  get isSettled(): boolean {
    return this.requester === undefined
  }

  settle(outcome: HttpReply | Failure): void {
    const requester = this.requester
    this.requester = undefined
    if (requester !== undefined) requester.settle(this.index, outcome)
  }

  /** Whether anyone waits for the outcome. */
  get isWanted(): boolean {
    return this.requester?.isWanted(this.index) === true
  }

  /** Drops the request: it is not sent, and has no outcome. */
  drop(): void {
    this.requester = undefined
  }

  payload(): Payload | undefined {
    return this.requester?.payload(this.index)
  }

  /** The texts of the requests that the node must carry out before this request. */
  get earlier(): ReadonlyArray<string> {
    return none
  }

  expire({ blockedSince, now }: Tick, failure: Failure): void {
    if (now < this.deadline || this.isSettled) return
    this.settle(
      this.deadline > blockedSince
        ? { reason: "Overloaded", detail: `this process was blocked for ${Math.round(now - blockedSince)} ms` }
        : failure
    )
  }
}

const none: ReadonlyArray<string> = []

/**
 * A request together with earlier requests that the node must carry out first. Only the reply to the last request is
 * reported. The whole group goes into one write on one connection, because a node serves a connection in order. If the
 * pipeline can never hold the whole group, each request is sent when the previous request is answered. The connection's
 * list of requests in flight holds this object once for each request of the group.
 */
export class RequestGroup extends PendingRequest {
  private unanswered: ReadonlyArray<string>
  private queueForRest: RequestQueue | undefined

  constructor(head: string, requester: Requester, index: number, deadline: number, unanswered: ReadonlyArray<string>) {
    super(head, requester, index, deadline)
    this.unanswered = unanswered
  }

  override get earlier(): ReadonlyArray<string> {
    return this.unanswered
  }

  /**
   * Records that only the first of the earlier requests was sent. When it is answered, this request goes back to the
   * front of `queue`, so that the rest is sent.
   */
  sendRest(queue: RequestQueue): void {
    this.queueForRest = queue
  }

  override settle(outcome: HttpReply | Failure): void {
    if ("reason" in outcome || this.unanswered.length === 0) {
      super.settle(outcome)
      return
    }
    this.unanswered = this.unanswered.slice(1)
    const queue = this.queueForRest
    this.queueForRest = undefined
    queue?.putBack([this])
  }
}

/** The data of one write to the socket: `text`, and then `bytes` if the last request has its body as bytes. */
export interface Packet {
  readonly requests: number
  readonly text: string
  readonly bytes: Uint8Array | undefined
}

/** The whole text of a request with a short body, whose `head` ends before the digits of the Content-Length. */
export const requestText = (head: string, body: string): string => `${head}${Buffer.byteLength(body)}\r\n\r\n${body}`

/** A write takes no more requests once it has this many characters. */
const maxWriteLength = 64 * 1024

/** Abandoned requests are removed when the queue is this long, and again whenever it has doubled. */
const minCompactedLength = 1024

const queueTimeout: Failure = { reason: "QueueTimeout", detail: "the request was not sent before the deadline" }

const replyTooLate: Failure = {
  reason: "QueueTimeout",
  detail: "the request waited so long that no reply could come before the deadline"
}

export class RequestQueue {
  private readonly maxSharedBytes
  private requests = new Deque<PendingRequest>()
  private compactedLength = minCompactedLength
  /** No request in the queue has an earlier deadline. */
  nextDeadline = Infinity

  /** A request with a body of more than `maxSharedBytes` is the only one in flight on its connection. */
  constructor(maxSharedBytes = Infinity) {
    this.maxSharedBytes = maxSharedBytes
  }

  get length(): number {
    return this.requests.length
  }

  push(request: PendingRequest): void {
    if (this.length >= this.compactedLength) {
      this.compact()
      this.compactedLength = Math.max(minCompactedLength, 2 * this.length)
    }
    this.requests.push(request)
    if (request.deadline < this.nextDeadline) this.nextDeadline = request.deadline
  }

  /** Puts requests that are urgent, or that the node has not processed, at the front, in their order. */
  putBack(requests: ReadonlyArray<PendingRequest>): void {
    for (const request of new Set([...requests].reverse())) {
      if (request.isSettled) continue
      this.requests.unshift(request)
      if (request.deadline < this.nextDeadline) this.nextDeadline = request.deadline
    }
  }

  /**
   * Takes the requests of the next write, and appends them to `inFlight`. It takes `maxRequests` at most, but a group
   * with {@link PendingRequest.earlier} requests may exceed that, up to the connection's `room`. Bodies are made now
   * and not kept: garbage collections would copy strings that live until the reply.
   *
   * The node takes `interval` milliseconds for each request. A request that would be answered too late, behind those in
   * flight, fails without being sent, so that it does not delay others. With nothing in flight, a request is always
   * sent: the node may be faster now.
   */
  take(
    maxRequests: number,
    now: number,
    inFlight: Deque<PendingRequest>,
    interval = 0,
    room = maxRequests,
    writtenAt = now
  ): Packet | undefined {
    let requests = 0
    let text = ""
    let bytes: Uint8Array | undefined
    while (
      requests < maxRequests &&
      bytes === undefined &&
      text.length < maxWriteLength &&
      inFlight.oldest?.needsOwnConnection !== true
    ) {
      const request = this.requests.shift()
      if (request === undefined) break
      if (!request.isWanted) {
        request.drop()
        continue
      }
      const { earlier } = request
      // The wait includes the request's own reply, which takes as long as each reply before it.
      const wait = inFlight.length === 0 ? 0 : interval * (inFlight.length + earlier.length + 1)
      if (request.deadline <= now + wait) {
        request.settle(request.deadline <= now ? queueTimeout : replyTooLate)
        continue
      }
      const fits = earlier.length === 0 || requests + earlier.length < room
      if ((!fits || request.needsOwnConnection) && inFlight.length > 0) {
        this.requests.unshift(request)
        break
      }
      const payload = request.payload()
      if (payload === undefined) {
        request.drop()
        continue
      }
      request.needsOwnConnection = this.isTooLargeToShare(payload)
      if (request.needsOwnConnection && inFlight.length > 0) {
        this.requests.unshift(request)
        break
      }
      request.writtenAt = writtenAt
      if (earlier.length > 0) {
        const sent = fits ? earlier : earlier.slice(0, 1)
        text += sent.join("")
        for (let i = 0; i < sent.length; i++) inFlight.push(request)
        requests += sent.length
        if (!fits && request instanceof RequestGroup) {
          request.sendRest(this)
          break
        }
      }
      if (typeof payload === "string") text += requestText(request.head, payload)
      else {
        bytes = payload
        text += `${request.head}${payload.length}\r\n\r\n`
      }
      inFlight.push(request)
      requests += 1
    }
    return requests === 0 ? undefined : { requests, text, bytes }
  }

  /** Ends the requests whose deadline has passed. `failure` is given if they were held up by more than the queue. */
  expire(tick: Tick, failure: Failure = queueTimeout): void {
    if (tick.now < this.nextDeadline) return
    for (const request of this.requests) request.expire(tick, failure)
    this.compact()
  }

  fail(failure: Failure): void {
    const requests = this.requests
    this.requests = new Deque()
    this.nextDeadline = Infinity
    for (const request of requests) request.settle(failure)
  }

  /** No character takes more than three bytes, so a short text is not measured. */
  private isTooLargeToShare(payload: Payload): boolean {
    return payload.length * 3 > this.maxSharedBytes && Buffer.byteLength(payload) > this.maxSharedBytes
  }

  private compact(): void {
    this.nextDeadline = Infinity
    this.requests.retain((request) => {
      if (!request.isWanted) {
        request.drop()
        return false
      }
      this.nextDeadline = Math.min(this.nextDeadline, request.deadline)
      return true
    })
  }
}
