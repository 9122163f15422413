/**
 * One HTTP/1.1 connection to a node: it pipelines requests, matches replies to them in order, and times attempts out. A
 * **draining** connection takes no more requests, and closes once it has had its replies.
 *
 * Some servers close a connection after a fixed number of requests, and the pool guesses that `limit` from a close. To
 * test the guess, a connection that reaches the limit **lingers**: if the node leaves it open, the limit is lifted.
 */
import { Buffer } from "node:buffer"
import type * as Net from "node:net"
import { Deque } from "./Deque.ts"
import { type Dialer, Dialing } from "./Dialing.ts"
import type { Failure } from "./Failure.ts"
import type { ReplyError } from "./ReplyHead.ts"
import { ReplyParser } from "./ReplyParser.ts"
import { ReplyRate } from "./ReplyRate.ts"
import type { PendingRequest, RequestQueue, Tick } from "./RequestQueue.ts"
import type { RequestLimit } from "./RequestsPerConnection.ts"
import { failureOfSystemError } from "./SystemError.ts"

/** What all connections to one node share. */
export interface HttpEndpoint extends Dialer {
  /**
   * The total milliseconds for which this process has been paused, as by a blocked event loop, up to `now`. That time
   * does not count against the node, so attempts are timed without it.
   */
  readonly paused: (now: number) => number
  readonly maxReplyBytes: number
  /**
   * The node may break the connection of a request with a larger body. So such a request is not pipelined with others,
   * which would fail with it.
   */
  readonly maxSharedBytes: number
  /** The maximum number of requests in flight on a connection. */
  readonly pipelining: number
  readonly onBytes: (read: number, written: number) => void
  /**
   * Called when a connection could not be made, was reset, or was closed by the node without notice. With `isIdle`,
   * this side has closed it because it was idle. The connection's requests fail afterwards.
   */
  readonly onDisconnect: (isIdle: boolean) => void
}

export interface Pool {
  readonly queue: RequestQueue
  readonly limit: RequestLimit
  /** Grows whenever a connection of the pool has read replies, or {@link progressBytes} of an awaited reply. */
  replyCount: number
  /** Whether the request is a health check. Its reply must be short, so parts of a long reply are no progress. */
  readonly isUrgent: (request: PendingRequest) => boolean
  /** The connection may have room for waiting requests. */
  readonly onWritable: () => void
  /** Hands back requests that were written but that the node has not processed, so that they are sent again. */
  readonly onUnprocessed: (requests: ReadonlyArray<PendingRequest>) => void
  /** Called when the connection has had as many replies as `limit` allows for one connection. */
  readonly onLimitReached: (connection: Connection) => void
  /**
   * Called when the node closes a connection after `replies` replies, with requests in flight or with notice.
   * `announced` is true if the last reply said that the connection would close.
   */
  readonly onClosedAfter: (connection: Connection, replies: number, announced: boolean) => void
  /** Called when a request has timed out while other requests were in flight on its connection. */
  readonly onBlocked: () => void
  /** Called once, when the connection takes no more requests. `failure` is given if it could not be made. */
  readonly onDraining: (connection: Connection, failure: Failure | undefined) => void
  /** Called once, after `onDraining`. */
  readonly onClosed: (connection: Connection) => void
}

/** A process counts as blocked if it is paused for this share of an attempt's time. */
export const blockedShare = 1 / 4

const readBytes = 64 * 1024

/**
 * How many bytes of a request or reply must be transferred to count as progress, which restarts the attempt's timeout.
 * If any number counted, a node that sends single bytes would never time out.
 */
const progressBytes = 64 * 1024

/** How long a connection is idle, in milliseconds, before the system probes whether the node is still there. */
const keepAliveDelay = 30_000

/** More requests than this go out in two writes, so that the node answers the first while the second is made. */
const smallWrite = 32

export class Connection {
  private readonly endpoint: HttpEndpoint
  private readonly pool: Pool
  /** How many connections the pool had made before. */
  readonly serial: number
  /** Requests that were written and have no whole reply yet. */
  private readonly inFlight = new Deque<PendingRequest>()
  private readonly dialing: Dialing
  private socket: Net.Socket | undefined
  private readonly parser: ReplyParser
  private draining = false
  private closed = false
  /** Requests written, and replies read. */
  private requests = 0
  private replies = 0
  /** Measures the node's speed, so that no more requests are written than it can answer in time. */
  private readonly replyRate: ReplyRate
  /** For how long this process had been paused when the latest replies were read. */
  private pausedAtLastReply = 0
  private reportedBytes = 0
  /**
   * When the connection last made progress, by `runningTime`: it was opened, a reply or a part of a reply was read, or
   * the socket took bytes.
   */
  private progressAt: number
  /** Like `progressAt`, but a part of a reply does not count. */
  private repliedAt: number
  /** When a part of a reply was last read that nobody waits for. Such a part does not count as progress. */
  private skippedAt = -Infinity
  /** The bytes that were read since the last reply, or since the last part that was large enough to be progress. */
  private bytesSinceProgress = 0
  private isUploading = false
  /**
   * How many connections the pool had made when this connection reached the node's assumed limit of requests per
   * connection; infinite until then. A connection whose `serial` is at least this was made afterwards.
   */
  connectionsMadeAtLimit = Infinity
  private hasLingeredOneTick = false

