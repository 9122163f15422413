/** Waits for a condition, in real time whatever the test's clock. A wait that is in vain says what it has awaited. */
import { existsSync, readFileSync } from "node:fs"
import { setTimeout as sleep, setImmediate as turn } from "node:timers/promises"
import { inspect } from "node:util"
import { Effect } from "effect"

/** The limit only catches hangs. It lies below the timeout of a test, which would not say what was awaited. */
const limitSeconds = 90

/** An error whose stack begins at the call of `wait`, so that the runner shows that place. */
const callOf = (wait: (...args: never) => unknown) => {
  const call = new Error()
  Error.captureStackTrace(call, wait)
  return call
}

const framesOf = ({ stack = "" }: Error) => stack.split("\n").slice(1)

/** The source line of a call, which stands for a condition that has no description. */
const lineOf = (call: Error) => {
  const [, file = "", line] = /(\/[^(]*):(\d+):\d+\)?$/.exec(framesOf(call)[0] ?? "") ?? []
  return existsSync(file) ? readFileSync(file, "utf8").split("\n")[Number(line) - 1]?.trim() : "a condition"
}

/** The attempts run in the caller's fiber, and the limit is checked between them, so none is interrupted. */
const repeat = <A, E, R>(
  call: Error,
  attempt: Effect.Effect<A, E, R>,
  isWanted: (result: A) => boolean,
  pause: (attempts: number) => Promise<void>,
  describe: (last: A) => string | undefined
): Effect.Effect<A, E, R> =>
  Effect.gen(function* () {
    const end = performance.now() + 1000 * limitSeconds
    for (let attempts = 1; ; attempts++) {
      const result = yield* attempt
      if (isWanted(result)) return result
      if (performance.now() > end) {
        const error = new Error(`not within ${limitSeconds} seconds: ${describe(result)}`)
        error.stack = [`${error}`, ...framesOf(call)].join("\n")
        return yield* Effect.die(error)
      }
      yield* Effect.promise(() => pause(attempts))
    }
  })

type Condition<E, R> = Effect.Effect<boolean, E, R> | (() => boolean)

/**
 * Waits until a condition holds. A function is checked in each turn of the event loop at first, and then every
 * millisecond. An effect may ask a server, so it is repeated only every 10 ms.
 */
export const until = <E = never, R = never>(
  ...args: [condition: Condition<E, R>] | [what: string, condition: Condition<E, R>]
): Effect.Effect<void, E, R> => {
  const [what, condition] = args.length === 2 ? args : [undefined, args[0]]
  const call = callOf(until)
  const isFunction = typeof condition === "function"
  const pause = (attempts: number) => (!isFunction ? sleep(10) : attempts <= 100 ? turn() : sleep(1))
  const describe = () => what ?? lineOf(call)
  return Effect.asVoid(repeat(call, isFunction ? Effect.sync(condition) : condition, Boolean, pause, describe))
}

/** Repeats an effect every 20 ms until its result is as wanted, and gives that result. A failure shows the last one. */
export const poll = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  isWanted: (result: A) => boolean,
  what?: string
): Effect.Effect<A, E, R> => {
  const describe = (last: A) => `${what ?? isWanted}; the last result was ${inspect(last)}`
  return repeat(callOf(poll), effect, isWanted, () => sleep(20), describe)
}
