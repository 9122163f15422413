/** Runs a scenario in virtual time, and records a history: what clients asked, what they got, and what really happened. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Record from "effect/Record"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type * as Tracer from "effect/Tracer"
import {
  Client,
  GhostDB,
  type GhostDBService,
  NearCache,
  RaftGroup,
  Ring,
  SocketTransport,
  type Topology
} from "effect-ghostdb"
import * as WatchedSource from "../../../src/client/discovery/WatchedSource.ts"
import { isPolled } from "../../../src/core/model/FallbackFields.ts"
import * as Later from "../../../src/core/runtime/Later.ts"
import * as Clocks from "../../support/Clocks.ts"
import * as Tracers from "../../support/Tracers.ts"
import type * as Seen from "../fresh/judge.ts"
import { familyOf, keyCount } from "../fresh/ways.ts"
import { type Closing, type Loss, Network } from "./Network.ts"
import { epoch, Process } from "./Process.ts"
import * as Random from "./Random.ts"
import type { ClientPlan, Command, Fault, Loading, Operation, Scenario } from "./Scenario.ts"
import { type Execution, SimulatedNode, type Swallowed } from "./SimulatedNode.ts"
import { phase, VirtualTime, within } from "./VirtualTime.ts"

/** The result of an operation. */
export type Outcome =
  | { readonly _tag: "ok"; readonly answer: unknown }
  | { readonly _tag: "fail"; readonly error: unknown }
  | { readonly _tag: "interrupted" }
  | { readonly _tag: "defect"; readonly defect: string }

/** An operation as its caller sees it. */
export interface Entry {
  readonly operation: Operation
  /** Whether it is one key of a command on many keys. */
  readonly isPart: boolean
  readonly began: number
  /** When the caller interrupted it. */
  interrupted: number | undefined
  ended: number | undefined
  outcome: Outcome | undefined
}

/** A run of a lookup's effect, for one of its keys. */
export interface Run {
  readonly client: string
  readonly key: string
  readonly value: string
  readonly began: number
}

/** A client's view of the topology from `time` on. */
export interface View {
  readonly time: number
  readonly topology: Topology
}

/** What is still open some time after a client was closed. */
export interface Remains {
  readonly sleeping: number
  readonly fibers: number
  readonly sockets: number
}

/** The complete record of a world that has ended. */
export interface History {
  /** The versions that were read and written. */
  readonly seen: Seen.History
  readonly scenario: Scenario
  readonly entries: ReadonlyArray<Entry>
  readonly executions: ReadonlyArray<Execution>
  readonly runs: ReadonlyArray<Run>
  readonly views: ReadonlyMap<string, ReadonlyArray<View>>
  readonly processes: ReadonlyMap<string, Process>
  /** The number of attempts that a traced client's spans report, by command and key. */
  readonly attempts: ReadonlyMap<string, ReadonlyMap<string, number>>
  readonly nodes: ReadonlyMap<string, SimulatedNode>
  /** When each client was closed or killed. */
  readonly ends: ReadonlyMap<string, number>
  readonly remains: ReadonlyMap<string, Remains>
  /** What each client held just before it was closed, after seconds without activity. */
  readonly idle: ReadonlyMap<string, Remains>
  readonly losses: ReadonlyArray<Loss>
  readonly closings: ReadonlyArray<Closing>
  readonly swallowed: ReadonlyArray<Swallowed>
  /** Requests that were answered with garbage. */
  readonly garbled: ReadonlyArray<Swallowed>
  /** The most unsent bytes that any connection has had in its buffer. */
  readonly mostBuffered: number
  /** The leader of the raft group from `time` on, or undefined if there is none. */
  readonly leaders: ReadonlyArray<{ readonly time: number; readonly node: string | undefined }>
  readonly connects: number
  readonly events: number
  /** A hash of all that happened. Two worlds have the same digest only if they ran alike. */
  readonly digest: number
  readonly trace: ReadonlyArray<string>
}

/** How long a closed client may take to finish, in milliseconds. */
const lastWords = 6000

const text = Schema.String
const stores = {
  server: GhostDB.forSchema(text, { prefix: "" }),
  exact: GhostDB.forSchema(text, { prefix: "", expiry: "exact", ttl: 1 }),
  tagged: GhostDB.forSchema(text, { prefix: "", expiry: "exact", tags: ["tag"] }),
  clearable: GhostDB.forSchema(text, { expiry: "exact", prefix: "clearable:", clearable: true })
}

