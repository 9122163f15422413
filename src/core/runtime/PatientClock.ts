/**
 * Makes a test clock wait for the client's fibers. Effect's test clock moves two turns of the event loop after `adjust`
 * is called, and after a sleep it waits only for fibers that the sleeper resumes directly. A command takes a turn for
 * each fiber that it forks, so the clock would run past its deadline while the nodes are answering.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { TestClock } from "effect/testing/TestClock"

/** Lets other fibers run. The turns are counted, not timed, so that a test does the same on every machine. */
const turns = (count: number): Effect.Effect<void> =>
  count === 0 ? Effect.void : Effect.flatMap(Effect.yieldNow, () => turns(count - 1))

/**
 * How many turns the clock lets pass before it moves, and after a sleep. A command takes a few turns, and one more for
 * each 2,048 operations of a fiber.
 */
const patience = { beforeMoving: 200, afterSleep: 20 }

const patchedClocks = new WeakSet<Clock.Clock>()

const isTestClock = (clock: Clock.Clock): clock is TestClock => "adjust" in clock && "setTime" in clock

/**
 * Patches the test's own clock. Providing another clock from the client's layer would not do, since a test that hides
 * that layer with `Layer.provide` would not get it.
 */
export const awaitFibers: Effect.Effect<void> = Clock.clockWith((clock) =>
  Effect.sync(() => {
    if (!isTestClock(clock) || patchedClocks.has(clock)) return
    patchedClocks.add(clock)
    const [adjust, setTime, sleep] = [clock.adjust.bind(clock), clock.setTime.bind(clock), clock.sleep.bind(clock)]
    const patient: Pick<TestClock, "adjust" | "setTime" | "sleep"> = {
      adjust: (duration) => Effect.andThen(turns(patience.beforeMoving), adjust(duration)),
      setTime: (time) => Effect.andThen(turns(patience.beforeMoving), setTime(time)),
      // The fork keeps the test clock from moving on for `afterSleep` turns, because the clock waits for a fiber that a
      // sleeper forks when it wakes.
      sleep: (duration) => Effect.tap(sleep(duration), Effect.forkDetach(turns(patience.afterSleep)))
    }
    // A method that cannot be replaced stays as it is, where an assignment would throw.
    for (const [name, method] of Object.entries(patient)) Reflect.set(clock, name, method)
  })
)
