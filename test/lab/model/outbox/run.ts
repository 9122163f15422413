/** Runs a program: makes its database, starts its processes, and lets its steps and troubles happen at their times. */
import { hrtime } from "node:process"
import { Cause, type Context, Effect, Exit, Fiber, Layer, Predicate, Scope } from "effect"
import type { SqlClient } from "effect/sql"
import { type GhostDB, GhostDBOff } from "effect-ghostdb"
import type { Process } from "../../simulation/Process.ts"
import { phase } from "../../simulation/VirtualTime.ts"
import { Loop } from "../Loop.ts"
import { nodes } from "../nodes.ts"
import { redis } from "../redis.ts"
import type { Servers } from "../Servers.ts"
import * as Calls from "./calls.ts"
import * as Database from "./Database.ts"
import { registriesOf } from "./driver.ts"
import type { History, Life } from "./History.ts"
import { type Action, type Call, type Program, schemaOf, type Trouble } from "./Program.ts"
import type { Server } from "./Server.ts"
import * as Service from "./service.ts"

/** What programs run on. */
export interface Equipment {
  readonly postgres: Server
  readonly redisPort: number | undefined
  readonly released: Service.Code | undefined
}

/** A step that has not ended after this time hangs. */
const patience = 60_000

/** A lag leaves another process the time for a load between two removals. */
const lag = 20

/** One life of a process, or the other program. */
interface Running {
  readonly process: Process
  readonly own: Calls.Scene["process"]
  readonly scope: Parameters<typeof Scope.close>[0]
  /** The calls that are under way, each with the function that lets its step go on. */
  readonly calls: Map<Fiber.Fiber<unknown, unknown>, () => void>
  /** It has none until its layers are built. */
  context?: Context.Context<GhostDB | SqlClient.SqlClient>
}

const nameOf = (process: number | undefined) => (process === undefined ? "other" : `process ${process}`)

const teller = (history: History, loop: Loop) => (who: string) => (line: string) =>
  void history.lines.push(`${loop.time.now.toFixed(1).padStart(9)}  ${who.padEnd(9)} ${line}`)

class Run {
  private readonly history: History
  private readonly loop: Loop
  private readonly database: Database.Database
  private readonly servers: Servers
  private readonly released: Service.Code | undefined
  private readonly isTraced: boolean
  private readonly running = new Map<number | undefined, Running>()
  private stamps = 0

  constructor(
    history: History,
    loop: Loop,
    database: Database.Database,
    servers: Servers,
    released: Service.Code | undefined,
    isTraced: boolean
  ) {
    this.history = history
    this.loop = loop
    this.database = database
    this.servers = servers
    this.released = released
    this.isTraced = isTraced
  }

  private say(process: number | undefined, line: string): void {
    teller(this.history, this.loop)(nameOf(process))(line)
  }

  /** Runs an effect in a process. A defect is a mishap, except Effect SQL's for a commit on a broken connection. */
  private fork({ calls, own, process }: Running, effect: Effect.Effect<unknown, unknown>, then: () => void): void {
    const fiber = process.fork(effect)
    calls.set(fiber, then)
    fiber.addObserver((exit) => {
      if (Exit.isFailure(exit)) {
        const cause = Cause.pretty(exit.cause)
        const isBroken = Predicate.isTagged(Cause.squash(exit.cause), "SqlError")
        if (Cause.hasDies(exit.cause) && !isBroken) this.history.mishaps.push(`${process.name} has a defect: ${cause}`)
        this.say(own?.life.process, `fails: ${[...cause.matchAll(/error: (.*)/gi)].at(-1)?.[1] ?? "it is interrupted"}`)
      }
      if (calls.delete(fiber)) then()
    })
  }

