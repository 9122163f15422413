/** The pool of HTTP connections to one node. */

import type { Failure } from "./Failure.ts"
import { Connection, type HttpEndpoint, type Pool } from "./PipelinedConnection.ts"
import { type PendingRequest, RequestQueue, type Tick } from "./RequestQueue.ts"
import { RequestLimit } from "./RequestsPerConnection.ts"

/**
 * The connections to one node, and the requests that wait for them. Requests are written in order, as soon as a
 * connection has fewer than `pipelining` requests in flight and its socket takes bytes. A body is made only then.
 *
 * There are normally `size` connections. After head-of-line blocking, the pool **spreads** requests over more of them
 * for a while. It also learns whether the node closes connections after a number of requests, which is the `limit`.
 */
export class ConnectionPool implements Pool {
  private readonly endpoint: HttpEndpoint
  private readonly size: number
  private readonly headOf: (command: string) => string
  readonly queue: RequestQueue
  readonly limit = new RequestLimit()
  replyCount = 0
  private readonly connections: Array<Connection> = []
  /** Connections that take no more requests, but are still open. */
  private readonly draining = new Set<Connection>()
  private readonly heads = new Map<string, string>()
  private inFlightDeadline = Infinity
  private connectionsMade = 0
  private flushing = false
  /** Until when requests are spread over more connections, in milliseconds of the monotonic clock. */
  private spreadUntil = -Infinity
  private isSpread = false
  private readonly urgent = new WeakSet<PendingRequest>()
  private closed = false

  constructor(endpoint: HttpEndpoint, size: number, headOf: (command: string) => string) {
    this.endpoint = endpoint
    this.size = size
    this.headOf = headOf
    this.queue = new RequestQueue(endpoint.maxSharedBytes)
  }

  /** A request's head, up to the digits of its Content-Length. */
  head(command: string): string {
    let head = this.heads.get(command)
    if (head === undefined) {
      head = this.headOf(command)
      this.heads.set(command, head)
    }
    return head
  }

  /** Queues the request, in front of all others if it is urgent. It is written in this tick if there is room. */
  send(request: PendingRequest, urgent: boolean): void {
    if (this.closed) {
      request.settle(released)
      return
    }
    if (urgent) {
      this.urgent.add(request)
      this.queue.putBack([request])
    } else this.queue.push(request)
    // `expire` makes the same check, but its timer does not run while no request is in flight.
    this.isSpread &&= this.endpoint.now() < this.spreadUntil
    this.connect()
    this.flushLater()
  }

  expire(tick: Tick): void {
    this.isSpread = tick.now < this.spreadUntil
    if (!this.isSpread) for (const connection of this.connections.slice(this.size)) connection.drain()
    const failure = this.isReady ? undefined : notConnected
    this.inFlightDeadline = Infinity
    for (const connection of this.open) {
      this.inFlightDeadline = Math.min(this.inFlightDeadline, connection.expire(tick))
    }
    this.queue.expire(tick, failure)
  }

  /** Closes the connections that no request has used for `idleTimeout` milliseconds, and returns when to look again. */
  closeIdle(now: number, idleTimeout: number): number {
    let next = Infinity
    for (const connection of [...this.connections]) next = Math.min(next, connection.closeIfIdle(now, idleTimeout))
    return next
  }

  /** A lower bound for the deadlines of all waiting and sent requests. */
  get nextDeadline(): number {
    return Math.min(this.queue.nextDeadline, this.inFlightDeadline)
  }

  /** Whether there is anything that can time out. */
  get busy(): boolean {
    return (
      this.queue.length > 0 ||
      this.draining.size > 0 ||
      this.connections.some((connection) => connection.load > 0 || !connection.isReady)
    )
  }

  /** Closes all connections. Every request fails, including later ones. */
  close(): void {
    this.closed = true
    this.queue.fail(released)
    for (const connection of this.open) connection.fail(released)
  }

  /** Ends every request and closes the connections; later requests make new ones. */
  interrupt(): void {
    // The queue fails first, since the connections would otherwise be replaced for its waiting requests.
    this.queue.fail(interrupted)
    for (const connection of this.open) connection.fail(interrupted)
  }