/** The error of a lookup's effect. */
export class RunFailed {
  readonly _tag = "RunFailed"
}

/** The name under which attempts of a command on a key are counted. A command on many keys has no key. */
export const attemptOf = (command: string, key?: string): string => `${command} ${key}`

/** A tracer whose spans count attempts by command and key. */
const attemptCounter = (attempts: Map<string, number>): Tracer.Tracer =>
  Tracers.make(({ attributes }) => ({
    event: (event) => {
      if (event !== "attempt") return
      const attempt = attemptOf(String(attributes.get("db.operation.name")), String(attributes.get("ghostdb.key")))
      attempts.set(attempt, (attempts.get(attempt) ?? 0) + 1)
    }
  }))

/** A client of the world, from the building of its layer to its closing. */
class Member {
  readonly plan: ClientPlan
  private readonly world: World
  readonly process: Process
  /** Signals that the nodes file has changed. */
  readonly fileEvents: Queue.Queue<void>
  readonly views: Array<View> = []
  /** The number of attempts that the spans report, by {@link attemptOf}. Only for traced clients. */
  readonly attempts = new Map<string, number>()
  endedAt: number | undefined
  private readonly scope = Effect.runSync(Scope.make())
  private service: GhostDBService | undefined
  private readonly waiting: Array<(db: GhostDBService) => void> = []

  constructor(plan: ClientPlan, world: World) {
    this.plan = plan
    this.world = world
    const { scenario, time, trace } = world
    const log = world.tracing ? (line: string) => trace(plan.name, () => line) : undefined
    this.process = new Process({
      name: plan.name,
      time,
      seed: `${scenario.seed}:${plan.name}`,
      enter: world.enter,
      log,
      tracer: plan.traced ? attemptCounter(this.attempts) : undefined
    })
    this.fileEvents = this.process.runSync(Queue.unbounded<void>())
  }

  start(): void {
    const { plan, world } = this
    const revive = Schedule.spaced(plan.revive).pipe(Schedule.jittered)
    const options = {
      replicas: world.scenario.replicas,
      attemptTimeout: Duration.millis(plan.attemptTimeout),
      deadline: Duration.millis(plan.deadline),
      failureThreshold: plan.failureThreshold,
      connections: plan.connections,
      pipelining: plan.pipelining,
      keysInSpans: true,
      onRevival: plan.onRevival,
      readFrom: plan.readFrom,
      leaderLease: Duration.millis(plan.leaderLease),
      idleTimeout: Duration.millis(plan.idleTimeout),
      failover: plan.failover,
      dialect: plan.dialect,
      metrics: false,
      revive
    } as const
    const file = WatchedSource.watched({
      file: "nodes",
      content: textOf(world.scenario.nodes.map(({ address }) => address)),
      readings: Effect.succeed({
        triggers: Stream.fromQueue(this.fileEvents),
        read: Effect.sync(() => Result.succeed(world.nodesFile))
      })
    })
    const client = Layer.unwrap(Effect.map(file, (watched) => Client.layer({ ...options, ...watched }))).pipe(
      Layer.provide(SocketTransport.layer),
      Layer.orDie
    )
    const layer =
      plan.nearCache === undefined
        ? client
        : Layer.provide(
            NearCache.layer({
              capacity: plan.nearCache.capacity,
              ttl: Duration.millis(plan.nearCache.ttl),
              consistent: false
            }),
            client
          )
    const built = Layer.buildWithScope(layer, this.scope).pipe(
      Effect.tap((context) =>
        Effect.sync(() => {
          const db = Context.get(context, GhostDB)
          this.service = db
          for (const use of this.waiting.splice(0)) use(db)
          this.process.fork(
            Stream.runForEach(db.topology, (topology) =>
              Effect.sync(() => {
                this.views.push({ time: world.time.now, topology })
                world.trace(plan.name, () => describe(topology))
              })
            )
          )
        })
      )
    )
    this.process.fork(built)
  }

  /** Calls `run` with the client as soon as it is built. */
  use(run: (db: GhostDBService) => void): void {
    if (this.service === undefined) this.waiting.push(run)
    else run(this.service)
  }