  start(at: number | undefined, then: () => void): void {
    const { database, history, loop, servers } = this
    const { lives, program } = history
    const plan = at === undefined ? undefined : program.processes[at]
    if (this.running.has(at)) return void then()
    const log = this.isTraced ? (line: string) => this.say(at, `      ${line}`) : undefined
    const process = loop.process(`${nameOf(at)}, life ${lives.length}`, log)
    const backlogs = history.troubles.filter(({ is, process }) => is === "backlog" && process === at)
    const stream = () => database.connect(process, schemaOf(plan), backlogs)
    const life: Life = { process: at ?? -1, began: loop.moment(), started: Infinity, ended: Infinity, gone: Infinity }
    const own = plan && { life, service: Service.make(program, plan, this.released) }
    const layer = own
      ? Service.layer(plan, own.service, servers, stream)
      : Layer.merge(Service.pool(stream), GhostDBOff)
    const one: Running = { process, own, scope: Effect.runSync(Scope.make()), calls: new Map() }
    this.running.set(at, one)
    if (own) lives.push(life)
    for (const { at: from, is, lasts, process: whom } of history.troubles) {
      if (is === "cut" && whom === at && loop.time.now < from + lasts)
        loop.at(from, () => loop.at(from + lasts, servers.cut(process, undefined)))
    }
    const build = Effect.map(Scope.provide(Layer.build(layer), one.scope), (context) => {
      one.context = context
      life.started = loop.moment()
      this.say(at, "has started")
    })
    // A start fails while triggers are disabled, and the process then stays stopped.
    const end = () => (one.context === undefined ? this.stop(at, "stop", then) : then())
    process.after(0, phase.io, () => this.fork(one, build, end))
  }

  private stop(at: number | undefined, how: "stop" | "crash", then: () => void): void {
    const one = this.running.get(at)
    if (one?.own === undefined) return void then()
    const { calls, own, process, scope } = one
    this.running.delete(at)
    own.life.ended = this.loop.moment()
    this.say(at, how === "stop" ? "stops" : "crashes")
    const end = () => {
      process.killed = true
      this.database.reset(process)
      own.life.gone = this.loop.moment()
      const waiting = [...calls.values()]
      calls.clear()
      for (const next of [...waiting, then]) next()
    }
    if (how === "crash") return void end()
    const close = Effect.andThen(
      Effect.suspend(() => Fiber.interruptAll([...calls.keys()])),
      Scope.close(scope, Exit.void)
    )
    process.after(0, phase.io, () => process.fork(close).addObserver(end))
  }

  private call(at: number | undefined, call: Call, then: () => void): void {
    const { database, history, loop } = this
    const one = this.running.get(at)
    const context = one?.context
    if (one === undefined || context === undefined) return void then()
    const say = (line: string) => this.say(at, line)
    const scene = { history, database, say, process: one.own, moment: () => loop.moment(), stamp: () => ++this.stamps }
    // The call begins in an event of its process, which may be paused.
    this.fork(one, Effect.andThen(Effect.sleep(1), Effect.provide(Calls.run(scene, call), context)), then)
  }

  /** Runs actions in their order. */
  act([action, ...rest]: ReadonlyArray<Action>, then: () => void): void {
    if (action === undefined) return void then()
    const { database, history, loop, running } = this
    const at = action.process === undefined ? undefined : action.process % history.program.processes.length
    const next = () => loop.at(loop.time.now, () => this.act(rest, then))
    if (action.do === "start") this.start(at, next)
    else if (action.do === "restore")
      loop.at(loop.time.now, () => (running.size > 1 ? next() : database.restore().then(next)))
    else if (action.do === "restart") loop.at(loop.time.now, () => database.restart().then(next))
    else if (isCall(action)) this.call(at, action, next)
    else this.stop(at, action.do, next)
  }

