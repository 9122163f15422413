/**
 * A node of the simulated world: a `CacheNode` behind HTTP that can misbehave as servers do. It handles the requests of a
 * connection in order, and the connections in turn.
 */
import { Buffer } from "node:buffer"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { CacheNode, type Dialect, type RaftGroup } from "effect-ghostdb"
import { holdTime } from "../../../src/server/node/RecentWrites.ts"
import { shortestPause } from "../../../src/server/production/ProcessPauses.ts"
import * as Clocks from "../../support/Clocks.ts"
import type { Socket } from "./Network.ts"
import type { Random } from "./Random.ts"
import { phase, type VirtualTime } from "./VirtualTime.ts"

/** A request that a node has executed. */
export interface Execution {
  readonly time: number
  readonly node: string
  readonly process: string
  readonly command: string
  readonly key: string | undefined
  /** The value of the request, as JSON. */
  readonly value: string | undefined
  /** The value of the reply, as JSON. */
  readonly answer: string | undefined
  readonly status: number
  readonly message: string | undefined
  /** The request of a `handover`. */
  readonly handover: Handover | undefined
  /** Whether the client had given up the connection. */
  readonly isAbandoned: boolean
}

interface Handover {
  readonly Written?: ReadonlyArray<string> | null
  readonly IsBack?: boolean
  readonly Known?: number
  readonly Kept?: Readonly<Record<string, number>>
  readonly Unreached?: Readonly<Record<string, number>>
}

/** A request that a node received while it was frozen, or that it answered with garbage. */
export interface Swallowed {
  readonly time: number
  readonly node: string
  readonly process: string
  readonly command: string
  readonly key: string | undefined
}

/** What a node can send instead of a valid reply. */
export type Garbage = "bad gateway" | "no HTTP" | "two documents" | "empty" | "foreign JSON"

/** How a node currently misbehaves. */
export interface Behaviour {
  readonly garbage: { readonly form: Garbage; readonly only?: string } | undefined
  /** Closes each connection after `replies` replies. With `announced`, the last reply has a `Connection: close` header. */
  readonly closesAfter: { readonly replies: number; readonly announced: boolean } | undefined
}

const behaves: Behaviour = { garbage: undefined, closesAfter: undefined }

const garbage = (form: Garbage): string => {
  const http = (status: string, body: string) =>
    `HTTP/1.1 ${status}\r\nContent-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`
  switch (form) {
    case "bad gateway":
      return http("502 Bad Gateway", "<html>502</html>")
    case "no HTTP":
      return "-ERR unknown command 'POST'\r\n"
    case "two documents":
      return http("200 OK", '{"Message":"INVALID"}{"Message":"STORED"}')
    case "empty":
      return http("200 OK", "")
    case "foreign JSON":
      return http("200 OK", '{"took":3,"hits":[]}')
  }
}

interface Keyed {
  readonly Key?: string
  readonly Value?: unknown
}

interface Document extends Keyed {
  readonly Gobj?: Keyed
  readonly Message?: string
  readonly Returned?: string
  readonly Fence?: string
}

/** The parts of a request or a reply that the invariants need. */
const read = (body: string): Document => {
  try {
    const document: Document = JSON.parse(body)
    return { ...document, ...document.Gobj }
  } catch {
    return {}
  }
}

/** The node's end of a connection. */
export class ServerConnection {
  readonly socket: Socket
  private readonly node: SimulatedNode
  readonly requests: Array<{ readonly command: string; readonly body: string; readonly bytes: number }> = []
  closed = false
  replies = 0
  /** The request for `writes` that the node holds or has held, and whether its time has come. */
  held: { readonly request: object; isDue: boolean } | undefined
  private bytes: Buffer = Buffer.alloc(0)

  constructor(socket: Socket, node: SimulatedNode) {
    this.socket = socket
    this.node = node
  }