  constructor(endpoint: HttpEndpoint, pool: Pool, serial: number) {
    this.endpoint = endpoint
    this.pool = pool
    this.serial = serial
    this.parser = new ReplyParser(
      {
        onReply: (status, body, isLast) => this.onReply(status, body, isLast),
        onTooLarge: (detail) => this.onTooLarge(detail)
      },
      endpoint.maxReplyBytes
    )
    this.replyRate = new ReplyRate(endpoint.attemptTimeout)
    this.progressAt = this.runningTime()
    this.repliedAt = this.progressAt
    // One buffer serves all reads of the connection. A stream would allocate a buffer for each read.
    const buffer = Buffer.allocUnsafeSlow(readBytes)
    const onread: Net.OnReadOpts = {
      buffer,
      // The bytes are taken from the callback's argument, because Bun before 1.4 fills a `Buffer` of its own.
      callback: (length, filled: Buffer) => {
        this.onData(filled.subarray(0, length))
        return true
      }
    }
    this.dialing = new Dialing(
      endpoint,
      onread,
      (socket) => this.onReady(socket),
      (error) => (error === undefined ? this.onClosedByNode() : this.onError(error))
    )
  }

  private onReady(socket: Net.Socket): void {
    this.socket = socket
    socket.setNoDelay(true)
    socket.setKeepAlive(true, keepAliveDelay)
    socket.on("drain", () => this.onUploaded())
    socket.on("end", () => {
      this.parser.end()
      this.onClosedByNode()
    })
    socket.on("error", (error) => this.onError(error))
    socket.on("close", () => this.onClosedByNode())
    this.pool.onWritable()
  }

  /** The time of the monotonic clock, without the pauses of this process. */
  private runningTime(now = this.endpoint.now()): number {
    return now - this.endpoint.paused(now)
  }

  isIdleAfter(replies: number): boolean {
    return this.inFlight.length === 0 && this.replies >= replies
  }

  get load(): number {
    return this.inFlight.length
  }

  get isReady(): boolean {
    return this.socket !== undefined
  }

  /** How many requests can be written now. */
  get room(): number {
    if (this.socket === undefined || this.draining || this.isUploading || this.socket.writableNeedDrain) return 0
    return Math.min(this.endpoint.pipelining - this.inFlight.length, this.pool.limit.requests - this.requests)
  }

  /** Writes waiting requests, `share` at most, as far as the pipeline and the socket's buffer have room. */
  write(share: number): void {
    const { socket } = this
    if (socket === undefined) return
    const now = this.endpoint.now()
    const writtenAt = this.runningTime(now)
    const half = Math.max(Math.ceil(share / 2), smallWrite)
    let left = share
    while (left > 0) {
      if (this.inFlight.length === 0) this.replyRate.resume(writtenAt)
      const room = Math.min(this.room, this.replyRate.window - this.inFlight.length)
      const maxRequests = Math.min(left, room, half)
      // The queue fails a request whose reply would come too late, at `delay` milliseconds for each one before it.
      const batch = this.pool.queue.take(maxRequests, now, this.inFlight, this.replyRate.delay, room, writtenAt)
      if (batch === undefined) return
      left -= batch.requests
      this.requests += batch.requests
      this.parser.outstanding += batch.requests
      if (batch.bytes === undefined) socket.write(batch.text, "utf8")
      else {
        socket.cork()
        socket.write(batch.text, "utf8")
        this.upload(socket, batch.bytes)
        socket.uncork()
      }
    }
  }

  /** Writes a long body in parts, so that each part that the socket takes counts as progress. */
  private upload(socket: Net.Socket, bytes: Uint8Array): void {
    this.isUploading = bytes.length > progressBytes
    if (!this.isUploading) {
      socket.write(bytes)
      return
    }
    socket.write(bytes.subarray(0, progressBytes), () => {
      if (this.closed) return
      this.upload(socket, bytes.subarray(progressBytes))
      this.onUploaded()
    })
  }