  close(): void {
    this.endedAt = this.world.time.now
    this.world.trace(this.plan.name, () => "closes")
    this.process.after(0, phase.io, () => this.process.fork(Scope.close(this.scope, Exit.void)))
  }

  kill(): void {
    if (this.endedAt !== undefined) return
    this.endedAt = this.world.time.now
    this.world.trace(this.plan.name, () => "is killed")
    this.process.killed = true
    for (const socket of [...this.world.network.sockets]) if (socket.process === this.process) socket.destroy()
  }
}

const describe = ({ dead, leader, live }: Topology): string =>
  `sees ${live.map(({ node }) => node).join(" ")}${dead.map(({ failure, node }) => ` -${node} ${failure.reason}`).join("")}${Option.match(leader, { onNone: () => "", onSome: (node) => ` led by ${node}` })}`

const textOf = (nodes: ReadonlyArray<string>): string => nodes.map((node) => `${node}\n`).join("")

type RaftFault = Extract<Fault, { readonly _tag: "stepDown" | "raft partition" | "raft cut" | "raft lag" }>

class World {
  readonly scenario: Scenario
  readonly tracing: boolean
  readonly time = new VirtualTime()
  readonly lines: Array<string> = []
  readonly executions: Array<Execution> = []
  readonly entries: Array<Entry> = []
  readonly runs: Array<Run> = []
  readonly seen = { reads: Array.of<Seen.Seen>(), writes: Array.of<Seen.Seen>(), failed: Array.of<Seen.Seen>() }
  /** The keys that are being changed: two that change one at a time would decide by chance which version stays. */
  private readonly changing = new Set<number>()
  private readonly versions = new Array<number>(keyCount).fill(0)
  readonly nodes = new Map<string, SimulatedNode>()
  readonly members = new Map<string, Member>()
  readonly leaders: Array<{ readonly time: number; readonly node: string | undefined }> = []
  readonly remains = new Map<string, Remains>()
  readonly idle = new Map<string, Remains>()
  readonly network: Network
  readonly random: Random.Random
  digest = 0
  private raftFaults = 0
  /** For each current fault, the nodes that the nodes file leaves out. */
  private readonly missing: Array<ReadonlyArray<string>> = []
  /** The number of lines written so far; undefined if the file is complete. */
  private written: number | undefined
  private current: Process | undefined
  /** The nodes' clock. It needs no timers, because nodes never sleep. */
  private readonly clock: Clock.Clock
  private readonly raftGroup: RaftGroup.RaftGroup

  constructor(scenario: Scenario, tracing: boolean) {
    this.scenario = scenario
    this.tracing = tracing
    this.random = Random.make(scenario.seed, "network")
    this.network = new Network(this.time, this.random, this.nodes, this.trace)
    this.clock = this.clockOf(0)
    this.raftGroup = this.runSync(RaftGroup.make(Record.map(scenario.raft, Duration.millis)))
  }

  /** The clock of a node whose machine has booted so many milliseconds before the world began. */
  private clockOf(uptime: number): Clock.Clock {
    return Clocks.make({
      wall: () => Math.floor(epoch + this.time.now),
      monotonic: () => BigInt(Math.floor((uptime + this.time.now) * 1e6)),
      sleep: () => Effect.die(new Error("a node that sleeps"))
    })
  }

  /** Runs a node's synchronous effect with the world's clock. */
  private readonly runSync = <A, E>(effect: Effect.Effect<A, E>): A =>
    Effect.runSync(Effect.provideService(effect, Clock.Clock, this.clock))

  readonly enter = (process: Process): void => {
    this.current = process
  }

  /** Records a line, if the world is traced. */
  readonly trace = (who: string, line: () => string): void => {
    if (!this.tracing) return
    this.lines.push(`${this.time.now.toFixed(3).padStart(10)}  ${who.padEnd(15)}  ${line()}`)
  }

  /** Adds an event to the digest. */
  mark(happened: string): void {
    this.digest = Random.hash(`${this.digest} ${this.time.now} ${happened}`)
  }