  receive(bytes: Buffer): void {
    if (this.closed) return
    this.bytes = this.bytes.length === 0 ? bytes : Buffer.concat([this.bytes, bytes])
    for (;;) {
      const end = this.bytes.indexOf("\r\n\r\n")
      if (end < 0) break
      const head = this.bytes.toString("latin1", 0, end)
      const length = Number(/content-length: (\d+)/i.exec(head)?.[1] ?? 0)
      const total = end + 4 + length
      if (this.bytes.length < total) break
      const command = head.slice(head.indexOf("/") + 1, head.indexOf(" HTTP"))
      const body = this.bytes.toString("utf8", end + 4, total)
      this.requests.push({ command, body, bytes: total })
      this.node.received(this.socket.process.name, command, body)
      this.bytes = this.bytes.subarray(total)
    }
    const { name } = this.socket.process
    const { mostPipelined } = this.node
    mostPipelined.set(name, Math.max(mostPipelined.get(name) ?? 0, this.requests.length))
    this.node.work()
  }

  /** The client has closed its end. Requests that it has already sent are still executed. */
  closedByClient(): void {
    if (this.requests.length === 0) this.node.dropped(this)
    this.closed = true
  }

  /** The connection is lost, with all requests on it. */
  broken(): void {
    this.closed = true
    this.requests.length = 0
    this.node.dropped(this)
  }
}

/** The parameters of a node. */
export interface NodeOptions {
  readonly address: string
  readonly dialect: Dialect
  readonly raftGroup: RaftGroup.RaftGroup
  readonly keyspaceSize: number | undefined
  /** Makes the node in place of `CacheNode.make`. */
  readonly make?: typeof CacheNode.make
}

/** A node of the world. */
export class SimulatedNode {
  readonly address: string
  private readonly time: VirtualTime
  private readonly random: Random
  private readonly clock: Clock.Clock
  private readonly raftGroup: RaftGroup.RaftGroup
  private readonly executed: (execution: Execution) => void
  cache: CacheNode.CacheNode
  up = true
  /** How many faults currently freeze it. While frozen, it accepts connections and requests, but answers only later. */
  frozen = 0
  /** Added to the delay of each message of its connections, in milliseconds. */
  latency = 0
  /** How long one request takes, in milliseconds. */
  serviceTime = 0.02
  behaviour = behaves
  /** For each process, the most requests of one connection that the node has held at a time. */
  readonly mostPipelined = new Map<string, number>()
  readonly swallowed: Array<Swallowed> = []
  readonly garbled: Array<Swallowed> = []
  /** The times at which it lost its data. */
  readonly lostMemoryAt: Array<number> = []
  /** The connection that has waited longest for its turn comes first. */
  private readonly connections = new Set<ServerConnection>()
  /** When it was frozen, by its clock. */
  private frozenAt = 0
  private busy = false
  private generation = 0

  private constructor(
    address: string,
    time: VirtualTime,
    random: Random,
    clock: Clock.Clock,
    raftGroup: RaftGroup.RaftGroup,
    executed: (execution: Execution) => void,
    cache: CacheNode.CacheNode
  ) {
    this.address = address
    this.time = time
    this.random = random
    this.clock = clock
    this.raftGroup = raftGroup
    this.executed = executed
    this.cache = cache
  }

  static make(
    { address, dialect, keyspaceSize, make: makeNode = CacheNode.make, raftGroup }: NodeOptions,
    time: VirtualTime,
    random: Random,
    clock: Clock.Clock,
    executed: (execution: Execution) => void
  ): SimulatedNode {
    const make = makeNode({ dialect, keyspaceSize, raftGroup, raftHost: hostOf(address) })
    // The nodes have entries when the world begins, so they began earlier. Otherwise one that ends at once could not
    // tell the others' starts from restarts during its absence.
    const earlier = Clocks.make({
      wall: () => clock.currentTimeMillisUnsafe() - 1000,
      monotonic: () => clock.monotonicTimeNanosUnsafe(),
      sleep: (duration) => clock.sleep(duration)
    })
    const cache = Effect.runSync(Effect.provideService(make, Clock.Clock, earlier))
    return new SimulatedNode(address, time, random, clock, raftGroup, executed, cache)
  }