  private onUploaded(): void {
    this.progressAt = this.runningTime()
    this.repliedAt = this.progressAt
    this.replyRate.uploaded(this.progressAt)
    this.pool.onWritable()
  }

  /**
   * Ends requests that have taken too long, and returns the earliest deadline in flight. A request is **overdue** if
   * `attemptTimeout` has passed since it was written, since the last whole reply, and since the socket last took bytes.
   *
   * | the request                           | ends                                                                    |
   * | ------------------------------------- | ----------------------------------------------------------------------- |
   * | is not overdue                        | at its deadline (`expire`)                                              |
   * | is overdue, but a long reply arrives  | at its deadline. If that reply misses its own, the next row applies     |
   * | is overdue otherwise                  | now, as a timeout (`settle`). The connection takes no more requests     |
   */
  expire(tick: Tick): number {
    const { attemptTimeout } = this.endpoint
    const overdueBefore = tick.now - tick.paused - attemptTimeout
    if (!this.isReady) {
      if (this.progressAt <= overdueBefore) {
        const missing = this.dialing.isResolving ? "no answer from the name servers" : "no connection"
        this.fail({ reason: "ConnectTimeout", detail: `${missing} in ${attemptTimeout} ms` })
      } else this.dialing.proceed()
      return Infinity
    }
    let nextDeadline = Infinity
    let timedOutCount = 0
    const { oldest } = this.inFlight
    const timeout: Failure = { reason: "AttemptTimeout", detail: `no reply in ${attemptTimeout} ms` }
    for (const request of this.inFlight) {
      const isOverdue = request.writtenAt <= overdueBefore && this.repliedAt <= overdueBefore
      if (!isOverdue) request.expire(tick, deadlinePassed)
      else if (this.isReceiving(oldest, overdueBefore))
        request.expire(tick, request === oldest ? timeout : deadlinePassed)
      // This is asked again, since nobody waits for `oldest` any more if it has just reached its deadline.
      if (isOverdue && !this.isReceiving(oldest, overdueBefore)) {
        timedOutCount += 1
        // A node that still sends an abandoned reply is not to blame for it, so that request ends without a failure.
        if (this.skippedAt > overdueBefore && !request.isWanted) request.drop()
        else request.settle(timeout)
      }
      if (!request.isSettled) nextDeadline = Math.min(nextDeadline, request.deadline)
    }
    if (timedOutCount > 0) this.drain()
    if (timedOutCount > 0 && this.inFlight.length > 1) this.pool.onBlocked()
    if (this.hasLingeredOneTick) this.liftLimit()
    else if (Number.isFinite(this.connectionsMadeAtLimit)) this.hasLingeredOneTick = true
    else if (this.draining) this.closeIfUnused()
    return nextDeadline
  }

  /** Whether the reply to the `oldest` request has made progress since that time, and its caller still waits for it. */
  private isReceiving(oldest: PendingRequest | undefined, since: number): boolean {
    return this.progressAt > since && oldest?.isWanted === true
  }

  /**
   * Fails every request in flight and closes the connection at once. The oldest request fails with `first`, and the
   * others with `failure`.
   */
  fail(failure: Failure, first: Failure = failure): void {
    if (this.closed) return
    this.closed = true
    this.reportBytes(0)
    this.dialing.cancel()
    this.socket?.destroy()
    let next = first
    for (let request = this.inFlight.shift(); request !== undefined; request = this.inFlight.shift()) {
      request.settle(next)
      next = failure
    }
    this.drain(this.isReady ? undefined : failure)
    this.pool.onClosed(this)
  }

  /** Drains at the assumed request limit, but stays open for a while, to see whether the node closes it. */
  linger(connectionsMade: number): void {
    this.connectionsMadeAtLimit = connectionsMade
    this.drain()
  }

  /** Lifts the assumed request limit and closes this connection, which the node has left open beyond that limit. */
  liftLimit(): void {
    this.pool.limit.lift()
    this.fail(idle)
  }

  /** Takes the connection out of the pool. Replies to requests in flight still arrive. */
  drain(failure?: Failure): void {
    if (this.draining) return
    this.draining = true
    this.pool.onDraining(this, failure)
  }

  /** Closes the connection after `idleTimeout` milliseconds without use. Returns when to look again, or infinity. */
  closeIfIdle(now: number, idleTimeout: number): number {
    if (!this.isReady || this.inFlight.length > 0) return now + idleTimeout
    const idleAt = this.progressAt + this.endpoint.paused(now) + idleTimeout
    if (now < idleAt) return idleAt
    // From now on, a restart of the node goes unnoticed.
    this.endpoint.onDisconnect(/* isIdle */ true)
    this.fail(idle)
    return Infinity
  }

