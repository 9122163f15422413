/** Stops the real time, in which the outbox waits, for tests of one module whose neighbours are fakes. */
import { setImmediate } from "node:timers/promises"
import { Effect } from "effect"
import { vi } from "vitest"

/** Lets all fibers and promises go on until they wait for a timer, or for the test. */
export const turns = async () => {
  for (let turn = 0; turn < 20; turn++) await setImmediate()
}

/** Until the scope closes, timers and the monotonic clock move only by {@link pass}. It gives the clock's spy. */
export const stopTime = Effect.acquireRelease(
  Effect.sync(() => {
    const [real, start] = [process.hrtime, process.hrtime.bigint()]
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "hrtime"] })
    const fake = process.hrtime
    // Effect has kept the real function.
    return vi.spyOn(real, "bigint").mockImplementation(() => start + fake.bigint())
  }),
  (spy) =>
    Effect.sync(() => {
      vi.useRealTimers()
      spy.mockRestore()
    })
)

/** Lets so many milliseconds pass, and all fibers go on after each timer. */
export const pass = (millis = 0) =>
  Effect.promise(async () => {
    let hasPassed = false
    await turns()
    setTimeout(() => {
      hasPassed = true
    }, millis)
    while (!hasPassed) {
      vi.advanceTimersToNextTimer()
      await turns()
    }
  })

/** Starts an effect. The result has its `value` or its `error` once it has ended. */
export const started = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.gen(function* () {
    const outcome: { value?: A; error?: E } = {}
    const record = (member: "value" | "error") => (result: unknown) => Object.assign(outcome, { [member]: result })
    yield* Effect.forkDetach(Effect.match(effect, { onSuccess: record("value"), onFailure: record("error") }))
    yield* pass()
    return outcome
  })

/** A call of a fake that gets its answer when the test says so. `calls` has each call's `answer` and `fail`. */
export const held = <A extends object>(calls: Array<object>, call: A) =>
  Effect.flatten(
    Effect.promise(
      () =>
        new Promise<Effect.Effect<unknown, unknown>>((resolve) => {
          const end = (result: Effect.Effect<unknown, unknown>) =>
            Effect.suspend(() => {
              resolve(result)
              return pass()
            })
          calls.push({
            ...call,
            answer: (value: unknown) => end(Effect.succeed(value)),
            fail: (error: unknown) => end(Effect.fail(error))
          })
        })
    )
  )
