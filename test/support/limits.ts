/** Calls of a rate limiter. */

import { Context, Effect, Layer } from "effect"
import { RateLimiter } from "effect/persistence"
import { GhostDB, type GhostDBService } from "effect-ghostdb"
import * as GhostDBRateLimiter from "effect-ghostdb/RateLimiter"

export type Call = Parameters<RateLimiter.RateLimiter["consume"]>[0]

export const algorithms = ["fixed-window", "token-bucket"] as const

export const built = <R>(layer: Layer.Layer<RateLimiter.RateLimiter, never, R>) =>
  Effect.map(Layer.build(Layer.fresh(layer)), (context) => Context.get(context, RateLimiter.RateLimiter))

/** The limiter of a process, until the scope closes. */
export const limiterOn = (db: GhostDBService, options?: GhostDBRateLimiter.RateLimiterOptions) =>
  Effect.provideService(built(GhostDBRateLimiter.layer(options)), GhostDB, db)

/** How many of `times` calls pass. Fails if one is neither passed nor refused. */
export const passed = (limiter: RateLimiter.RateLimiter, call: Call, times: number, concurrency = 1) =>
  Effect.forEach(
    Array.from({ length: times }),
    () =>
      limiter.consume(call).pipe(
        Effect.as(true),
        Effect.catch((error) => (error.message === "Rate limit exceeded" ? Effect.succeed(false) : Effect.fail(error)))
      ),
    { concurrency }
  ).pipe(Effect.map((results) => results.filter(Boolean).length))
