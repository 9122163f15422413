/**
 * Notices that the cache is silent, and then lets waiting writers give way. A library keeps its connection until its
 * commit has returned, so writers who wait for a cache that hangs would leave the application's other callers without a
 * connection.
 *
 * The outbox's own commands cannot tell: they may be queued behind large replies of a healthy server, or another
 * process may have leased the writer's notes. So a writer's long wait starts probes, which are reads with a
 * `readTimeout`.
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

    const probe = Effect.gen(function* () {
      const keys = Array.from({ length: keysOfProbe }, (_, at) => ReservedKeys.ofOutbox(`probe/${firstKey + at}`))
      const reads = distinct.map((backend) => backend.getMany(keys, { fresh: true, readTimeout }))
      isSilent = (yield* Effect.all(reads, { concurrency: "unbounded" })).flat().some(Outage.isOutageResult)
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
