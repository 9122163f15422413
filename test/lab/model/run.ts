/** Runs a program: starts its servers and clients, and lets its steps and troubles happen at their times. */
import { Cause, Deferred, Effect, Exit, Fiber, Layer, Schema, Scope } from "effect"
import type { GhostDBService } from "effect-ghostdb"
import { tenants } from "../../../src/cache/context/Namespaces.ts"
import type { Process } from "../simulation/Process.ts"
import { phase } from "../simulation/VirtualTime.ts"
import * as Actions from "./actions.ts"
import * as Audits from "./audits.ts"
import type { Entry, History } from "./History.ts"
import { inProcess } from "./inProcess.ts"
import { Loop } from "./Loop.ts"
import { nodes } from "./nodes.ts"
import {
  type ClientPlan,
  effective,
  isInProcess,
  type Namespace,
  namespaces,
  type Program,
  type Step
} from "./Program.ts"
import { redis } from "./redis.ts"
import { inNamespace, type Scene } from "./Scene.ts"
import type { Cache, Code, Servers } from "./Servers.ts"
import * as Stacks from "./stacks.ts"
import * as Stores from "./stores.ts"
import { schedule } from "./troubles.ts"

/** What programs run on. */
export interface Equipment {
  readonly sources: Code
  readonly released: Code | undefined
  /** The port of a Redis on loopback that holds nothing else. */
  readonly redisPort: number | undefined
}

/** A step that has not ended after this time hangs. */
const patience = 120_000

const atOnce = { concurrency: "unbounded" } as const

class Run {
  private readonly program: Program
  private readonly isTraced: boolean
  readonly history: History
  readonly loop: Loop
  private readonly entries = new Map<string, Entry>()
  readonly processes: Array<Process> = []
  readonly floods: Array<(key: string) => void> = []
  private readonly open = new Map<Step, () => void>()
  /** The scope of the audited clients' checks, which report a changed shared value when it closes. */
  private readonly audits = Effect.runSync(Scope.make())

  constructor(program: Program, isTraced: boolean) {
    this.program = program
    this.isTraced = isTraced
    this.history = {
      program,
      values: [],
      reads: [],
      changes: [],
      disturbances: [],
      lags: [],
      stalls: [],
      mishaps: [],
      differences: [],
      alarms: [],
      breaches: [],
      lines: []
    }
    this.loop = new Loop(program.seed)
  }

  say(who: string, line: string): void {
    this.history.lines.push(`${this.loop.time.now.toFixed(1).padStart(9)}  ${who.padEnd(9)} ${line}`)
  }

  traceOf(who: string): ((line: string) => void) | undefined {
    return this.isTraced ? (line) => this.say(who, `      ${line}`) : undefined
  }

  entryOf(tenant: number, store: number, key: number, namespace: Namespace | undefined): Entry {
    const options = effective(this.program.stores[store] ?? {})
    const owner = options.namespace === "common" ? "common" : namespace
    const name = `${this.program.tenants === undefined ? "" : `t${tenant}/`}${owner ? `${owner}/` : ""}s${store}:${key}`
    const entry = this.entries.get(name) ?? { name, tenant, owner, store, key, options }
    this.entries.set(name, entry)
    return entry
  }

