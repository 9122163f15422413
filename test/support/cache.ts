import { setImmediate } from "node:timers/promises"
import { Effect, Latch } from "effect"

/** An effect that counts its runs. Once its gate is open, it succeeds with the number of runs. */
export const counter = Effect.gen(function* () {
  const gate = yield* Latch.make(true)
  const state = { runs: 0, interrupted: 0 }
  const effect = Effect.suspend(() => {
    const run = ++state.runs
    return Effect.onInterrupt(gate.whenOpen(Effect.succeed(run)), () => Effect.sync(() => state.interrupted++))
  })
  return { ...gate, state, effect }
})

/** Turns of the event loop. Fibers need one for each time that they yield. */
const turns = 100

/** Lets other fibers run until all of them are done or wait for the clock. */
export const settle = Effect.promise(async () => {
  for (let turn = 0; turn < turns; turn++) await setImmediate()
})

export const all = { concurrency: "unbounded" } as const

/** The value of an effect, or else its error. */
export const valueOrError = <A, E, R>(self: Effect.Effect<A, E, R>) => Effect.catch(self, Effect.succeed)