  /** Runs a synchronous effect of the node. */
  private run<A>(effect: Effect.Effect<A>): A {
    return Effect.runSync(Effect.provideService(effect, Clock.Clock, this.clock))
  }

  get dialect(): Dialect {
    return this.cache.dialect
  }

  // Called by clients

  accept(socket: Socket): ServerConnection {
    const connection = new ServerConnection(socket, this)
    this.connections.add(connection)
    return connection
  }

  get openConnections(): number {
    return this.connections.size
  }

  received(process: string, command: string, body: string): void {
    if (this.frozen === 0) return
    this.swallowed.push({ time: this.time.now, node: this.address, process, command, key: read(body).Key })
  }

  dropped(connection: ServerConnection): void {
    this.connections.delete(connection)
  }

  /** Executes the waiting requests, one at a time. */
  work(): void {
    if (this.busy || !this.up || this.frozen > 0) return
    const connection = [...this.connections].find(({ held, requests }) => requests.length > 0 && held?.isDue !== false)
    if (connection === undefined) return
    this.connections.delete(connection)
    this.connections.add(connection)
    this.busy = true
    const { generation } = this
    this.time.at(this.time.now + this.serviceTime, phase.io, () => {
      if (generation !== this.generation) return
      this.busy = false
      if (this.frozen === 0) this.serve(connection)
      this.work()
    })
  }

  // Called by programs outside the world

  private handle(command: string, Key: string, Fence?: string): Document {
    const pair = { Key, Value: "1", TTL: -1 }
    const body = JSON.stringify({ ...(this.dialect === "v1" ? pair : { Gobj: pair }), Fence })
    return read(this.cache.unsafeHandle(command, body, this.clock.currentTimeMillisUnsafe()).body)
  }

  store(key: string): void {
    this.handle("put", key)
  }

  /** Loads its entries with these keys again, while so many other keys are written. */
  reloadAmong(keys: ReadonlyArray<string>, writes: number): void {
    const { Fence } = this.handle("get", "no key", "")
    if (!this.up || Fence === undefined) return
    const fences = keys.map((key) => {
      this.handle("delete", key)
      return this.handle("get", key, "").Fence
    })
    for (let at = 0; at < writes; at++) this.handle("delete", `busy-${at}`)
    // One refusal may be chance, which the promise allows: the next load stores that value.
    const refused = keys.filter((key, at) => this.handle("put", key, fences[at]).Fence !== undefined)
    if (refused.length === 1) for (const key of refused) this.store(key)
  }

  // Faults

  freeze(): void {
    if (this.frozen++ === 0) this.frozenAt = this.clock.currentTimeMillisUnsafe()
  }

  /** It notices the pause, as a node for production does. */
  thaw(): void {
    const now = this.clock.currentTimeMillisUnsafe()
    if (--this.frozen === 0 && this.up && now - this.frozenAt >= shortestPause)
      this.cache.unsafePaused(this.frozenAt, now)
  }

  /** Ends its process, which also breaks its connections. */
  stop(): void {
    if (!this.up) return
    this.up = false
    this.run(this.cache.stop)
    this.breakConnections()
  }

  /** Restarts its process, with its old data or empty. */
  start(keep: boolean): void {
    if (this.up) return
    this.run(this.cache.start({ keep }))
    if (!keep) this.lostMemoryAt.push(this.time.now)
    this.up = true
  }

  /** Stops it, and replaces it by a node of another dialect. */
  replace(dialect: Dialect): void {
    this.stop()
    this.run(this.cache.leave)
    this.cache = this.run(CacheNode.make({ dialect, raftGroup: this.raftGroup, raftHost: hostOf(this.address) }))
    // As any process that starts, it does not know what was written for it.
    this.run(this.cache.reset)
    this.lostMemoryAt.push(this.time.now)
    this.up = true
  }