  /** Cuts and backlogs are left to `start`, since they outlast a restart of their process. */
  schedule(trouble: Trouble): void {
    const { database, history, loop, running, servers } = this
    const { at, delay, lasts, node, snapshotAt } = trouble
    if (snapshotAt !== undefined) loop.at(snapshotAt, () => servers.save?.())
    loop.at(at, () => {
      teller(history, loop)("world")(JSON.stringify(trouble))
      const process = running.get(trouble.process)?.process
      if (trouble.is === "pause") process?.stall(lasts)
      if (trouble.is === "reset" && process !== undefined) database.reset(process)
      if (trouble.is === "lag" && process !== undefined) loop.at(at + lasts, servers.lag(process, undefined, lag))
      if (trouble.is === "stall" && process !== undefined)
        servers.channels.stalls.push({ process, node: undefined, from: at, until: at + lasts, delay })
      if (trouble.is === "refusal" && servers.refuseWrites) loop.at(at + lasts, servers.refuseWrites())
      if (trouble.is !== "outage" && trouble.is !== "failover") return
      servers.stop(node)
      loop.at(at + lasts, () => servers.start(node, snapshotAt !== undefined))
    })
  }
}

const isCall = (action: Action): action is Call => !["start", "stop", "crash", "restore", "restart"].includes(action.do)

/**
 * The migrations of each schema, for the rules of all its processes, and also for the tables that they lack. That of a
 * release comes first, as in an upgrade.
 */
const migrationsOf = (program: Program, released: Service.Code | undefined) =>
  new Map(
    ["shop", ...program.processes.map(schemaOf)].map((schema) => {
      const plans = program.processes.filter((plan) => schemaOf(plan) === schema)
      const services = plans.map(({ lacks, ...plan }) => Service.make(program, plan, released))
      const migrationBy = (code: Service.Code) => {
        const rules = services.flatMap((service) => (service.code === code ? service.rules : []))
        return code.Outbox.migration([...new Map(rules.map((rule) => [rule.name, rule])).values()])
      }
      const earlier = released && plans.some(({ isReleased }) => isReleased) ? [released] : []
      return [schema, [...earlier, Service.sources].map(migrationBy)]
    })
  )

/** With `isTraced`, the history's lines also have the requests that the cache got, and the processes' logs. */
export const run = async (program: Program, equipment: Equipment, isTraced = false): Promise<History> => {
  const { postgres, redisPort, released } = equipment
  const { processes, seed, server, steps } = program
  // The layers of earlier programs were never closed, and all processes of all programs share this list.
  for (const outboxes of registriesOf("outboxes", () => new Set())) outboxes.clear()
  const troubles = program.troubles.map((trouble) => ({ ...trouble, process: trouble.process % processes.length }))
  const history: History = {
    program,
    troubles,
    commits: [],
    restarts: [],
    lives: [],
    reads: [],
    loads: [],
    waits: [],
    flushes: [],
    mishaps: [],
    lines: []
  }
  const loop = new Loop(seed)
  const say = teller(history, loop)
  const trace = isTraced ? (line: string) => say("")(`      ${line}`) : undefined
  const cache = { seed, server, stores: [], clients: [], steps: [], troubles: [] }
  const servers: Servers & { readonly close?: () => void } =
    server.kind === "redis"
      ? await redis(cache, loop, redisPort ?? 0, trace)
      : nodes(cache, loop, Service.sources, trace)
  const database = await Database.make(postgres, migrationsOf(program, released), loop, history, say("database"))

  const one = new Run(history, loop, database, servers, released, isTraced)
  for (const at of [undefined, ...processes.keys()]) one.start(at, () => {})
  for (const trouble of troubles) one.schedule(trouble)
  if (program.secondCache !== undefined) {
    const process = loop.process("second cache", trace)
    const layer = Service.secondCache(program, () => database.connect(process, "shop", []))
    process.after(program.secondCache.at, phase.io, () => process.fork(Effect.ignore(Layer.launch(layer))))
  }
  const open = new Set(steps)
  for (const step of steps) loop.at(step.at, () => one.act(step.actions, () => open.delete(step)))

  // The outbox measures its waits by the system's clock, whichever clock its fiber has.
  const { bigint } = hrtime
  hrtime.bigint = () => BigInt(Math.floor(loop.time.now * 1e6))
  try {
    await loop.run(Math.max(0, ...steps.map(({ at }) => at)) + patience, () => open.size === 0)
    for (const { at } of open) history.mishaps.push(`the step at ${at} has not ended`)
    return history
  } finally {
    hrtime.bigint = bigint
    servers.close?.()
    await database.close()
  }
}