  isUrgent(request: PendingRequest): boolean {
    return this.urgent.has(request)
  }

  /**
   * Starts spreading requests, after one has timed out with others in flight. If the node answers only some requests,
   * an unanswered one would hold up all those behind it on its connection.
   */
  onBlocked(): void {
    this.isSpread = true
    this.spreadUntil = this.endpoint.now() + spreadAttempts * this.endpoint.attemptTimeout
  }

  onClosedAfter(connection: Connection, replies: number, announced: boolean): void {
    // The close suggests that the node allows only `replies` requests per connection. But an idle open connection that
    // has had as many replies disproves that, and under such a limit it would never get a request again.
    if (this.connections.some((other) => other !== connection && other.isIdleAfter(replies))) return
    this.limit.closedAfter(replies, announced)
  }

  onWritable(): void {
    if (this.queue.length > 0) this.flushLater()
  }

  onLimitReached(connection: Connection): void {
    // `connection` has reached the assumed limit of requests per connection. If another connection had reached it
    // before this one was made and is still open, the node has no such limit.
    const outlived = [...this.draining].filter((other) => other.connectionsMadeAtLimit <= connection.serial)
    if (outlived.length === 0) connection.linger(this.connectionsMade)
    else for (const other of outlived) other.liftLimit()
    this.onWritable()
  }

  onDraining(connection: Connection, failure: Failure | undefined): void {
    this.connections.splice(this.connections.indexOf(connection), 1)
    this.draining.add(connection)
    // After a failure, waiting requests are left to the existing connections, and the next request makes a new
    // connection.
    if (failure === undefined) this.connect()
    else if (this.isReady) this.onWritable()
    else this.queue.fail(failure)
  }

  onClosed(connection: Connection): void {
    this.draining.delete(connection)
  }

  onUnprocessed(requests: ReadonlyArray<PendingRequest>): void {
    this.queue.putBack(requests)
    this.connect()
    this.onWritable()
  }

  private get open(): ReadonlyArray<Connection> {
    return [...this.connections, ...this.draining]
  }

  private get isReady(): boolean {
    return this.connections.some((connection) => connection.isReady)
  }

  private connect(): void {
    const maxConnections = this.isSpread ? Math.max(this.size, spreadConnections) : this.size
    if (this.closed || this.connections.length >= maxConnections) return
    const idle = this.connections.filter((connection) => connection.load === 0).length
    if (this.queue.length > idle) this.connections.push(new Connection(this.endpoint, this, this.connectionsMade++))
  }

  /** The requests of one tick are written together. */
  private flushLater(): void {
    if (this.flushing || this.connections.length === 0) return
    this.flushing = true
    process.nextTick(flush, this)
  }

  /** Writes each request to an idle connection. It pipelines only if no connection is idle or being opened. */
  private spread(): void {
    while (this.queue.length > 0) {
      const [first] = this.connections.filter(({ room }) => room > 0).sort((a, b) => a.load - b.load)
      if (first === undefined) return
      if (first.load > 0) {
        this.connect()
        if (this.connections.some(({ isReady }) => !isReady)) return
      }
      const before = this.queue.length
      first.write(1)
      if (this.queue.length === before) return
    }
  }

  /** Gives each connection its share of the waiting requests. */
  flush(): void {
    this.flushing = false
    if (this.isSpread) {
      this.spread()
      return
    }
    let connectionsLeft = this.connections.length
    for (const connection of [...this.connections]) {
      if (this.queue.length === 0) return
      connection.write(Math.ceil(this.queue.length / connectionsLeft))
      connectionsLeft -= 1
    }
  }
}

/** The number of connections that the pool may grow to while it spreads requests, unless its `size` is larger. */
const spreadConnections = 16

/** For how long the pool uses the extra connections, in multiples of `attemptTimeout`. */
const spreadAttempts = 10

const flush = (pool: ConnectionPool): void => pool.flush()

export const released: Failure = { reason: "Reset", detail: "the connection was closed by the client" }

const notConnected: Failure = { reason: "Deadline", detail: "no connection before the deadline" }

const interrupted: Failure = { reason: "Reset", detail: "the node has been found dead" }
