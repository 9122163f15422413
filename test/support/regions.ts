/** Runs effects where they cannot be interrupted, and interrupts their fibers nevertheless. */

import { Deferred, Effect, type Exit, Latch, Option } from "effect"
import * as Later from "../../src/core/runtime/Later.ts"
import { settle } from "./cache.ts"
import * as TestClock from "./TestClock.ts"

/** Places an effect in a fiber that calls `started` once it is ready to be interrupted. */
export type Region = <R>(
  effect: Effect.Effect<void, never, R>,
  started: Effect.Effect<void>
) => Effect.Effect<void, never, R>

/** The first region meets interruptions only while it waits; the second begins with one that is pending. */
export const regions = {
  "an uninterruptible region": (effect, started) => Effect.uninterruptible(Effect.andThen(started, effect)),
  "a finalizer": (effect, started) => Effect.ensuring(Effect.andThen(started, Effect.never), effect)
} satisfies Record<string, Region>

/**
 * The exit of an effect in a region whose fiber is interrupted before each `step`, until the effect has ended.
 */
export const despiteInterruptions = <A, E, R>(
  region: Region,
  effect: Effect.Effect<A, E, R>,
  step: Effect.Effect<void> = TestClock.adjust("500 millis")
): Effect.Effect<Exit.Exit<A, E>, never, R> =>
  Effect.gen(function* () {
    const started = yield* Latch.make(false)
    const ended = yield* Deferred.make<Exit.Exit<A, E>>()
    const recorded = Effect.flatMap(Effect.exit(effect), (exit) => Deferred.succeed(ended, exit))
    const fiber = yield* Effect.forkDetach(region(Effect.asVoid(recorded), Effect.asVoid(started.open)))
    yield* started.await
    yield* settle
    for (let steps = 0; steps < 100; steps++) {
      // The second one reaches the waits of a finalizer that the first has started.
      yield* Effect.replicateEffect(Effect.andThen(Later.interrupt(fiber), settle), 2)
      if (Option.isSome(yield* Deferred.poll(ended))) return yield* Deferred.await(ended)
      yield* step
    }
    return yield* Effect.die(new Error("the effect does not end"))
  })
