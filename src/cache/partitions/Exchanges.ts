/**
 * Runs a client's **exchanges** of gossip, in which it reads and updates the records on all nodes. One runs at a time,
 * and callers share it. A write must be followed by one, so a fiber starts that even if the client then idles or
 * closes. Times are milliseconds of the monotonic clock.
 */
import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import type { Upkeep } from "../../core/backend/Upkeep.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import { maxWait } from "./Peers.ts"

/** A write is followed by an exchange at least this much later, when any report that was made during it is stored. */
const delayAfterWrite = 100

interface Host {
  readonly context: ClientContext
  readonly upkeep: Upkeep
  readonly clock: Clock.Clock
  /** Makes an exchange, which calls {@link Exchanges.began}. */
  readonly exchange: () => Effect.Effect<void>
  /** The usual time between the starts of two exchanges. */
  readonly interval: () => number
}

export class Exchanges {
  readonly #host: Host
  /** The exchange that is running. `ready` is done at its end, or when callers have waited long enough. */
  #running: { readonly ready: Deferred.Deferred<void>; readonly done: Deferred.Deferred<void> } | undefined
  /** When the latest exchange began, or `-Infinity` if the next one should not pause. */
  #startedAt = -Infinity
  /** True if no exchange has begun since the last write. */
  #hasNewWrite = false
  /** An exchange must also begin at this time or later, unless the client closes first. */
  #owedAt = -Infinity
  #scheduler: Fiber.Fiber<void> | undefined
  #isClosing = false

  constructor(host: Host) {
    this.#host = host
  }

  began(now: number): void {
    this.#startedAt = now
    this.#hasNewWrite = false
  }

  /** Lets the next scheduled exchange begin without a pause. */
  hurry(): void {
    this.#startedAt = -Infinity
  }

  /** Starts the shared exchange, unless it is running. Callers may go on when the result is done. */
  join(): Deferred.Deferred<void> {
    if (this.#running !== undefined) return this.#running.ready
    const { exchange, upkeep } = this.#host
    const running = { ready: Deferred.makeUnsafe<void>(), done: Deferred.makeUnsafe<void>() }
    this.#running = running
    const timeout = Effect.map(Effect.sleep(maxWait), () => Later.complete(running.ready, Effect.void))
    upkeep.fork(Effect.andThen(Effect.forkChild(timeout), exchange())).addObserver(() => {
      this.#running = undefined
      Later.complete(running.ready, Effect.void)
      Later.complete(running.done, Effect.void)
    })
    return running.ready
  }

  /** An exchange that is not shared, for runtimes such as Workers, where work ends with its caller. */
  alone(): Effect.Effect<void> {
    return Effect.suspend(() =>
      Effect.asVoid(Effect.timeoutOption(Fiber.await(this.#host.upkeep.fork(this.#host.exchange())), maxWait))
    )
  }

  /** Makes sure that an exchange follows. Where work ends with its caller, it starts no timer for that. */
  schedule(): void {
    this.#hasNewWrite = true
    if (this.#host.context.isolatesCallers) return
    this.#owedAt = Fibers.now(this.#host.clock) + delayAfterWrite
    this.#startScheduler()
  }

  /** Replaces the scheduler, which may be pausing, by one that does not pause, and for which the client waits. */
  close(): void {
    this.#isClosing = true
    if (this.#scheduler === undefined && !this.#hasNewWrite) return
    this.#scheduler?.interruptUnsafe()
    this.#scheduler = undefined
    this.#startScheduler()
  }

  get #isOwed(): boolean {
    return this.#hasNewWrite || (!this.#isClosing && this.#startedAt < this.#owedAt)
  }

  #startScheduler(): void {
    if (this.#scheduler !== undefined || this.#host.context.tasks.isClosed) return
    const { clock, context, interval, upkeep } = this.#host
    const exchanges = Effect.gen({ self: this }, function* () {
      for (;;) {
        if (this.#running !== undefined) yield* Deferred.await(this.#running.done)
        if (!this.#isOwed) return
        const previous = this.#startedAt
        const mayPause = !this.#isClosing && previous !== -Infinity
        const dueAt = Math.max(previous + interval(), this.#owedAt)
        if (mayPause && dueAt > Fibers.now(clock)) yield* Fibers.sleepUntil(clock, dueAt)
        // A read may have started an exchange during the pause.
        if (this.#startedAt <= previous) this.join()
      }
    })
    const scheduler = upkeep.fork(exchanges)
    this.#scheduler = scheduler
    scheduler.addObserver(() => {
      if (this.#scheduler === scheduler) this.#scheduler = undefined
    })
    if (this.#isClosing) upkeep.run(context.forkWrite(Effect.asVoid(Fiber.await(scheduler))))
  }
}
