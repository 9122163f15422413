/** Sets the outbox's time limits for a test. All others stay out of reach, where `setup.ts` has put them. */
import { Effect, Scope } from "effect"
import { timeLimits } from "../../src/tables/connection/TimeLimits.ts"

type Limits = Readonly<typeof timeLimits>

/** The limits that users get. */
export const defaults: Limits = { ...timeLimits }

/** Sets some limits until the scope closes. A wait that has begun keeps its limit. */
export const setLimits = (some: Partial<Limits>): Effect.Effect<void, never, Scope.Scope> =>
  Effect.suspend(() => {
    const before = { ...timeLimits }
    Object.assign(timeLimits, some)
    return Effect.addFinalizer(() => Effect.sync(() => Object.assign(timeLimits, before)))
  })

/** Sets some limits for the one step that must exceed them. */
export const withLimits = <A, E, R>(some: Partial<Limits>, step: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.scopedWith((scope) => Effect.andThen(Scope.provide(setLimits(some), scope), step))

/**
 * Makes limits short, and lets them grow half as fast as time passes. It is for a layer that polls, whose work cannot be
 * split into steps: what hangs exceeds them soon, and what is only slow keeps them in the end.
 */
export const growLimits = (...names: ReadonlyArray<keyof Limits>): Effect.Effect<void, never, Scope.Scope> =>
  Effect.gen(function* () {
    yield* setLimits(Object.fromEntries(names.map((name) => [name, 300])))
    const grow = Effect.sync(() => {
      for (const name of names) timeLimits[name] += 50
    })
    yield* Effect.forkScoped(Effect.forever(Effect.delay(grow, 100)))
  })