  breakConnections(): void {
    this.generation++
    this.busy = false
    for (const { socket } of [...this.connections]) socket.reset()
  }

  behave(behaviour: Partial<Behaviour>): void {
    this.behaviour = { ...this.behaviour, ...behaviour }
  }

  /** Holds a near cache's request for `writes` until there are some, as a listener does. Returns whether it does. */
  private holds(connection: ServerConnection): boolean {
    const [request] = connection.requests
    if (request?.command !== "writes" || connection.held?.request === request) return false
    const held = { request, isDue: false }
    const release = () => {
      stopWaiting?.()
      held.isDue = true
      this.work()
    }
    const stopWaiting = this.cache.writes.hold(request.body, release)
    if (stopWaiting === undefined) return false
    connection.held = held
    this.time.at(this.time.now + holdTime, phase.timer, release)
    return true
  }

  private serve(connection: ServerConnection): void {
    if (this.holds(connection)) return
    const request = connection.requests.shift()
    if (request === undefined) return
    connection.socket.consumed(request.bytes)
    const { body, command } = request
    const bad = this.behaviour.garbage
    if (bad !== undefined && (bad.only === undefined || bad.only === command)) {
      const process = connection.socket.process.name
      this.garbled.push({ time: this.time.now, node: this.address, process, command, key: read(body).Key })
      this.send(connection, garbage(bad.form))
      return
    }
    const { Key: key, Value: value } = read(body)
    const reply = this.cache.unsafeHandle(command, body, this.clock.currentTimeMillisUnsafe(), connection.socket)
    const { Message: message, Returned: returned, Value: answer } = read(reply.body)
    this.executed({
      time: this.time.now,
      node: this.address,
      process: connection.socket.process.name,
      command,
      key,
      value: this.jsonOf(value),
      answer: this.jsonOf(answer),
      status: reply.status,
      message:
        command === "handover"
          ? `${body} ${reply.body.trim()}`
          : returned === undefined
            ? message
            : `Returned ${returned}`,
      handover: command === "handover" ? JSON.parse(body) : undefined,
      isAbandoned: connection.socket.destroyed
    })
    const closesAfter = this.behaviour.closesAfter
    const closes = closesAfter !== undefined && connection.replies + 1 >= closesAfter.replies
    const close = closes && closesAfter.announced ? "Connection: close\r\n" : ""
    this.send(
      connection,
      `HTTP/1.1 ${reply.status} OK\r\n${close}Content-Length: ${Buffer.byteLength(reply.body)}\r\n\r\n${reply.body}`
    )
    if (closes && !connection.closed) {
      connection.closed = true
      connection.requests.length = 0
      this.dropped(connection)
      connection.socket.endByNode()
    }
  }

  /** A value from the wire as JSON. In v1 it is JSON inside a string. */
  private jsonOf(value: unknown): string | undefined {
    if (value === undefined) return undefined
    return typeof value === "string" && this.dialect === "v1" ? value : JSON.stringify(value)
  }

  private send(connection: ServerConnection, reply: string): void {
    connection.replies++
    if (connection.closed) {
      if (connection.requests.length === 0) this.dropped(connection)
      return
    }
    const bytes = Buffer.from(reply, "utf8")
    // A reply may arrive in two pieces.
    const split = this.random.chance(0.05) ? this.random.int(0, bytes.length) : bytes.length
    const pieces = [bytes.subarray(0, split), bytes.subarray(split)].filter(({ length }) => length > 0)
    for (const [i, piece] of pieces.entries()) connection.socket.reply(piece, i === pieces.length - 1)
  }
}

const hostOf = (address: string): string => address.slice(0, address.lastIndexOf(":"))
