/** The calls of Effect's `RateLimiter`, on counts that all processes share. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Outage from "../core/backend/Outage.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import * as Service from "../core/backend/Service.ts"
import * as RateCount from "../core/model/RateCount.ts"
import { maxTakes } from "../core/model/RateLimitProtocol.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import { GhostDB } from "../GhostDB.ts"
import * as RateCounts from "./RateCounts.ts"
import * as RateCountsOnServer from "./RateCountsOnServer.ts"

/** What Effect's limiter asks of its store. */
interface Request {
  readonly key: string
  readonly tokens: number
  /** The time in which one token is refilled. */
  readonly refillRate: Duration.Duration
  readonly limit: number | undefined
  readonly allowOverflow?: boolean
}

/** Says what is wrong with a request that would spoil the count for all processes. */
const invalidReasonOf = ({ key, limit, refillRate, tokens }: Request): string | undefined => {
  if (typeof key !== "string") return "key must be a string"
  if (!Number.isFinite(tokens) || Math.abs(tokens) > RateCount.maxNumber) return "tokens must be a finite number"
  if (limit !== undefined && !(limit > 0)) return "limit must be more than 0"
  return Duration.toMillis(refillRate) <= RateCount.maxNumber ? undefined : "window must be finite"
}

type Counted = Effect.Effect<RateCount.Answer, RateCounts.CountError>

interface Call {
  readonly take: RateCount.Take
  readonly resume: (answer: Counted) => void
}

const closed = Effect.suspend(() => new RateCounts.NotCounted({ message: "the rate limiter's scope is closed" }))

/** A limiter has one request in flight for a key, and the calls that come meanwhile share the next request. */
export const make = Effect.fnUntraced(function* (prefix: string) {
  const backend = Service.backendOf(yield* GhostDB)
  const scope = yield* Effect.scope
  const inClient = yield* RateCounts.make(backend)
  const onServer = backend.count && RateCountsOnServer.make(backend.count, inClient, backend.context.deadline)
  /** The keys that have a request in flight, with the calls that wait for it. */
  const waiting = new Map<string, Set<Call>>()
  let isClosed = false
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      isClosed = true
    })
  )

  /** Counts on the server if the key's server can do that. Otherwise the clients keep the count in ordinary entries. */
  const count = (key: string, takes: ReadonlyArray<RateCount.Take>) =>
    onServer === undefined
      ? inClient.count(key, takes)
      : Effect.flatMap(onServer(key, takes), (found) =>
          found === undefined ? inClient.count(key, takes) : Effect.succeed(found)
        )

  const serve = Effect.fnUntraced(function* (key: string, calls: Set<Call>) {
    while (calls.size > 0) {
      const queued = [...calls]
      const batch = queued.slice(0, maxTakes)
      const takes = batch.map(({ take }) => take)
      const exit = yield* Effect.exit(count(key, takes))
      if (Exit.isFailure(exit)) {
        // The calls beyond the batch fail too. Otherwise each further batch would wait for a deadline of its own.
        for (const call of queued) if (calls.delete(call)) call.resume(Effect.failCause(exit.cause))
        continue
      }
      let found = exit.value.count
      for (const call of batch) {
        const [answer, next] = RateCount.take(call.take, found, exit.value.now)
        found = next
        if (calls.delete(call)) call.resume(Effect.succeed(answer))
      }
    }
    waiting.delete(key)
  })

  /**
   * Returns the first call's `result`, and serves the calls that have waited behind it. They are served in a separate
   * fiber, so that no caller's interruption affects the others.
   */
  const release = (key: string, calls: Set<Call>, result: Counted): Counted => {
    if (calls.size === 0) {
      waiting.delete(key)
      return result
    }
    return Effect.flatMap(Fibers.forkIn(scope)(serve(key, calls)), (fiber) => {
      fiber.addObserver((exit) => {
        if (Exit.isSuccess(exit)) return
        waiting.delete(key)
        for (const call of calls) call.resume(closed)
      })
      return result
    })
  }

  /** Waits for the next request on a key, or starts over if the key has none in flight any more. */
  const join = (key: string, take: RateCount.Take): Counted =>
    Effect.callback((resume) => {
      const calls = waiting.get(key)
      if (calls === undefined) return resume(run(key, take))
      const call = { take, resume }
      calls.add(call)
      return Effect.sync(() => calls.delete(call))
    })

  /**
   * Counts one call. The first call on a key sends its request in its own fiber, since a fork would cost as much as all
   * the rest. Later calls wait for the next request.
   */
  const run = (key: string, take: RateCount.Take): Counted =>
    Effect.uninterruptibleMask((restore) => {
      if (isClosed) return closed
      if (waiting.has(key)) return restore(join(key, take))
      const calls = new Set<Call>()
      waiting.set(key, calls)
      return Effect.matchCauseEffect(restore(count(key, [take])), {
        onFailure: (cause) => release(key, calls, Effect.failCause(cause)),
        onSuccess: (found) => release(key, calls, Effect.succeed(RateCount.take(take, found.count, found.now)[0]))
      })
    })

  const consume =
    (space: ReservedKeys.Space, algorithm: RateCount.Algorithm) =>
    (request: Request): Counted => {
      const message = invalidReasonOf(request)
      if (message !== undefined) return Effect.fail(new RateCounts.NotCounted({ message }))
      const { allowOverflow = false, key, limit = Infinity, refillRate, tokens } = request
      const interval = Duration.toMillis(refillRate)
      const take = {
        algorithm,
        tokens,
        interval,
        limit: limit > RateCount.maxNumber ? undefined : limit,
        allowOverflow
      }
      const counted = run(space.entry(key), take)
      if (!backend.failsOpen) return counted
      // In an outage, a client that fails open answers as if the key had no count yet.
      return Effect.catchIf(counted, Outage.isOutage, (error) =>
        Effect.as(Outage.record(backend.context, error), RateCount.take(take, undefined, 0)[0])
      )
    }

  return {
    fixedWindow: consume(ReservedKeys.space("RateLimiter", prefix, "window"), "window"),
    tokenBucket: consume(ReservedKeys.space("RateLimiter", prefix, "bucket"), "restingBucket")
  }
})
