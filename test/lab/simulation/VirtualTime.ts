/**
 * Virtual time: events run in the order of (time, phase, sequence), and everything that is ready runs between two events. While a
 * world runs, this module replaces what Node.js does otherwise: ticks, immediates, sockets and random numbers. A world runs in a
 * single synchronous call, so that the machine's own timing has no influence.
 */
import { createRequire, syncBuiltinESMExports } from "node:module"
import type * as Net from "node:net"
import { ReadyTasks } from "./Fibers.ts"
import type * as Random from "./Random.ts"

/** The order of events that are due at the same time, as in the event loop of Node.js. */
export const phase = { timer: 0, io: 1, check: 2 } as const

/** @see the constant of the same name */
export type Phase = (typeof phase)[keyof typeof phase]

/** An event that is due in the future. */
export interface Event {
  readonly time: number
  readonly phase: Phase
  readonly sequence: number
  /** Undefined once it has happened or was cancelled. */
  run: (() => void) | undefined
}

const before = (a: Event, b: Event): boolean =>
  a.time !== b.time ? a.time < b.time : a.phase !== b.phase ? a.phase < b.phase : a.sequence < b.sequence

/** A world that exceeds these limits, for one event or in total, is in an endless loop. */
const limits = { tasksOfAnEvent: 2_000_000, events: 20_000_000 }

/** The clock of a world in milliseconds, starting at 0, and its scheduled work. */
export class VirtualTime {
  now = 0
  events = 0
  readonly tasks = new ReadyTasks()
  private readonly heap: Array<Event> = []
  private sequence = 0
  private ticks: Array<() => void> = []

  /** Runs a function at a time that is not in the past. */
  at(time: number, when: Phase, run: () => void): Event {
    const event: Event = { time: Math.max(time, this.now), phase: when, sequence: this.sequence++, run }
    let at = this.heap.length
    this.heap.push(event)
    while (at > 0) {
      const parent = (at - 1) >> 1
      const other = this.heap[parent]
      if (other === undefined || !before(event, other)) break
      this.heap[at] = other
      at = parent
    }
    this.heap[at] = event
    return event
  }

  /** Runs a function before all other work, as `process.nextTick` does. */
  nextTick(run: () => void): void {
    this.ticks.push(run)
  }

  /** Runs all events until that time. */
  runUntil(end: number): void {
    this.drain()
    while (this.runNext(end)) this.drain()
    this.now = Math.max(this.now, end)
  }

  /** Runs the next event without the work that it creates. Returns false if none is due until that time. */
  runNext(end: number): boolean {
    for (let next = this.heap[0]; next !== undefined && next.time <= end; next = this.heap[0]) {
      this.pop()
      const { run } = next
      if (run === undefined) continue
      next.run = undefined
      if (++this.events > limits.events) throw new Error("a loop without end: too many events")
      this.now = next.time
      run()
      return true
    }
    return false
  }

  /** Runs all ready work, and the work that it creates: ticks first, then the tasks of fibers. */
  drain(): void {
    let done = 0
    while (this.ticks.length > 0 || !this.tasks.isEmpty) {
      const ticks = this.ticks
      if (ticks.length > 0) {
        this.ticks = []
        for (const tick of ticks) tick()
        done += ticks.length
      } else {
        done += this.tasks.run()
      }
      if (done > limits.tasksOfAnEvent) throw new Error("a loop without end: too many tasks of one event")
    }
  }

  private pop(): void {
    const { heap } = this
    const last = heap.pop()
    if (last === undefined || heap.length === 0) return
    let at = 0
    for (;;) {
      let child = 2 * at + 1
      let least = heap[child]
      if (least === undefined) break
      const right = heap[child + 1]
      if (right !== undefined && before(right, least)) {
        least = right
        child++
      }
      if (!before(least, last)) break
      heap[at] = least
      at = child
    }
    heap[at] = last
  }
}

/** What a running world does instead of Node.js. */
export interface Host {
  readonly connect: (options: Net.TcpNetConnectOpts) => Net.Socket
  readonly nextTick: (run: () => void) => void
  readonly setImmediate: (run: () => void) => void
  /**
   * For `Math.random`. It has its own stream, because Effect takes a number for each object that it hashes, and tracing makes
   * more objects.
   */
  readonly random: Random.Random
  /** For random UUIDs. */
  readonly uuids: Random.Random
}

let host: Host | undefined

const real = {
  nextTick: process.nextTick,
  queueMicrotask: globalThis.queueMicrotask,
  setImmediate: globalThis.setImmediate,
  setTimeout: globalThis.setTimeout,
  random: Math.random
}

const uuid = (random: Random.Random): `${string}-${string}-${string}-${string}-${string}` => {
  const digits = (length: number) => Array.from({ length }, () => random.int(0, 15).toString(16)).join("")
  return `${digits(8)}-${digits(4)}-4${digits(3)}-8${digits(3)}-${digits(12)}`
}

const nextTick = (run: (...args: Array<unknown>) => void, ...args: Array<unknown>) =>
  host === undefined ? real.nextTick(run, ...args) : host.nextTick(() => run(...args))

const immediate = Object.assign(
  (run: (...args: Array<unknown>) => void, ...args: Array<unknown>) =>
    host === undefined ? real.setImmediate(run, ...args) : host.setImmediate(() => run(...args)),
  real.setImmediate
) as typeof setImmediate

let installed = false

/** Hooks are installed once. While no world runs, they call the originals. */
const install = (): void => {
  if (installed) return
  installed = true
  const require = createRequire(import.meta.url)
  const net: { connect: (...args: ReadonlyArray<unknown>) => unknown } = require("node:net")
  const connect = net.connect
  net.connect = (...args) =>
    // The transport always passes one record of this type.
    host === undefined ? connect(...args) : host.connect(args[0] as Net.TcpNetConnectOpts)
  globalThis.queueMicrotask = (run) => (host === undefined ? real.queueMicrotask(run) : host.nextTick(run))
  const timeout = (...args: Parameters<typeof setTimeout>) => {
    if (host !== undefined) throw new Error("a real timer in a simulation")
    return real.setTimeout(...args)
  }
  globalThis.setTimeout = Object.assign(timeout, real.setTimeout) as typeof setTimeout
  const randomUUID = globalThis.crypto.randomUUID.bind(globalThis.crypto)
  globalThis.crypto.randomUUID = () => (host === undefined ? randomUUID() : uuid(host.uuids))
  Math.random = () => (host === undefined ? real.random() : host.random.next())
  syncBuiltinESMExports()
}

/** Runs a function while `own` replaces Node.js. */
export const within = <A>(own: Host, run: () => A): A => {
  install()
  // These are set each time, since the test runner puts the originals back, as does `vi.restoreAllMocks` for an old spy.
  process.nextTick = nextTick
  globalThis.setImmediate = immediate
  const outer = host
  host = own
  try {
    return run()
  } finally {
    host = outer
  }
}