  private closeIfUnused(): void {
    for (const request of this.inFlight) if (!request.isSettled) return
    this.fail(idle)
  }

  private reportBytes(read: number): void {
    const written = this.socket?.bytesWritten ?? 0
    this.endpoint.onBytes(read, written - this.reportedBytes)
    this.reportedBytes = written
  }

  private onData(chunk: Buffer): void {
    this.reportBytes(chunk.length)
    const { replies } = this
    const violation = this.parser.push(chunk)
    this.bytesSinceProgress += chunk.length
    if (this.replies !== replies || this.bytesSinceProgress >= progressBytes) {
      this.bytesSinceProgress = 0
      if (this.replies !== replies || this.isAwaited) this.onProgress(this.replies - replies)
      else this.skippedAt = this.runningTime()
    }
    if (violation !== undefined) this.onViolation(violation)
  }

  private onReply(status: number, body: string, isLast: boolean): void {
    this.replies += 1
    const request = this.inFlight.shift()
    request?.settle({ status, body })
    if (isLast) this.onLastReply(request)
    else if (this.draining) {
      this.closeIfUnused()
      // The empty list only wakes the pool. A request may wait for an earlier one, as a `put` does for its `delete`.
      // This reply may have put it back in the queue, and it then needs another connection.
      this.pool.onUnprocessed([])
    } else {
      const { limit } = this.pool
      if (this.replies < limit.requests || limit.liftIfAnnounced()) this.pool.onWritable()
      else this.pool.onLimitReached(this)
    }
  }

  /**
   * Whether parts of the reply that is being read count as progress: someone still waits for it, and it does not answer
   * a health check, whose reply must be short.
   */
  private get isAwaited(): boolean {
    const { oldest } = this.inFlight
    return oldest?.isWanted === true && !this.pool.isUrgent(oldest)
  }

  /** `replies` is the number of replies read, which is 0 for a large part of a reply. */
  private onProgress(replies: number): void {
    const now = this.endpoint.now()
    const paused = this.endpoint.paused(now)
    if (paused - this.pausedAtLastReply > this.endpoint.attemptTimeout * blockedShare) this.replyRate.blocked()
    this.pausedAtLastReply = paused
    this.progressAt = now - paused
    if (replies > 0) this.repliedAt = this.progressAt
    this.replyRate.measure(replies, this.progressAt)
    this.pool.replyCount += 1
  }

  /** The reply that is being read is too large. Its request fails now, but keeps its place until the reply's end. */
  private onTooLarge(detail: string): void {
    this.inFlight.oldest?.settle({ reason: "ReplyTooLarge", detail })
  }

  /** The node has announced that it closes the connection after this reply: it will not process later requests. */
  private onLastReply(request: PendingRequest | undefined): void {
    this.reportPossibleLimit(true, request)
    const unprocessed = [...this.inFlight]
    this.inFlight.clear()
    this.fail(closedByNode)
    this.pool.onUnprocessed(unprocessed)
  }

  private onViolation({ detail, reason }: ReplyError): void {
    this.fail(
      { reason: "Reset", detail: "the connection was closed after a reply that could not be read" },
      { reason, detail }
    )
  }

  private onError(error: Error): void {
    this.parser.end(/* isBroken */ true)
    const { detail, reason } = failureOfSystemError(error, "Unreachable")
    this.reportPossibleLimit(false)
    if (!this.closed) this.endpoint.onDisconnect(false)
    this.fail({ reason: this.isReady ? "Reset" : reason, detail })
  }

  private onClosedByNode(): void {
    this.reportPossibleLimit(false)
    if (!this.closed) this.endpoint.onDisconnect(false)
    this.fail(this.isReady ? closedByNode : { ...closedByNode, reason: "Unreachable" })
  }

  /**
   * Tells the pool that the node is closing the connection, if the node `announced` that or requests are in flight.
   * Either suggests a limit on the requests per connection, unless the request `at` which it closes is so large that
   * its size is the likelier cause.
   */
  private reportPossibleLimit(announced: boolean, at = this.inFlight.oldest): void {
    if (this.closed || at?.needsOwnConnection === true) return
    if (announced || this.inFlight.length > 0) this.pool.onClosedAfter(this, this.replies, announced)
  }
}

const closedByNode: Failure = { reason: "Reset", detail: "the node closed the connection" }

const idle: Failure = { reason: "Reset", detail: "the connection was idle" }

const deadlinePassed: Failure = { reason: "Deadline", detail: "no reply before the deadline" }