  run(): void {
    const { scenario, time } = this
    const machines = Random.make(scenario.seed, "machines")
    const isOneMachine = machines.chance(0.25)
    for (const { address, dialect } of scenario.nodes) {
      const clock = this.clockOf(isOneMachine ? 0 : machines.between(0, 1e8))
      const options = { address, dialect, keyspaceSize: scenario.keyspaceSize, raftGroup: this.raftGroup }
      this.nodes.set(address, SimulatedNode.make(options, time, this.random, clock, this.onExecution))
    }
    for (const node of this.nodes.values()) for (const key of this.keptOn(node)) node.store(key)
    this.observeLeader()
    for (const plan of scenario.clients) {
      const member = new Member(plan, this)
      this.members.set(plan.name, member)
      time.at(plan.startsAt, phase.io, () => {
        this.current = member.process
        member.start()
      })
    }
    for (const operation of scenario.operations) this.plan(operation)
    for (const fault of scenario.faults) time.at(fault.at, phase.io, () => this.befall(fault))
    if (scenario.nodes.some(({ dialect }) => dialect === "raft")) {
      for (let at = 50; at < scenario.worksAt; at += 50) time.at(at, phase.check, () => this.observeLeader())
    }
    time.at(scenario.closedAt, phase.io, () => {
      for (const member of this.members.values()) {
        if (member.endedAt === undefined) this.idle.set(member.plan.name, this.holds(member))
        this.close(member)
      }
    })
    time.runUntil(scenario.closedAt + lastWords + 100)
  }

  private keptOn({ address }: SimulatedNode): ReadonlyArray<string> {
    const { kept = [], replicas } = this.scenario
    const ring = Ring.make([...this.nodes.keys()], { replicas })
    return kept.filter((key) => Ring.owner(ring, key) === address)
  }

  /** Replaces Node.js for the processes. */
  host() {
    const process = () => {
      if (this.current === undefined) throw new Error("nobody runs")
      return this.current
    }
    return {
      connect: (options: Parameters<Network["connect"]>[1]) => this.network.connect(process(), options) as never,
      nextTick: (run: () => void) => this.time.nextTick(run),
      setImmediate: (run: () => void) => void process().after(0, phase.check, run),
      random: Random.make(this.scenario.seed, "Math.random"),
      uuids: Random.make(this.scenario.seed, "UUIDs")
    }
  }

  private readonly onExecution = (execution: Execution): void => {
    // The records of gossip belong to no command.
    if (!isPolled(execution.key)) this.executions.push(execution)
    const { command, key, message, node, process, value } = execution
    this.mark(`${node} ${process} ${command} ${key} ${message}`)
    this.trace(node, () => `${command} ${key ?? ""} ${value ?? ""} for ${process}: ${message ?? execution.status}`)
  }

  private observeLeader(): void {
    const node = [...this.nodes.values()].find(({ cache, up }) => up && this.runSync(cache.isLeader))
    const last = this.leaders.at(-1)
    if (last !== undefined && last.node === node?.address) return
    this.leaders.push({ time: this.time.now, node: node?.address })
    if (last !== undefined) this.trace("raft", () => `led by ${node?.address ?? "nobody"}`)
  }

  private close(member: Member): void {
    if (member.endedAt !== undefined) return
    member.close()
    this.time.at(this.time.now + lastWords, phase.check, () => {
      this.remains.set(member.plan.name, this.holds(member))
    })
  }

  private holds({ process }: Member): Remains {
    const sockets = [...this.network.sockets].filter((socket) => socket.process === process).length
    return { fibers: process.running, sleeping: process.sleeping, sockets }
  }

  // Operations

  private plan(operation: Operation): void {
    const member = this.members.get(operation.client)
    if (member === undefined) return
    this.time.at(operation.at, phase.io, () => {
      if (member.endedAt !== undefined) return
      member.process.after(0, phase.io, () => member.use((db) => this.begin(member, db, operation)))
    })
  }

