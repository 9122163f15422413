/**
 * A **writer** is a caller who has committed a change, and waits until the outbox has invalidated its cache entries.
 * This file lets writers stop waiting ("give way") if the cache is unresponsive, or the queries of `Outbox.layer` are
 * stalled. A database library keeps its connection until its commit has returned, so these writers would leave the
 * application's other callers without a connection. A transaction that awaits such a writer could also reach
 * `idle_in_transaction_session_timeout`.
 *
 * The outbox's own commands cannot tell that the cache is unresponsive: they may be queued behind large replies of a
 * healthy server, or another process may have leased the writer's rows of the outbox table. So a writer's long wait
 * starts probes, which are reads with a `readTimeout`. On Redis they also remove their keys, because a server that
 * prepares a failover answers only reads.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type { GivingWay, Wait } from "../../cache/transactions/Outboxes.ts"
import type { Backend } from "../../core/backend/Backend.ts"
import * as Outage from "../../core/backend/Outage.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import { timeLimits } from "../../tables/connection/TimeLimits.ts"
import type { Health } from "../check/Health.ts"
import type { Stalls } from "./Stalls.ts"

/** The milliseconds that a writer waits before probes begin, and the pause between two probes. */
const pause = 50

/** How many keys a probe reads. Each probe after an answered one has other keys, so that they reach all servers. */
const keysOfProbe = 16

/** How often a waiting writer checks for callers that need its connection, in milliseconds. No pool signals that. */
const checkInterval = 10

const reasons = {
  queue: "the cache is unresponsive, and another caller needs the writer's database connection",
  transaction: "the cache is unresponsive, and a transaction on another connection may be waiting for this write",
  stall:
    "the layer's queries get no answer, and another caller needs the writer's database connection. A pooler in session mode needs two slots for the layer of each process"
}

/** `backends` are those that the outbox invalidates, and must not fail open. The probes end with the scope. */
export const make = Effect.fnUntraced(function* (
  backends: ReadonlyArray<Backend>,
  health: Health,
  stalls: Stalls
): Effect.fn.Return<GivingWay, never, Scope.Scope> {
  const distinct = [...new Map(backends.map((backend) => [backend.context, backend])).values()]
  const isAwaited = yield* Latch.make(false)
  let [isUnresponsive, firstKey] = [false, 0]
  /** Why the last writer has given way, until that is logged. */
  let unloggedReason: string | undefined

  // Only the back end for Redis has `takesLeases`.
  const onRedis = distinct.filter((backend) => backend.takesLeases !== undefined)
  const scope = yield* Effect.scope
  let [removedAt, isRemoving] = [Number.NEGATIVE_INFINITY, false]

  const remove = (keys: ReadonlyArray<string>, readTimeout: number) =>
    Effect.suspend(() => {
      if (onRedis.length === 0 || isRemoving || RealTime.now() - removedAt < readTimeout) return Effect.void
      removedAt = RealTime.now()
      isRemoving = true
      const end = Effect.sync(() => {
        isRemoving = false
      })
      const removals = Effect.forEach(onRedis, (backend) => backend.delete(keys), { concurrency: "unbounded" })
      return Effect.forkIn(Effect.ensuring(removals, end), scope)
    })

  const probe = Effect.gen(function* () {
    const keys = Array.from({ length: keysOfProbe }, (_, at) => ReservedKeys.ofOutbox(`probe/${firstKey + at}`))
    // The pause before the first probe counts towards the limit.
    const readTimeout = timeLimits.cache - pause
    const overdue = RealTime.now() - readTimeout
    yield* remove(keys, readTimeout)
    const reads = distinct.map((backend) => backend.getMany(keys, { fresh: true, readTimeout }))
    const results = (yield* Effect.all(reads, { concurrency: "unbounded" })).flat()
    // A removal that is only queued behind large replies is confirmed before these later reads are.
    isUnresponsive = results.some(Outage.isOutageResult) || (isRemoving && removedAt <= overdue)
    if (!isUnresponsive) firstKey += keysOfProbe
  })

  yield* Effect.gen(function* () {
    // The probes go on while the cache is unresponsive, so that later writers can give way at once.
    if (!isUnresponsive) yield* isAwaited.await
    yield* Effect.andThen(Effect.exit(probe), isAwaited.close)
    yield* RealTime.sleep(pause)
    // A writer's fiber lacks the layer's logger, so the warning is logged here.
    const reason = unloggedReason
    unloggedReason = undefined
    if (reason !== undefined) yield* health.warn("a writer has stopped waiting for its invalidations", reason)
  }).pipe(Effect.forever, Effect.withTracerEnabled(false), Fibers.forkScoped)

  /** Runs a writer's wait, but returns early once `reasonAfter` gives a reason. The wait goes on in the background. */
  const joinOrGiveWay = Effect.fnUntraced(function* (wait: Wait, reasonAfter: (waited: number) => string | undefined) {
    const waiting = yield* Fibers.forkNow(wait)
    for (let waited = 0; ; waited += checkInterval) {
      const reason = reasonAfter(waited)
      unloggedReason = reason ?? unloggedReason
      // This starts the probes, and the timer that finds out whether the layer's queries are stalled.
      if (waited >= pause || reason !== undefined) yield* Effect.andThen(isAwaited.open, stalls.watch)
      if (reason !== undefined) return reason
      const result = yield* RealTime.joinWithin(waiting, checkInterval)
      if (Option.isSome(result)) return result.value
    }
  })

  /** Whether a writer has waited `pause` during this stall. Until then, the stall may be just one slow query. */
  let hasStalledWriter = false

  // `hasQueue`: another caller needs the writer's connection. `hasTransaction`: a transaction may await the writer.
  return (wait, hasQueue, hasTransaction) => {
    const reasonAfter = (waited: number) => {
      hasStalledWriter = stalls.isStalled() && (hasStalledWriter || waited >= pause)
      if (isUnresponsive && hasQueue()) return reasons.queue
      if (isUnresponsive && hasTransaction?.() === true) return reasons.transaction
      return hasStalledWriter && hasQueue() ? reasons.stall : undefined
    }
    return joinOrGiveWay(wait, reasonAfter)
  }
})
