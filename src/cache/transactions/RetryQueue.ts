/** Sends a transaction's removals. One that fails is retried in the background until it succeeds or the client closes. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as Scope from "effect/Scope"
import type { Backend } from "../../backend/Backend.js"
import * as ClientContext from "../../backend/ClientContext.js"
import * as Outage from "../../backend/Outage.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as ClientMetrics from "../../telemetry/ClientMetrics.js"
import { attempt, type Failed, Removals } from "./Removals.js"

/** At most this many distinct keys and tags wait for a retry. */
const capacity = 100_000

/** A retry sends at most this many keys and as many tags, so that it can end within the client's deadline. */
const batchSize = 1000

/** The pause before a retry doubles from the first to the longest, in milliseconds. */
const [firstPause, longestPause] = [25, 250]

const isFull = "too many are waiting for a retry"
const isClosed = "the client is closed"

class RetryQueue {
  private waiting = new Removals()
  /** A batch leaves `waiting` before it is sent, so that a later failure of one of its keys is not forgotten with it. */
  private inFlight = new Removals()
  /** The share of this queue in the metric `pendingRemovals`. */
  private reported = 0
  private state: "new" | "idle" | "retrying" | "closed" = "new"

  constructor(private readonly backend: Backend) {}

  offer({ reason, removals }: Failed): Effect.Effect<void> {
    return Effect.gen(this, function* () {
      const { context } = this.backend
      if (this.state === "new") {
        this.state = "idle"
        if (context.scope !== undefined)
          yield* Scope.addFinalizer(
            context.scope,
            Effect.suspend(() => this.close())
          )
      }
      if (this.state === "closed") return yield* this.drop(removals.size, isClosed)
      const refused = this.waiting.addAll(removals, capacity - this.inFlight.size)
      if (this.state === "idle") {
        this.state = "retrying"
        yield* ClientContext.fork(context, this.retry())
      }
      yield* this.report()
      yield* Outage.warn(context, "GhostDB transactions: a removal has failed, and is being retried", reason)
      yield* this.drop(refused, isFull)
    })
  }

  private retry(): Effect.Effect<void> {
    return Effect.gen(this, function* () {
      for (let pause = firstPause; this.waiting.size > 0; ) {
        if (pause > 0) yield* Effect.sleep(pause)
        this.inFlight = this.waiting.take(batchSize)
        const failed = yield* attempt(this.backend, this.inFlight)
        this.inFlight = new Removals()
        // Failures go to the end of the queue, so that one dead server does not hold up the keys of the others.
        if (failed !== undefined) this.waiting.addAll(failed.removals)
        pause = failed === undefined ? 0 : Math.min(Math.max(2 * pause, firstPause), longestPause)
        yield* this.report()
      }
      this.state = "idle"
    })
  }

  private close(): Effect.Effect<void> {
    const lost = this.waiting.size + this.inFlight.size
    this.state = "closed"
    this.waiting = new Removals()
    this.inFlight = new Removals()
    return Effect.zipRight(this.report(), this.drop(lost, isClosed))
  }

  private report(): Effect.Effect<void> {
    const change = this.waiting.size + this.inFlight.size - this.reported
    this.reported += change
    return Metric.incrementBy(ClientMetrics.pendingRemovals, change)
  }

  private drop(count: number, reason: string): Effect.Effect<void> {
    if (count === 0) return Effect.void
    const message = `GhostDB transactions: removals are lost, because ${reason}`
    return Effect.zipRight(
      Metric.incrementBy(ClientMetrics.droppedRemovals, count),
      Outage.warn(
        this.backend.context,
        message,
        "old values may stay until their TTL ends: flush the cache",
        Effect.logError
      )
    )
  }
}

const queues = /* @__PURE__ */ new WeakMap<Backend, RetryQueue>()

/**
 * Effect 3 passes an interruption on to the children of an uninterruptible fiber, and a service around the client may
 * have some, for a timeout. So the attempt runs in a fiber of its own, which nobody interrupts.
 */
const shielded = <A>(effect: Effect.Effect<A>): Effect.Effect<A> =>
  Effect.flatMap(Effect.forkDaemon(Effect.interruptible(effect)), (fiber) => Fibers.stay(Fiber.join(fiber)))

/** Never fails, because the database may have committed. */
export const send = (backend: Backend, removals: Removals): Effect.Effect<void> =>
  Effect.uninterruptible(
    Effect.flatMap(shielded(attempt(backend, removals)), (failed) => {
      if (failed === undefined) return Effect.void
      const queue = queues.get(backend) ?? new RetryQueue(backend)
      queues.set(backend, queue)
      return queue.offer(failed)
    })
  )
