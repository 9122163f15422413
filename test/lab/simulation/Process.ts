/**
 * A process of the simulated world that runs a client, with its clocks, its event loop, stalls of that loop, and its end. Its
 * wall clock may jump and differ from the others'; its monotonic clock never does.
 */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Tracer from "effect/Tracer"
import * as Clocks from "../../support/Clocks.ts"
import * as Fibers from "./Fibers.ts"
import { type Event, type Phase, phase, type VirtualTime } from "./VirtualTime.ts"

/** The wall clock's time when a world begins. */
export const epoch = 1_800_000_000_000

const longestTimer = 2 ** 31 - 1

/** The parameters of a process. */
export interface ProcessOptions {
  readonly name: string
  readonly time: VirtualTime
  /** The seed of its random numbers. */
  readonly seed: string
  /** Called before any code runs in it. */
  readonly enter: (process: Process) => void
  readonly log: ((line: string) => void) | undefined
  readonly tracer: Tracer.Tracer | undefined
}

/** A process. All its code runs in its event loop. */
export class Process {
  /** How far its wall clock is ahead, in milliseconds. */
  wallOffset = 0
  killed = false
  /** Whether new connections fail for lack of file descriptors. */
  filesExhausted = false
  /** The number of sleeps that have not ended. */
  sleeping = 0
  private stalledUntil = 0
  /** All times during which its event loop was blocked. */
  readonly stalls: Array<{ readonly from: number; readonly until: number }> = []
  private readonly fibers: Fibers.Fibers

  readonly name: string
  private readonly time: VirtualTime
  private readonly enter: (process: Process) => void

  constructor({ enter, log, name, seed, time, tracer }: ProcessOptions) {
    this.name = name
    this.time = time
    this.enter = enter
    this.fibers = Fibers.make({ clock: this.clock(), tasks: time.tasks, seed, log, tracer })
  }

  /** Runs a function in the process after a delay, once its event loop is free. */
  after(millis: number, when: Phase, run: () => void): Event {
    const event: Event = this.time.at(this.time.now + millis, when, () => this.loop(event, when, run))
    return event
  }

  /** Blocks its event loop for `millis` milliseconds from now. */
  stall(millis: number): void {
    const until = this.time.now + millis
    if (until <= this.stalledUntil) return
    this.stalls.push({ from: this.time.now, until })
    this.stalledUntil = until
  }

  /** When its event loop gets to an event that is due at `time`. */
  runsAt(time: number): number {
    let at = time
    for (const { from, until } of this.stalls) if (from <= at && at < until) at = until
    return at
  }

  /** Starts an effect. */
  fork<A, E>(effect: Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    return this.fibers.fork(effect)
  }

  /** Runs a synchronous effect. */
  runSync<A>(effect: Effect.Effect<A>): A {
    return this.fibers.runSync(effect)
  }

  /** The number of fibers that have not ended. */
  get running(): number {
    return this.fibers.alive()
  }

  private loop(event: Event, when: Phase, run: () => void): void {
    if (this.killed) return
    if (this.time.now < this.stalledUntil) {
      // Keep the same event object, so that it can still be cancelled.
      const later = this.time.at(this.stalledUntil, when, () => {
        if (event.run !== undefined) this.loop(event, when, run)
      })
      event.run = later.run
      return
    }
    event.run = undefined
    this.enter(this)
    run()
  }

  private clock(): Clock.Clock {
    return Clocks.make({
      wall: () => Math.floor(epoch + this.time.now + this.wallOffset),
      monotonic: () => BigInt(Math.floor(this.time.now * 1e6)),
      sleep: (duration) =>
        Effect.callback<void>((resume) => {
          // Rounded as `setTimeout` does.
          const length = Math.max(1, Math.trunc(Duration.toMillis(duration)))
          this.sleeping++
          const end = () => {
            this.sleeping--
          }
          if (length > longestTimer) return Effect.sync(end)
          const timer = this.after(length, phase.timer, () => {
            end()
            resume(Effect.void)
          })
          return Effect.sync(() => {
            timer.run = undefined
            end()
          })
        })
    })
  }
}