  private begin(member: Member, db: GhostDBService, operation: Operation): void {
    if (member.endedAt !== undefined) return
    const { process } = member
    const parts = partsOf(operation.command)
    const entries = parts.map(
      (command): Entry => ({
        operation: { ...operation, command },
        isPart: parts.length !== 1 || parts[0] !== operation.command,
        began: this.time.now,
        interrupted: undefined,
        ended: undefined,
        outcome: undefined
      })
    )
    this.entries.push(...entries)
    this.trace(process.name, () => `#${operation.id} ${show(operation.command)} ${operation.region}`)
    const fiber = process.fork(inRegion(operation, this.effectOf(db, member, operation.command)))
    fiber.addObserver((exit) => {
      for (const entry of entries) {
        entry.ended = this.time.now
        entry.outcome = entry.isPart ? outcomeOfPart(exit, keyOf(entry.operation.command)) : outcomeOf(exit)
        const result = showOutcome(entry.outcome)
        this.mark(`${process.name} ${operation.id} ${result}`)
        this.trace(process.name, () => `#${operation.id} ${show(entry.operation.command)} -> ${result}`)
      }
      if (member.plan.isJob === true) this.close(member)
    })
    if (operation.interruptAfter === undefined) return
    process.after(operation.interruptAfter, phase.io, () => this.interrupt(entries, fiber))
  }

  private interrupt(entries: ReadonlyArray<Entry>, fiber: Fiber.Fiber<unknown, unknown>): void {
    for (const entry of entries) {
      if (entry.ended !== undefined) return
      entry.interrupted = this.time.now
      this.trace(entry.operation.client, () => `#${entry.operation.id} is given up`)
    }
    Later.interruptUnsafe(fiber)
  }

  private effectOf(db: GhostDBService, member: Member, command: Command): Effect.Effect<unknown, unknown> {
    const { process } = member
    switch (command._tag) {
      case "get":
        return Effect.map(db.get(command.key), Option.getOrNull)
      case "put":
        return db.put(command.key, command.value)
      case "add":
        return db.add(command.key, command.value)
      case "delete":
        return command.key === "store-5"
          ? Effect.provideService(stores.clearable.delete(command.key), GhostDB, db)
          : db.delete(command.key)
      case "getMany":
        return Effect.provideService(GhostDB.getMany(command.keys), GhostDB, db)
      case "deleteMany":
        return Effect.provideService(GhostDB.deleteMany(command.keys), GhostDB, db)
      case "putMany":
        return Effect.provideService(GhostDB.putMany(command.entries), GhostDB, db)
      case "addMany":
        return Effect.provideService(GhostDB.addMany(command.entries), GhostDB, db)
      case "nodeSize":
        return db.nodeSize(command.node)
      case "getOrElse": {
        const { key, loading, value } = command
        const { lock, staleFor, tagged } = loading
        const compute = Effect.as(this.load(process, [[key, value]], loading), value)
        const lookup =
          staleFor !== undefined
            ? stores.exact.getOrElse(key, compute, { lock, staleFor })
            : tagged
              ? stores.tagged.getOrElse(key, compute)
              : key === "store-5"
                ? stores.clearable.getOrElse(key, compute)
                : stores.server.getOrElse(key, compute, { lock })
        return Effect.provideService(lookup, GhostDB, db)
      }
      case "getOrElseMany": {
        const { entries, loading } = command
        const { lock, staleFor } = loading
        const keys = entries.map(([key]) => key)
        const loader = (missing: ReadonlyArray<string>) =>
          this.load(
            process,
            entries.filter(([key]) => missing.includes(key)),
            loading
          )
        const lookup =
          staleFor === undefined
            ? stores.server.getOrElseMany(keys, loader, { lock })
            : stores.exact.getOrElseMany(keys, loader, { lock, staleFor })
        return Effect.provideService(lookup, GhostDB, db)
      }
      case "recall":
        return Effect.filter(command.keys, (key) => Effect.map(db.get(key), Option.isNone))
      case "clear":
        return Effect.provideService(stores.clearable.clear, GhostDB, db)
      case "expireTags":
        return Effect.provideService(GhostDB.expireTags(["tag"]), GhostDB, db)
      case "read":
        return Effect.provideService(this.read(member, command), GhostDB, db)
      case "change":
        return Effect.provideService(this.change(member, command), GhostDB, db)
      default:
        return db[command._tag]
    }
  }

  /** Reads a version; a failure is none of its promises. */
  private read({ plan }: Member, { of, takes, way }: Extract<Command, { readonly _tag: "read" }>) {
    const { now } = this.time
    const load = (key: number) =>
      Effect.suspend(() => {
        // Each load reads the source at some moment of it.
        const before = takes * this.random.next()
        return Effect.sleep(before).pipe(
          Effect.andThen(Effect.sync(() => this.versions[key] ?? 0)),
          Effect.tap(() => Effect.sleep(takes - before))
        )
      })
    const read = familyOf(of).reads[way]?.(of, load) ?? Effect.die(new Error(`no way ${way}`))
    return Effect.map(Effect.option(read), (found) => {
      const version = Option.getOrUndefined(found)
      if (version !== undefined) this.seen.reads.push([of, version, way, now, plan.name])
      return version
    })
  }

