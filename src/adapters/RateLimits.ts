/** The algorithms of Effect's `RateLimiter` on counts that all processes share. */
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FailOpen from "../backend/FailOpen.js"
import * as Outage from "../backend/Outage.js"
import * as ReservedKeys from "../backend/ReservedKeys.js"
import * as Service from "../backend/Service.js"
import { GhostDB } from "../GhostDB.js"
import * as Fibers from "../runtime/Fibers.js"
import * as RateCounts from "./RateCounts.js"

/** A number of tokens, and a time in milliseconds. */
type Answer = readonly [tokens: number, millis: number]

interface Request {
  readonly key: string
  readonly tokens: number
  /** The time that one token stands for. */
  readonly refillRate: Duration.Duration
  readonly limit: number | undefined
}

interface BucketRequest extends Request {
  readonly limit: number
  readonly allowOverflow: boolean
}

/**
 * Counts the tokens taken; each makes the window longer. Answers with the count, and the time that the window has left.
 */
const fixedWindow =
  ({ limit = Infinity, refillRate, tokens }: Request): RateCounts.Change<Answer> =>
  (count, now) => {
    const open = count !== undefined && now < count.until ? count : { tokens: 0, at: now, until: now }
    const taken = open.tokens + tokens
    if (taken > limit || tokens === 0) return [[taken, open.until - now], count]
    const until = open.until + tokens * Duration.toMillis(refillRate)
    return [[taken, until - now], { tokens: taken, at: now, until }]
  }

/**
 * Counts the tokens left at the last refill. Answers with those left after the request, and the time since that refill.
 */
const tokenBucket =
  ({ allowOverflow, limit, refillRate, tokens }: BucketRequest, restsWhenFull: boolean): RateCounts.Change<Answer> =>
  (count, now) => {
    const interval = Duration.toMillis(refillRate)
    if (interval === 0) return [[limit - tokens, 0], count]
    const last = count ?? { tokens: limit, at: now }
    // Another process's clock may be ahead.
    const refills = Math.max(0, Math.floor((now - last.at) / interval))
    const held = Math.min(limit, last.tokens + refills)
    const at = restsWhenFull && held === limit ? Math.max(now, last.at) : last.at + refills * interval
    const left = held - tokens
    const answer = [left, Math.max(0, now - at)] as const
    if (left < 0 && !allowOverflow) return [answer, count]
    return [answer, { tokens: left, at, until: at + Math.ceil(limit - left) * interval }]
  }

/** What cannot be counted: it would spoil the count for all processes. */
const mistakeOf = ({ key, limit, refillRate, tokens }: Request): string | undefined => {
  if (typeof key !== "string") return "key must be a string"
  if (!Number.isFinite(tokens)) return "tokens must be a finite number"
  if (limit !== undefined && !(limit > 0)) return "limit must be more than 0"
  return Duration.isFinite(refillRate) ? undefined : "window must be finite"
}

interface Call {
  readonly change: RateCounts.Change<Answer>
  readonly done: Deferred.Deferred<Answer, RateCounts.CountError>
}

/** The changes of several calls as one, in their order. */
const together =
  (calls: Iterable<Call>): RateCounts.Change<ReadonlyArray<readonly [Call, Answer]>> =>
  (before, now) => {
    let count = before
    const answers = Array.from(calls, (call) => {
      const [answer, next] = call.change(count, now)
      count = next
      return [call, answer] as const
    })
    return [answers, count]
  }

/**
 * Both algorithms. A process has one change in flight for a key: the calls that come meanwhile make the next one.
 * With `restsWhenFull`, the time until a bucket's next refill begins when a token is taken from the full bucket.
 */
export const make = Effect.fnUntraced(function* ({
  prefix,
  restsWhenFull
}: {
  readonly prefix: string
  readonly restsWhenFull: boolean
}) {
  const windows = ReservedKeys.space("RateLimiter", prefix, "window")
  const buckets = ReservedKeys.space("RateLimiter", prefix, "bucket")
  const backend = Service.backendOf(yield* GhostDB)
  const update = yield* RateCounts.make(FailOpen.strict(backend))
  const scope = yield* Effect.scope
  /** The calls without an answer, by key. */
  const waiting = new Map<string, Set<Call>>()

  const end = (calls: Set<Call>, call: Call, exit: Exit.Exit<Answer, RateCounts.CountError>) => {
    calls.delete(call)
    Deferred.unsafeDone(call.done, exit)
  }

  const serve = Effect.fnUntraced(function* (key: string, calls: Set<Call>) {
    while (calls.size > 0) {
      const oldest = [...calls]
      const exit = yield* Effect.exit(update(key, together(calls)))
      if (Exit.isSuccess(exit)) for (const [call, answer] of exit.value) end(calls, call, Exit.succeed(answer))
      else for (const call of oldest) end(calls, call, Exit.failCause(exit.cause))
    }
    waiting.delete(key)
  })

  /** In a fiber of its own: no caller's interruption concerns the others. */
  const start = (key: string, calls: Set<Call>) => {
    waiting.set(key, calls)
    return Effect.map(Fibers.forkIn(scope)(serve(key, calls)), (fiber) =>
      fiber.addObserver((exit) => {
        if (Exit.isSuccess(exit)) return
        waiting.delete(key)
        const closed = Exit.fail(new RateCounts.NotCounted({ message: "the rate limiter's scope is closed" }))
        for (const call of calls) end(calls, call, closed)
      })
    )
  }

  const run = (space: ReservedKeys.Space, request: Request, change: Call["change"]) =>
    Effect.uninterruptibleMask((restore) =>
      Effect.gen(function* () {
        const message = mistakeOf(request)
        if (message !== undefined) return yield* new RateCounts.NotCounted({ message })
        const call = { change, done: yield* Deferred.make<Answer, RateCounts.CountError>() }
        const key = space.entry(request.key)
        const calls = (waiting.get(key) ?? new Set<Call>()).add(call)
        if (!waiting.has(key)) yield* start(key, calls)
        return yield* Effect.onInterrupt(restore(Deferred.await(call.done)), () =>
          Effect.sync(() => calls.delete(call))
        )
      })
    ).pipe(
      Effect.catchIf(Outage.isOutage, (error) =>
        // The answer to the first call on a key.
        backend.failsOpen
          ? Effect.as(Outage.record(backend.context, error), change(undefined, 0)[0])
          : Effect.fail(error)
      )
    )

  return {
    fixedWindow: (request: Request) => run(windows, request, fixedWindow(request)),
    tokenBucket: (request: BucketRequest) => run(buckets, request, tokenBucket(request, restsWhenFull))
  }
})
