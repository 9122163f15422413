/**
 * Sends a transaction's removals. One that fails is retried in the background until it succeeds or the client closes.
 * Until then a reader may build other values from its old entry, so the steps that follow it are sent again after it.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as Scope from "effect/Scope"
import type { Backend } from "../../backend/Backend.js"
import * as ClientContext from "../../backend/ClientContext.js"
import * as Outage from "../../backend/Outage.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as ClientMetrics from "../../telemetry/ClientMetrics.js"
import { Backlog } from "./Backlog.js"
import * as Order from "./Order.js"
import { attempt, batchSize, type Kind, type Removal } from "./Removals.js"

const kinds: ReadonlyArray<Kind> = ["entries", "tags"]

/** The pause before a retry doubles from the first to the longest, in milliseconds. */
const [firstPause, longestPause] = [25, 250]

const isFull = "too many are waiting for a retry"
const isClosed = "the client is closed"

class RetryQueue {
  private backlog = new Backlog()
  /** The share of this queue in the metric `pendingRemovals`. */
  private reported = 0
  private state: "new" | "idle" | "retrying" | "closed" = "new"

  constructor(private readonly backend: Backend) {}

  /** Sends the removal in the background, and the later steps after it. */
  offer(removal: Removal, later: ReadonlyArray<Removal>): Effect.Effect<void> {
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
      if (this.state === "closed") return yield* this.drop(removal.keys.length, isClosed)
      const refused = this.backlog.add(removal, later)
      if (this.state === "idle") {
        this.state = "retrying"
        yield* ClientContext.fork(context, this.retry())
      }
      yield* this.report()
      yield* this.drop(refused, isFull)
    })
  }

  private retry(): Effect.Effect<void> {
    return Effect.gen(this, function* () {
      const { backend } = this
      for (let pause = firstPause; this.backlog.size > 0; ) {
        if (pause > 0) yield* Effect.sleep(pause)
        let hasFailed = false
        for (const kind of kinds) {
          const failed = yield* attempt({ backend, kind, keys: this.backlog.take(kind, batchSize) })
          hasFailed ||= failed !== undefined
          for (const [next, ...later] of this.backlog.settle(kind, failed?.keys ?? [])) {
            if (next !== undefined) yield* queueOf(next.backend).offer(next, later)
          }
        }
        pause = hasFailed ? Math.min(Math.max(2 * pause, firstPause), longestPause) : 0
        yield* this.report()
      }
      this.state = "idle"
    })
  }

  private close(): Effect.Effect<void> {
    const lost = this.backlog.size
    this.state = "closed"
    this.backlog = new Backlog()
    return Effect.zipRight(this.report(), this.drop(lost, isClosed))
  }

  private report(): Effect.Effect<void> {
    const change = this.backlog.size - this.reported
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

const queueOf = (backend: Backend): RetryQueue => {
  const queue = queues.get(backend) ?? new RetryQueue(backend)
  queues.set(backend, queue)
  return queue
}

/** Tries a step, and leaves what fails to the queue, with the steps after it. It says whether all was confirmed. */
const sendStep = (step: Removal, later: () => ReadonlyArray<Removal>): Effect.Effect<boolean> =>
  Effect.flatMap(attempt(step), (failed) => {
    if (failed === undefined) return Effect.succeed(true)
    const message = "GhostDB transactions: a removal has failed, and is being retried"
    return queueOf(step.backend)
      .offer({ ...step, keys: failed.keys }, later())
      .pipe(Effect.zipRight(Outage.warn(step.backend.context, message, failed.reason)), Effect.as(false))
  })

const sendSteps = /* @__PURE__ */ Effect.fnUntraced(function* (steps: ReadonlyArray<Removal>) {
  for (const [at, step] of steps.entries()) {
    const later = () => steps.slice(at + 1)
    if (yield* sendStep(step, later)) continue
    // One dead server must not keep the entries of the others alive. The order comes with the retry.
    for (const rest of Order.together(later())) yield* sendStep(rest, () => [])
    return
  }
})

/**
 * Sends removals in their order. It never fails, because the database may have committed.
 *
 * Effect 3 passes an interruption on to the children of an uninterruptible fiber, and a service around the client may
 * have some, for a timeout. So they are sent by a fiber of their own, which nobody interrupts.
 */
export const send = (removals: ReadonlyArray<Removal>): Effect.Effect<void> => {
  const steps = Order.steps(removals)
  if (steps.length === 0) return Effect.void
  return Effect.forkDaemon(Effect.interruptible(sendSteps(steps))).pipe(
    Effect.flatMap((fiber) => Fibers.stay(Fiber.join(fiber))),
    Effect.uninterruptible
  )
}
