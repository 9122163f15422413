/**
 * Notices that the cache is silent, and then lets waiting writers give way. A library keeps its connection until its
 * commit has returned, so writers who wait for a cache that hangs would leave the application's other callers without a
 * connection. The cache counts as silent while one of the outbox's commands has had no answer for half a second.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type { Backend } from "../../../core/backend/Backend.js"
import { aroundWrites, withMiddleware } from "../../../core/backend/Middleware.js"
import * as ReservedKeys from "../../../core/backend/ReservedKeys.js"
import * as Fibers from "../../../core/runtime/Fibers.js"
import type { Wait } from "../../transactions/Outboxes.js"
import type { Health } from "../check/Health.js"
import * as RealTime from "../connection/RealTime.js"

/**
 * The half second is counted as this many ticks of this many milliseconds. A process that is blocked uses up only one
 * tick, so it does not take an answer that it has not read yet for silence.
 */
const [ticksOfSilence, tick] = [10, 50]

/** How often a waiting writer looks whether it is in the way, in milliseconds. No pool announces a queued caller. */
const lookInterval = 10

/**
 * After this many looks, a writer who is in the way has the cache probed. Other processes may be taking its notes in
 * turns, and its own process then sends no command that could show the silence.
 */
const looksBeforeProbe = 5

/** The keys that a probe reads. They are several, so that it reaches most servers of a cluster. */
const probedKeys = () => Array.from({ length: 8 }, (_, at) => ReservedKeys.ofOutbox(`probe/${at}`))

const reason = "the cache is silent, and another caller needs its connection"

export interface Silence {
  /** Middleware that times the outbox's commands. */
  readonly watched: (backend: Backend) => Backend
  /** Ends a wait early if the cache is silent and `isWanted` holds. The work that it waits for goes on. */
  readonly givingWay: (wait: Wait, isWanted: () => boolean) => Wait
}

/** Makes the watch, which works until the scope closes. */
export const make = (health: Health): Effect.Effect<Silence, never, Scope.Scope> =>
  Effect.gen(function* () {
    /** The commands without an answer, the oldest first, each with the tick at which it began. */
    const unanswered = new Set<{ readonly since: number }>()
    const isAsked = yield* Effect.makeLatch(false)
    let ticks = 0
    let [hasGivenWay, wantsProbe] = [false, false]
    /** A watched back end for each cache client. */
    const backends = new Map<object, Backend>()
    const isSilent = () => {
      const [oldest] = unanswered
      return oldest !== undefined && ticks - oldest.since >= ticksOfSilence
    }

    yield* Effect.gen(function* () {
      yield* isAsked.await
      for (const backend of wantsProbe && unanswered.size === 0 ? backends.values() : []) {
        yield* Fibers.forkScoped(backend.getMany(probedKeys(), { fresh: true }))
      }
      wantsProbe = false
      yield* RealTime.sleep(tick)
      ticks++
      // A writer's fiber lacks the layer's logger, so the warning is logged here.
      if (hasGivenWay) yield* health.warn("a writer has stopped waiting for its notes", reason)
      hasGivenWay = false
      // The latch closes first, so that a command which begins just now is not overlooked.
      yield* isAsked.close
      if (unanswered.size > 0) yield* isAsked.open
    }).pipe(Effect.forever, Effect.withTracerEnabled(false), Fibers.forkScoped)

    const timed = <A, E>(command: Effect.Effect<A, E>) =>
      Effect.acquireUseRelease(
        Effect.suspend(() => {
          const own = { since: ticks }
          unanswered.add(own)
          return Effect.as(isAsked.open, own)
        }),
        () => command,
        (own) => Effect.sync(() => unanswered.delete(own))
      )

    const untilInTheWay = (isWanted: () => boolean): Wait =>
      Effect.gen(function* () {
        for (let looks = 0; !(isSilent() && isWanted()); looks++) {
          wantsProbe ||= looks >= looksBeforeProbe && isWanted()
          if (wantsProbe) yield* isAsked.open
          yield* RealTime.sleep(lookInterval)
        }
        hasGivenWay = true
        return reason
      })

    return {
      watched: (backend) => {
        const watched = withMiddleware(backend, {
          get: (key, options) => timed(backend.get(key, options)),
          getMany: (keys, options) => timed(backend.getMany(keys, options)),
          ...aroundWrites(backend, (_, options, write) => timed(write(options))),
          fences: backend.fences,
          holds: backend.holds,
          release: backend.release,
          count: backend.count
        })
        backends.set(backend.context, watched)
        return watched
      },
      givingWay: (wait, isWanted) =>
        Effect.flatMap(Effect.forkDaemon(wait), (waiting) =>
          Effect.raceFirst(Fiber.join(waiting), untilInTheWay(isWanted))
        )
    }
  })
