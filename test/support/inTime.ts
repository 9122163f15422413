/**
 * Combines the test clock with real sockets: the clock moves in steps while a client waits, and network traffic takes no time.
 */

import { Clock, Effect } from "effect"
import * as TestClock from "./TestClock.ts"

/**
 * Lets sent data arrive. Client and servers are in this process, so that this takes some turns of the event loop, not a fixed
 * time.
 */
export const turns = Effect.promise(async () => {
  for (let i = 0; i < 50; i++) await new Promise((resolve) => setImmediate(resolve))
})

/** The length of a step in milliseconds. */
export const step = 50

/** Moves the clock step by step until an effect ends, and lets requests arrive between the steps. */
export const inTime = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.raceFirst(effect, Effect.forever(Effect.andThen(turns, TestClock.adjust(step))))

/** {@link inTime}, with the milliseconds that it took. */
export const timed = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<readonly [A, number], E, R> =>
  Effect.flatMap(Clock.currentTimeMillis, (start) =>
    Effect.zip(
      inTime(effect),
      Effect.map(Clock.currentTimeMillis, (end) => end - start)
    )
  )

/** Runs an effect, and tells whether the event loop has had a turn meanwhile. */
export const takesTurn = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.suspend(() => {
    let hadTurn = false
    setImmediate(() => {
      hadTurn = true
    })
    return Effect.map(effect, (result) => ({ result, hadTurn }))
  })
