/** Reports mistakes in the arguments of a call, mostly from untyped code. The message names the call and its line. */

import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import { illegal, kindOf, shown } from "./shown.ts"
import { shownKey } from "./shownKey.ts"
import { type ShortText, Ttl } from "./Ttl.ts"

/** The current stack trace, with up to 50 frames. The default of ten might show only this package's own frames. */
const stack = (): string => {
  // The cast is needed because only the types of Node.js declare `stackTraceLimit`, and the page of `ghostdb ui` is
  // compiled without them.
  const engine = Error as unknown as { stackTraceLimit: number }
  const limit = engine.stackTraceLimit
  engine.stackTraceLimit = 50
  const text = new Error().stack ?? ""
  engine.stackTraceLimit = limit
  return text
}

/**
 * The place in the user's code that has called the package, as ` at file:line:column`. It is the first stack frame
 * outside the package, whose code is either in separate modules or in the one file that Node.js loads.
 * The result is empty if the place is unknown, as in a program's own bundle.
 */
const callSite = (): string => {
  const [, own = "", ...frames] = stack()
    .split("\n")
    .filter((line) => /^\s+at /.test(line))
  const [, folder] = /([^\s(]+[\\/])(?:core[\\/]model[\\/]misuse\.|node[\\/]shared-)/.exec(own) ?? []
  const frame = folder === undefined ? undefined : frames.find((line) => !line.includes(folder))
  const [, file] = /^\s+at (?:.*\()?([^()]+:\d+:\d+)\)?$/.exec(frame ?? "") ?? []
  return file === undefined || file.startsWith("node:") || file.includes("node_modules") ? "" : ` at ${file}`
}

/** Returns a value that should be an effect. Throws on anything else, such as an `async` function's promise. */
export const effect = <A, E, R>(expected: string, value: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> => {
  if (Effect.isEffect(value)) return value
  const found = Predicate.isPromiseLike(value) ? "a promise: see Effect.promise" : kindOf(value)
  throw illegal(`${expected}, not ${found}`)
}

/** Runs `check`, and puts the call, its subject and its line in front of the message if an argument is invalid. */
const explained = <A>(call: string, subject: unknown, show: (subject: string) => string, check: () => A): A => {
  try {
    return check()
  } catch (error) {
    if (!Cause.isIllegalArgumentError(error)) throw error
    const of = typeof subject === "string" ? `${call} of ${show(subject)}` : call
    throw illegal(`${of}${callSite()}: ${error.message}`)
  }
}

/** Checks a call that defines something with a name, such as a store. */
export const named = <A>(call: string, name: unknown, check: () => A): A => explained(call, name, shown, check)

/** Checks a call on a key that makes an effect: an invalid argument is a defect of the effect. */
export const checked = <A, E, R>(
  call: string,
  key: unknown,
  make: () => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => {
  try {
    return explained(call, key, shownKey, make)
  } catch (error) {
    return Effect.die(error)
  }
}

/** Checks a TTL when a command is made, while its caller is on the stack. */
export const checkTtl = <A, E, R>(
  call: string,
  key: unknown,
  ttl: Ttl | ShortText,
  command: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  checked(call, key, () => {
    Ttl.toMillis(ttl)
    return command
  })

export const logWarnings = (warnings: ReadonlyArray<string>): Effect.Effect<void> =>
  Effect.forEach(warnings, (warning) => Effect.logWarning(warning), { discard: true })
