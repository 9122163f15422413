/**
 * Moves Effect's test clock sleep by sleep. Before each step, all work ends that needs no time, including that on
 * sockets. The clock itself waits only for the fibers that it has woken.
 */
import * as timers from "node:timers/promises"
import { Duration, Effect } from "effect"
import * as TestClock from "effect/testing/TestClock"

export * from "effect/testing/TestClock"

/** The most turns that fibers get in one round. Otherwise a fiber that never waits would stop the clock. */
const patience = 1000

/** Effect's scheduler runs fibers in immediates. */
const hasReadyFibers = () => process.getActiveResourcesInfo().includes("Immediate")

let turn: Promise<void> | undefined

/** Concurrent tests share one immediate. Otherwise each would take those of the others for ready fibers. */
const nextTurn = () =>
  (turn ??= timers.setImmediate().then(() => {
    turn = undefined
  }))

/** Takes three rounds of the event loop's timers. In each, fibers run until they wait. */
const settle = Effect.promise(async () => {
  for (let round = 0; round < 3; round++) {
    await timers.setTimeout(0)
    for (let turns = 0; turns < patience && hasReadyFibers(); turns++) await nextTurn()
  }
})

const sleepsOf = (clock: TestClock.TestClock) => clock.stateUnsafe().sleeps.map(([end]) => end)

const move = (endOf: (now: number) => number) =>
  TestClock.testClockWith(
    Effect.fnUntraced(function* (clock) {
      const end = endOf(clock.currentTimeMillisUnsafe())
      while (true) {
        yield* settle
        const [next] = sleepsOf(clock)
        if (next === undefined || next > end) break
        yield* clock.setTime(next)
      }
      yield* clock.setTime(end)
    })
  )

export const adjust = (duration: Duration.Input) => move((now) => now + Duration.toMillis(duration))

export const setTime = (timestamp: number) => move(() => timestamp)

/** The times at which sleeping fibers will wake. */
export const sleeps = TestClock.testClockWith((clock) => Effect.sync(() => sleepsOf(clock)))