  /** Changes the source, then the cache, unless somebody does so already. */
  private change({ plan }: Member, { of, way }: Extract<Command, { readonly _tag: "change" }>) {
    if (this.changing.has(of)) return Effect.succeed(undefined)
    this.changing.add(of)
    const version = (this.versions[of] ?? 0) + 1
    this.versions[of] = version
    const write = familyOf(of).writes[way]?.(of, version) ?? Effect.die(new Error(`no way ${way}`))
    return Effect.onExit(Effect.option(write), (exit) =>
      Effect.sync(() => {
        const isDone = Exit.isSuccess(exit) && Option.isSome(exit.value)
        const seen = isDone ? this.seen.writes : this.seen.failed
        seen.push([of, version, way, this.time.now, plan.name])
        this.changing.delete(of)
      })
    )
  }

  /** The effect of a lookup, which computes the missing values. */
  private load(process: Process, entries: ReadonlyArray<readonly [key: string, value: string]>, loading: Loading) {
    return Effect.suspend(() => {
      const { fails, takes } = loading
      this.runs.push(...entries.map(([key, value]) => ({ client: process.name, key, value, began: this.time.now })))
      this.trace(process.name, () => `computes ${entries.map(([key]) => key).join(" ")}`)
      return Effect.andThen(Effect.sleep(takes), fails ? Effect.fail(new RunFailed()) : Effect.succeed(entries))
    })
  }

  // Faults

  private befall(fault: Fault): void {
    const end = this.start(fault)
    this.trace("world", () => `${showFault(fault)} begins`)
    this.mark(fault._tag)
    if (end === undefined) return
    this.time.at(fault.until, phase.io, () => {
      end()
      this.trace("world", () => `${showFault(fault)} ends`)
    })
  }

  /** Starts a fault. Returns a function that ends it. */
  private start(fault: Fault): (() => void) | undefined {
    if ("node" in fault) {
      const node = this.nodes.get(fault.node)
      return node === undefined ? undefined : this.startOnNode(fault, node)
    }
    if ("client" in fault) {
      const member = this.members.get(fault.client)
      return member === undefined ? undefined : this.startOnClient(fault, member)
    }
    if (fault._tag === "half a nodes file") return this.rewrite(fault)
    if (fault._tag !== "nodes file") return this.startOnRaft(fault)
    this.missing.push(fault.without)
    this.tellNodes()
    return () => {
      this.missing.splice(this.missing.indexOf(fault.without), 1)
      this.tellNodes()
    }
  }

  /** Rewrites the nodes file line by line. */
  private rewrite({ at, until }: Fault): () => void {
    const { length } = this.scenario.nodes
    const write = (lines: number | undefined) => {
      this.written = lines
      this.tellNodes()
    }
    write(0)
    for (let lines = 1; lines < length; lines++) {
      this.time.at(at + (lines * (until - at)) / length, phase.io, () => write(lines))
    }
    return () => write(undefined)
  }

  /** The current text of the nodes file. */
  get nodesFile(): string {
    const nodes = this.scenario.nodes
      .map(({ address }) => address)
      .filter((address) => this.missing.every((without) => !without.includes(address)))
    return textOf(nodes.slice(0, this.written))
  }

  private startOnRaft(fault: RaftFault): (() => void) | undefined {
    this.runSync(this.raftChange(fault))
    this.observeLeader()
    if (fault._tag === "stepDown") return undefined
    this.raftFaults++
    return () => this.endRaftFault()
  }

