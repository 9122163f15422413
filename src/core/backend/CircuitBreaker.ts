/**
 * A circuit breaker for the requests of a store's reads. A server is **silent** once such a request has waited for the
 * read timeout, and the server has sent nothing meanwhile. Its requests are then given up, and later requests fail at
 * once, until it answers a probe in time. Other commands bypass the breaker, and keep the client's deadline.
 */
import * as Effect from "effect/Effect"
import * as Runtime from "effect/Runtime"
import type * as Scope from "effect/Scope"
import type { Fault } from "../model/GhostDBError.js"
import * as AsyncContext from "../runtime/AsyncContext.js"
import * as Fibers from "../runtime/Fibers.js"

/** What a breaker needs to know of a client's servers, which have the type `S`. */
export interface Servers<S> {
  /** Gives a number that changes whenever something arrives from the server, such as a part of a large value. */
  readonly progress: (server: S) => number | undefined
  /**
   * Sends a test request to a silent server, and ends when the server has answered or failed. A client that can do
   * nothing in the background has no probe.
   */
  readonly probe: ((server: S) => Effect.Effect<unknown>) | undefined
}

/**
 * The timeout is counted in this many ticks. A process that is blocked uses up only one tick, however long it is
 * blocked.
 */
const ticksOfTimeout = 16

/**
 * A request gets one extra millisecond for every this many bytes that it sends, since the progress of an upload cannot
 * be observed.
 */
const bytesPerMilli = 500

/**
 * A request that waits for its reply. `since` is the tick at which it began. Such requests form a circular linked list,
 * because a `Set` with so much turnover delays garbage collection.
 */
export class Waiting {
  previous: Waiting = this
  next: Waiting = this
  /** The sender sets this to the size of the request, if that may be large. */
  bytes = 0

  constructor(
    readonly since: number,
    readonly giveUp: () => void
  ) {}

  /** Takes the request out of the list, because it has its outcome, or nobody waits for the outcome any more. */
  end(): void {
    this.previous.next = this.next
    this.next.previous = this.previous
    this.previous = this
    this.next = this
  }
}

/** The requests to one server, the oldest first, and the tick at which the server was last heard. */
interface Line {
  readonly start: Waiting
  progress: number | undefined
  heardAt: number
  isUsed: boolean
  /**
   * If a request has failed without a reply in the current tick, this is the tick at which it began. The next request,
   * usually its retry, counts its waiting time from there.
   */
  owedSince?: number | undefined
}

export class Breaker<S> {
  /** A request to a silent server fails with this fault. */
  readonly fault: Fault
  readonly #lines = new Map<S, Line>()
  readonly #silent = new Set<S>()
  readonly #interval: number
  #ticks = 0
  #isTicking = false

  constructor(
    timeout: number,
    private readonly servers: Servers<S>,
    private readonly fork: (work: Effect.Effect<void>) => void
  ) {
    this.fault = { reason: "Deadline", detail: `silent for the store's readTimeout of ${timeout} ms` }
    this.#interval = timeout / ticksOfTimeout
  }

  isSilent(server: S): boolean {
    return this.#silent.size > 0 && this.#silent.has(server)
  }

  /** Calls `giveUp` if the server falls silent before the request has ended. */
  watch(server: S, giveUp: () => void): Waiting {
    const line = this.#lines.get(server) ?? this.#open(server)
    const waiting = new Waiting(line.owedSince ?? this.#ticks, giveUp)
    line.owedSince = undefined
    waiting.previous = line.start.previous
    waiting.next = line.start
    line.start.previous.next = waiting
    line.start.previous = waiting
    line.isUsed = true
    return waiting
  }

  /**
   * Tells that a request has failed without a reply, as when another command's timeout has closed its connection. The
   * next request in this tick, usually its retry, inherits its waiting time, or the read would wait for one server
   * twice.
   */
  failed(server: S, { since }: Waiting): void {
    const line = this.#lines.get(server)
    if (line !== undefined && !this.#silent.has(server)) line.owedSince ??= since
  }

  #open(server: S): Line {
    const line = { start: new Waiting(0, () => {}), progress: this.servers.progress(server), heardAt: 0, isUsed: true }
    this.#lines.set(server, line)
    if (!this.#isTicking) {
      this.#isTicking = true
      this.fork(this.#tickWhileUsed())
    }
    return line
  }

  #tickWhileUsed(): Effect.Effect<void> {
    return Effect.gen(this, function* () {
      const clock = yield* Effect.clock
      for (let due = Fibers.now(clock); this.#lines.size > 0; ) {
        // Each tick is scheduled from the previous due time, so that the small delays of the timers do not add up.
        due = Math.max(due + this.#interval, Fibers.now(clock) + this.#interval / 2)
        yield* Fibers.sleepUntil(clock, due)
        this.#ticks++
        for (const [server, line] of this.#lines) this.#check(server, line)
      }
      this.#isTicking = false
    })
  }

  /** Checks whether a server has fallen silent. It answers in order, so only its oldest request is judged. */
  #check(server: S, line: Line): void {
    const { start } = line
    const oldest = start.next
    if (oldest === start && !line.isUsed) this.#lines.delete(server)
    line.isUsed = false
    line.owedSince = undefined
    const progress = this.servers.progress(server)
    if (progress !== line.progress) line.heardAt = this.#ticks
    line.progress = progress
    // The last progress was noticed up to a tick late.
    const allowed = ticksOfTimeout - 1 + Math.floor(oldest.bytes / bytesPerMilli / this.#interval)
    if (oldest === start || this.#ticks - Math.max(oldest.since, line.heardAt) < allowed) return
    const wasSilent = this.#silent.has(server)
    this.#silent.add(server)
    for (let waiting = oldest; waiting !== start; waiting = start.next) {
      waiting.end()
      waiting.giveUp()
    }
    if (!wasSilent && this.servers.probe !== undefined) this.fork(this.#recover(server, this.servers.probe))
  }

  /**
   * Probes a silent server until it answers in time. A probe that fails in time ends the silence too, since reads will
   * then fail as quickly.
   */
  #recover(server: S, probe: NonNullable<Servers<S>["probe"]>): Effect.Effect<void> {
    return Effect.gen(this, function* () {
      for (let isLate = true; isLate; ) {
        isLate = false
        // A probe is timed in ticks, as a request is. While the server is silent, reads miss and their loads keep the
        // process busy, so a probe that was timed by the clock would always be late.
        const waiting = this.watch(server, () => {
          isLate = true
        })
        yield* Effect.exit(probe(server))
        waiting.end()
      }
      this.#silent.delete(server)
    })
  }
}

/**
 * Makes a function that creates the breaker for a read timeout and returns `use(breaker)`. The result is cached for
 * each timeout. Without a `probe` it is not cached, so each command has its own breaker, since nothing could mark a
 * silent server as recovered.
 */
export const breakers = <S, A>(
  servers: Servers<S>,
  use: (breaker: Breaker<S>) => A
): Effect.Effect<(timeout: number) => A, never, Scope.Scope> =>
  Effect.gen(function* () {
    const scope = yield* Effect.scope
    const runFork = Runtime.runFork(yield* Effect.runtime())
    const fork = (work: Effect.Effect<void>) =>
      AsyncContext.outside(() => void runFork(Effect.forkIn(Effect.interruptible(work), scope)))
    const kept = new Map<number, A>()
    return (timeout) => {
      const known = kept.get(timeout)
      if (known !== undefined) return known
      const made = use(new Breaker(timeout, servers, fork))
      if (servers.probe !== undefined) kept.set(timeout, made)
      return made
    }
  })
