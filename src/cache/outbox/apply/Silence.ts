/**
 * Notices that the cache is silent, and then lets waiting writers give way. A library keeps its connection until its
 * commit has returned, so writers who wait for a cache that hangs would leave the application's other callers without a
 * connection.
 *
 * The outbox's own commands cannot tell: they may be queued behind large replies of a healthy server, or another
 * process may have leased the writer's notes. So a writer's long wait starts probes, which are reads with a
 * `readTimeout`. On Redis they also remove their keys, because a server that prepares a failover answers only reads.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type { Backend } from "../../../core/backend/Backend.js"
import * as Outage from "../../../core/backend/Outage.js"
import * as ReservedKeys from "../../../core/backend/ReservedKeys.js"
import * as Fibers from "../../../core/runtime/Fibers.js"
import type { Wait } from "../../transactions/Outboxes.js"
import type { Health } from "../check/Health.js"
import * as RealTime from "../connection/RealTime.js"

/** The milliseconds that a writer waits before probes begin, and the pause between two probes. */
const pause = 50

/** With that pause, a probe fails after half a second in which a server has sent nothing. */
const readTimeout = 500 - pause

/** How many keys a probe reads. Each probe after an answered one has other keys, so that they reach all servers. */
const keysOfProbe = 16

/** How often a waiting writer looks whether it is in the way, in milliseconds. No pool announces a queued caller. */
const lookInterval = 10

const reason = "the cache is silent, and another caller needs its connection"

/** Ends a wait early if the cache is silent and `isWanted` holds. The work that it waits for goes on. */
export type GivingWay = (wait: Wait, isWanted: () => boolean) => Wait

/** `backends` are the strict back ends that the outbox invalidates. The probes end with the scope. */
export const make = (backends: ReadonlyArray<Backend>, health: Health): Effect.Effect<GivingWay, never, Scope.Scope> =>
  Effect.gen(function* () {
    const distinct = [...new Map(backends.map((backend) => [backend.context, backend])).values()]
    const isAwaited = yield* Effect.makeLatch(false)
    let [isSilent, hasGivenWay, firstKey] = [false, false, 0]

    const onRedis = distinct.filter((backend) => backend.takesClaims !== undefined)
    const scope = yield* Effect.scope
    let [removedAt, isRemoving] = [Number.NEGATIVE_INFINITY, false]

    /** Starts a removal, unless the last one is running or recent. */
    const remove = (keys: ReadonlyArray<string>) =>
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
      const overdue = RealTime.now() - readTimeout
      yield* remove(keys)
      const reads = distinct.map((backend) => backend.getMany(keys, { fresh: true, readTimeout }))
      const results = (yield* Effect.all(reads, { concurrency: "unbounded" })).flat()
      // A removal that is only queued behind large replies is confirmed before these later reads are.
      isSilent = results.some(Outage.isOutageResult) || (isRemoving && removedAt <= overdue)
      if (!isSilent) firstKey += keysOfProbe
    })

    yield* Effect.gen(function* () {
      // The probes go on during a silence, so that later writers can give way at once.
      if (!isSilent) yield* isAwaited.await
      yield* Effect.zipRight(Effect.exit(probe), isAwaited.close)
      yield* RealTime.sleep(pause)
      // A writer's fiber lacks the layer's logger, so the warning is logged here.
      if (hasGivenWay) yield* health.warn("a writer has stopped waiting for its notes", reason)
      hasGivenWay = false
    }).pipe(Effect.forever, Effect.withTracerEnabled(false), Fibers.forkScoped)

    const untilInTheWay = (isWanted: () => boolean): Wait =>
      Effect.gen(function* () {
        for (let waited = 0; !(isSilent && isWanted()); waited += lookInterval) {
          if (waited >= pause) yield* isAwaited.open
          yield* RealTime.sleep(lookInterval)
        }
        hasGivenWay = true
        return reason
      })

    return (wait, isWanted) =>
      Effect.flatMap(Effect.forkDaemon(wait), (waiting) =>
        Effect.raceFirst(Fiber.join(waiting), untilInTheWay(isWanted))
      )
  })