  private raftChange(fault: RaftFault): Effect.Effect<void> {
    const { raftGroup } = this
    // A node that was replaced by another dialect is no longer a member.
    const addressOf = (node: string) => this.nodes.get(node)?.cache.raftAddress
    const addresses = (nodes: ReadonlyArray<string>) => nodes.flatMap((node) => addressOf(node) ?? [])
    switch (fault._tag) {
      case "stepDown":
        return raftGroup.stepDown
      case "raft partition":
        return raftGroup.partition(addresses(fault.members))
      case "raft cut": {
        const [from, to] = [addressOf(fault.from), addressOf(fault.to)]
        return from === undefined || to === undefined ? Effect.void : raftGroup.cut(from, to)
      }
      case "raft lag":
        return Effect.forEach(
          addresses([fault.member]),
          (member) => raftGroup.lag(member, Duration.millis(fault.delay)),
          { discard: true }
        )
    }
  }

  /** Cuts a frozen node off from the other members of the raft group. */
  private cutOff({ cache }: SimulatedNode): () => void {
    const { raftAddress } = cache
    if (raftAddress === undefined) return () => {}
    this.runSync(this.raftGroup.partition([raftAddress]))
    this.observeLeader()
    this.raftFaults++
    return () => this.endRaftFault()
  }

  private endRaftFault(): void {
    this.raftFaults--
    if (this.raftFaults > 0) return
    this.runSync(this.raftGroup.heal())
    this.observeLeader()
  }

  /** Tells the clients one after another that the nodes file has changed. */
  private tellNodes(): void {
    let delay = 0
    for (const { endedAt, fileEvents, process } of this.members.values()) {
      delay += 20
      if (endedAt === undefined) process.after(delay, phase.io, () => Queue.offerUnsafe(fileEvents, undefined))
    }
  }

  private startOnNode(fault: Extract<Fault, { readonly node: string }>, node: SimulatedNode): (() => void) | undefined {
    switch (fault._tag) {
      case "down":
        node.stop()
        this.observeLeader()
        return () => node.start(fault.keep)
      case "frozen": {
        node.freeze()
        const rejoin = this.cutOff(node)
        return () => {
          node.thaw()
          rejoin()
          node.work()
        }
      }
      case "busy":
        node.reloadAmong(this.keptOn(node), fault.writes)
        return undefined
      case "slow":
        node.latency += fault.latency
        return () => {
          node.latency -= fault.latency
        }
      case "paced":
        node.serviceTime += fault.serviceTime
        return () => {
          node.serviceTime -= fault.serviceTime
        }
      case "garbage":
        node.behave({ garbage: fault })
        return () => node.behave({ garbage: undefined })
      case "closing":
        node.behave({ closesAfter: fault })
        return () => node.behave({ closesAfter: undefined })
      case "reset":
        node.breakConnections()
        return undefined
      case "upgraded":
        node.replace(fault.dialect)
        return undefined
      case "cut":
      case "lossy":
        return this.startOnLink(fault, node)
    }
  }

  private startOnLink(fault: Extract<Fault, { readonly _tag: "cut" | "lossy" }>, node: SimulatedNode) {
    const member = this.members.get(fault.client)
    if (member === undefined) return undefined
    const link = this.network.link(member.process, node)
    if (fault._tag === "cut") return this.network.cut(link, fault.directions)
    link.loss[fault.direction] += fault.probability
    return () => {
      link.loss[fault.direction] -= fault.probability
    }
  }

  private startOnClient(
    fault: Extract<Fault, { readonly _tag: "stalled" | "wall clock" | "no files" | "closed" | "killed" }>,
    member: Member
  ): (() => void) | undefined {
    const { process } = member
    switch (fault._tag) {
      case "stalled":
        process.stall(fault.until - fault.at)
        return undefined
      case "wall clock":
        process.wallOffset += fault.step
        return undefined
      case "no files":
        process.filesExhausted = true
        return () => {
          process.filesExhausted = false
        }
      case "closed":
        this.close(member)
        return undefined
      case "killed":
        member.kill()
        return undefined
    }
  }
}

const inRegion = ({ region }: Operation, effect: Effect.Effect<unknown, unknown>): Effect.Effect<unknown, unknown> => {
  switch (region) {
    case "plain":
      return effect
    case "uninterruptible":
      return Effect.uninterruptible(effect)
    case "finalizer": {
      // A finalizer cannot fail, so that the outcome is kept in a variable.
      let exit: Exit.Exit<unknown, unknown> = Exit.void
      const keep = Effect.map(Effect.exit(effect), (made) => {
        exit = made
      })
      return Effect.flatMap(Effect.ensuring(Effect.void, keep), () => exit)
    }
  }
}

