/**
 * The event loop of a program, in the simulation's virtual time. Unlike that of a simulated world it lets promises run
 * between two events, since `ioredis` needs them, and it lets time stand still while the real Redis is asked.
 *
 * It takes over the timers of Node.js while a program runs, so programs run one at a time, in a process of their own.
 */
import { createRequire, syncBuiltinESMExports } from "node:module"
import type * as Net from "node:net"
import { Process } from "../simulation/Process.ts"
import * as Random from "../simulation/Random.ts"
import { type Event, type Phase, phase, VirtualTime } from "../simulation/VirtualTime.ts"

/** Stands in for a connection of a process to one of the program's servers. */
export type Connect = (process: Process, options: Net.TcpNetConnectOpts) => unknown

/** The addresses of a program's servers begin so. They are numbers, because a client would look a name up for real. */
export const subnet = "127.0.1."

let running: Loop | undefined

const real = { clearImmediate, clearInterval, clearTimeout, random: Math.random, setImmediate, setInterval, setTimeout }

/** What `setTimeout` and `setImmediate` return. */
class Timer {
  readonly event: Event

  constructor(event: Event) {
    this.event = event
  }
  ref = () => this
  unref = () => this
}

type Callback = (...args: Array<unknown>) => void

/** Replaces the timers and the sockets of Node.js. While no program runs, the originals do the work. */
export const install = (): void => {
  const net = createRequire(import.meta.url)("node:net")
  const { connect } = net
  net.connect = (...args: [Net.TcpNetConnectOpts]) => {
    if (args[0].host?.startsWith(subnet) !== true) return connect(...args)
    if (running === undefined) throw new Error("a connection after the end of its program")
    return running.connect(running.current, args[0])
  }
  net.createConnection = net.connect
  syncBuiltinESMExports()
  const later = (loop: Loop, millis: number, when: Phase, run: () => void) =>
    new Timer(loop.current.after(millis, when, run))
  const cancel = (otherwise: (timer: never) => void) => (timer: unknown) => {
    if (timer instanceof Timer) timer.event.run = undefined
    else otherwise(timer as never)
  }
  Object.assign(globalThis, {
    setTimeout: (run: Callback, millis = 1, ...args: Array<unknown>) =>
      running
        ? later(running, Math.max(1, millis), phase.timer, () => run(...args))
        : real.setTimeout(run, millis, ...args),
    setImmediate: (run: Callback, ...args: Array<unknown>) =>
      running ? later(running, 0, phase.check, () => run(...args)) : real.setImmediate(run, ...args),
    // Only `Effect.never` sets an interval, of 24 days. A real one would keep its program in memory.
    setInterval: (run: Callback, millis: number) =>
      running ? later(running, millis, phase.timer, run) : real.setInterval(run, millis),
    clearInterval: cancel(real.clearInterval),
    clearTimeout: cancel(real.clearTimeout),
    clearImmediate: cancel(real.clearImmediate)
  })
  // A near cache gathers its callers only with a `setImmediate` that has the members of the real one.
  Object.assign(setImmediate, real.setImmediate)
  Math.random = () => (running ? running.random.next() : real.random())
}

const turn = () => new Promise((resolve) => real.setImmediate(resolve))

export class Loop {
  private readonly seed: number
  readonly time = new VirtualTime()
  readonly random: Random.Random
  /** The process whose event is running. */
  current: Process
  connect: Connect = () => undefined
  private waitsFor: Promise<unknown> | undefined
  private lastMoment = 0

  constructor(seed: number) {
    this.seed = seed
    this.random = Random.make(seed, "Math.random")
    this.current = this.process("world", undefined)
  }

  process(name: string, log: ((line: string) => void) | undefined): Process {
    const enter = (process: Process) => {
      this.current = process
    }
    return new Process({ name, time: this.time, seed: `${this.seed}:${name}`, enter, log, tracer: undefined })
  }

  /** The present time, and later than at each earlier call. */
  moment(): number {
    this.lastMoment = Math.max(this.time.now, this.lastMoment + 1e-6)
    return this.lastMoment
  }

  /** Runs a function at a time. No other event runs until its promise is settled. */
  at(time: number, run: () => unknown): void {
    this.time.at(time, phase.io, () => {
      const result = run()
      if (result instanceof Promise) this.waitsFor = result
    })
  }

  /** Runs events until the condition holds, or until that time. */
  async run(end: number, isOver: () => boolean = () => false): Promise<void> {
    const { time } = this
    running = this
    try {
      while (!isOver() && time.runNext(end)) {
        await this.waitsFor
        this.waitsFor = undefined
        do {
          time.drain()
          await turn()
        } while (!time.tasks.isEmpty)
      }
    } finally {
      running = undefined
    }
  }
}