  /** Starts a client and schedules its steps. It is never closed: when the program ends, its time stops. */
  client(plan: ClientPlan, client: number, code: Code, cache: Cache): void {
    const { history, loop, program } = this
    const name = `client ${client}`
    const process = loop.process(name, (line) => {
      const isAlarm = line.includes("GhostDB audit:")
      if (isAlarm) Audits.recordAlarm(history, client, line, loop.moment())
      if (isAlarm || this.isTraced) this.say(name, `      ${line}`)
    })
    this.processes.push(process)
    const callers = [0, 1].map((tenant) => Stacks.callerOf(program, plan, client, tenant))
    const isAudited = Audits.checksSharedValues(program, plan)
    const stores = [0, 1, 2].map((at) => Stores.make(code, at, program, callers[0]!, isAudited))
    const audit = ([db]: ReadonlyArray<GhostDBService>) =>
      Scope.provide(Layer.build(code.GhostDB.audited(Layer.succeed(code.GhostDB, db!))), this.audits)
    const stack = Stacks.build(program, plan, code, cache)
    const build = isAudited ? Effect.tap(stack, audit) : stack
    const scope = Effect.runSync(Scope.make())
    const built = Effect.runSync(Deferred.make<ReadonlyArray<GhostDBService>, unknown>())
    const building = Effect.flatMap(Effect.exit(Scope.provide(build, scope)), (exit) => Deferred.done(built, exit))
    if (!plan.isPerRequest) process.after(0, phase.io, () => process.fork(building))

    // Each read timeout has a circuit breaker of its own.
    const flooded = (millis: number) =>
      code.GhostDB.store(`flood-${millis}`, Schema.Null, { ttl: 1, readTimeout: `${millis} millis` })
    this.floods.push((key) => {
      const reads = Effect.forEach([250, 500].map(flooded), (store) => store.get(key), atOnce)
      process.fork(Effect.flatMap(Deferred.await(built), ([db]) => Effect.provideService(reads, code.GhostDB, db!)))
    })

    const effectOf = (step: Step, all: ReadonlyArray<GhostDBService>) => {
      const one = (at: number) => {
        const tenant = program.tenants === undefined ? 0 : step.tenant === "both" ? at % 2 : (step.tenant ?? 0)
        const scene: Scene = {
          history,
          moment: () => loop.moment(),
          say: (line) => this.say(name, line),
          entryOf: (store, key, namespace) => this.entryOf(tenant, store, key, namespace),
          code,
          stores,
          by: callers[tenant]!,
          step,
          changes: []
        }
        const namespace = step.namespace === "all" ? namespaces[at % 3] : step.namespace
        const own = inNamespace(scene, namespace, (scene) => Actions.runFiber(scene, step))
        const actions = (
          step.leavesNamespace ? code.GhostDB.withNamespace(code.GhostDB.withoutNamespace(own), "x") : own
        ).pipe(
          Effect.provideService(code.GhostDB, all[tenant % all.length]!),
          Effect.provideService(Stacks.Tenant, tenant)
        )
        const { givesUpAfter } = step
        if (at > 0 || givesUpAfter === undefined) return actions
        return Effect.flatMap(Effect.forkChild(actions), (fiber) =>
          Effect.andThen(
            Effect.sleep(givesUpAfter),
            Effect.asVoid(Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)))
          )
        )
      }
      const awaitIdle = plan.isPerRequest ? code.GhostDB.awaitIdle : Effect.void
      const callerNumbers = [...Array(step.callers ?? 1).keys()]
      const traversal = Effect.forEach(
        callerNumbers,
        one,
        step.isBatched ? { ...atOnce, concurrency: "unbounded" } : atOnce
      )
      return traversal.pipe(Effect.andThen(awaitIdle), Effect.provideService(code.GhostDB, all[0]!))
    }

    for (const step of program.steps) {
      if (step.client % program.clients.length !== client) continue
      const fail = (what: string) =>
        history.mishaps.push({
          what: `the step at ${step.at} ${what}`,
          by: callers[0]!,
          began: step.at,
          ended: step.at,
          isOutage: false
        })
      this.open.set(step, () => fail("has not ended"))
      // As a timer, a step that was due in a pause runs before the process reads from its sockets.
      process.after(step.at, phase.timer, () => {
        const whole = Effect.scoped(
          Effect.flatMap(plan.isPerRequest ? build : Deferred.await(built), (all) => effectOf(step, all))
        )
        process.fork(whole).addObserver((exit) => {
          this.open.delete(step)
          if (Exit.isFailure(exit)) fail(`has failed: ${Cause.pretty(exit.cause)}`)
        })
      })
    }
  }

  async finish(): Promise<void> {
    const { loop, open, program } = this
    const last = Math.max(0, ...program.steps.map(({ at }) => at))
    await loop.run(last + patience, () => open.size === 0)
    for (const hangs of open.values()) hangs()
    // The reloads of the last step begin in the background.
    await loop.run(loop.time.now + 50)
    // An audit that has found a difference gives its verdict after its grace.
    const verdicts = this.history.differences.map(({ at, value }) => at + (value.entry.options.audit ?? 0) + 300)
    await loop.run(Math.max(loop.time.now, ...verdicts))
    const closed = Effect.runSyncExit(Scope.close(this.audits, Exit.void))
    if (Exit.isFailure(closed))
      this.history.breaches.push({ rule: "R18, a false alarm", detail: Cause.pretty(closed.cause) })
  }
}

/** With `isTraced`, the history's lines also have the requests that the servers got, and the clients' logs. */
export const run = async (
  program: Program,
  { redisPort, released, sources }: Equipment,
  isTraced = false
): Promise<History> => {
  // The programs share their process.
  tenants.exist = false
  const one = new Run(program, isTraced)
  const codeOf = (isReleased: boolean | undefined) => (isReleased && released) || sources
  if (isInProcess(program.server)) {
    one.client(program.clients[0]!, 0, sources, inProcess(program.server))
    await one.finish()
    return one.history
  }
  const trace = one.traceOf("")
  const servers: Servers & { readonly close?: () => void } =
    program.server.kind === "redis"
      ? await redis(program, one.loop, redisPort ?? 0, trace)
      : nodes(program, one.loop, codeOf(program.clients.every(({ isReleased }) => isReleased)), trace)
  try {
    for (const [at, plan] of program.clients.entries()) one.client(plan, at, codeOf(plan.isReleased), servers)
    for (const trouble of program.troubles) schedule(one, servers, trouble)
    await one.finish()
    return one.history
  } finally {
    servers.close?.()
  }
}