const outcomeOf = (exit: Exit.Exit<unknown, unknown>): Outcome => {
  if (Exit.isSuccess(exit)) return { _tag: "ok", answer: exit.value }
  const failure = Cause.findErrorOption(exit.cause)
  if (Option.isSome(failure)) return { _tag: "fail", error: failure.value }
  return Cause.hasInterruptsOnly(exit.cause)
    ? { _tag: "interrupted" }
    : { _tag: "defect", defect: Cause.pretty(exit.cause) }
}

const keyOf = (command: Command): string => ("key" in command ? command.key : "")

/** Splits a command on many keys into commands on one key each. */
const partsOf = (command: Command): ReadonlyArray<Command> => {
  switch (command._tag) {
    case "getMany":
      return command.keys.map((key) => ({ _tag: "get", key }))
    case "deleteMany":
      return command.keys.map((key) => ({ _tag: "delete", key }))
    case "putMany":
      return command.entries.map(([key, value]) => ({ _tag: "put", key, value }))
    case "addMany":
      return command.entries.map(([key, value]) => ({ _tag: "add", key, value }))
    case "getOrElseMany":
      return command.entries.map(([key, value]) => ({ _tag: "getOrElse", key, value, loading: command.loading }))
    default:
      return [command]
  }
}

/** The outcome for one key of a command on many keys. */
const outcomeOfPart = (exit: Exit.Exit<unknown, unknown>, key: string): Outcome => {
  if (Exit.isFailure(exit)) return outcomeOf(exit)
  const result = exit.value instanceof Map ? exit.value.get(key) : undefined
  // From a lookup, which succeeds or fails as a whole.
  if (typeof result === "string") return { _tag: "ok", answer: result }
  if (!Result.isResult(result)) return { _tag: "defect", defect: `no result of ${key}` }
  if (Result.isFailure(result)) return { _tag: "fail", error: result.failure }
  return { _tag: "ok", answer: Option.isOption(result.success) ? Option.getOrNull(result.success) : result.success }
}

/** A command in one line. */
export const show = (command: Command): string =>
  ("keys" in command && command._tag !== "recall") || "entries" in command
    ? `${command._tag} ${partsOf(command).map(keyOf).join(" ")}`
    : "way" in command
      ? `${command._tag} ${command.of} by ${command.way}`
      : [command._tag, keyOf(command), "value" in command ? command.value : ""].filter(Boolean).join(" ")

/** A fault in one line. */
export const showFault = ({ _tag, at, until, ...rest }: Fault): string =>
  `${_tag} ${Object.entries(rest)
    .map(([name, value]) => `${name}=${String(value)}`)
    .join(" ")}`

/** An outcome in one line. */
export const showOutcome = (outcome: Outcome): string => {
  switch (outcome._tag) {
    case "ok":
      return `ok ${JSON.stringify(outcome.answer)}`
    case "fail":
      return `fail ${String(outcome.error)}`
    case "interrupted":
      return "interrupted"
    case "defect":
      return `defect ${outcome.defect}`
  }
}

/** Runs a whole scenario. With `trace`, the history has each event as a line. */
export const run = (scenario: Scenario, options: { readonly trace?: boolean } = {}): History => {
  const world = new World(scenario, options.trace ?? false)
  within(world.host(), () => world.run())
  const members = [...world.members.values()]
  return {
    scenario,
    entries: world.entries,
    executions: world.executions,
    runs: world.runs,
    seen: world.seen,
    views: new Map(members.map(({ plan, views }) => [plan.name, views])),
    processes: new Map(members.map(({ plan, process }) => [plan.name, process])),
    attempts: new Map(members.map(({ attempts, plan }) => [plan.name, attempts])),
    nodes: world.nodes,
    ends: new Map(members.map(({ endedAt, plan }) => [plan.name, endedAt ?? scenario.closedAt])),
    remains: world.remains,
    idle: world.idle,
    losses: world.network.losses,
    closings: world.network.closings,
    swallowed: [...world.nodes.values()].flatMap(({ swallowed }) => swallowed),
    garbled: [...world.nodes.values()].flatMap(({ garbled }) => garbled),
    mostBuffered: world.network.mostBuffered,
    leaders: world.leaders,
    connects: world.network.connects,
    events: world.time.events,
    digest: world.digest,
    trace: world.lines
  }
}
