/** Keeps keys and values out of spans and logs, into which the messages of errors go. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as ParseResult from "effect/ParseResult"
import * as Predicate from "effect/Predicate"

/** Errors of the package whose messages hold a key. */
const withKey = new Set<unknown>(["KeyError", "LoadTimeout"])

/** Errors that {@link withoutValue} has changed. */
const changed = new WeakSet<object>()

/** Whether the message of the error holds a value, as that of a decoder does. */
const holdsValue = (error: unknown): boolean =>
  Predicate.isTagged(error, "ParseError") && Predicate.isObject(error) && !changed.has(error)

/**
 * The error of a decoder, whose message says what was expected and where, but not what was found: users log errors, and
 * their spans end with them. Its `issue` still has the value.
 */
export const withoutValue = (error: ParseResult.ParseError): ParseResult.ParseError => {
  if (changed.has(error)) return error
  changed.add(error)
  // Made when it is read: an error that counts as a miss needs no message.
  const text = () => ParseResult.parseError(error.issue).message.replace(/, (?:actual|got) .*$/gm, "")
  Object.defineProperty(error, "message", { get: text, configurable: true })
  Object.defineProperty(error, "toString", { value: text, configurable: true })
  return error
}

const holdsKey = (error: unknown): boolean =>
  Cause.isIllegalArgumentException(error) || (Predicate.hasProperty(error, "_tag") && withKey.has(error._tag))

/** Stands for an error whose message is not shown. */
class Withheld extends Error {
  constructor(error: unknown) {
    super("the message may hold a key or a value, and is not shown")
    this.name = Predicate.hasProperty(error, "_tag") ? String(error._tag) : "Error"
    this.stack = `${this.name}: ${this.message}`
  }
}

/** The text of a cause for a log: an error that holds a value is only named. */
export const pretty = (cause: Cause.Cause<unknown>): string => {
  const error = Cause.squash(cause)
  return holdsValue(error) ? "ParseError: a value does not match its schema, and is not shown" : Cause.pretty(cause)
}

/**
 * An effect with a span, which `inSpan` makes; what runs within the span goes through the guard. A tracer gets the
 * result with the end of a span: the guard keeps the value to itself, and all but the name of an error whose message
 * holds a key or a value.
 */
export const spanned = <A, E, R>(
  inSpan: (guard: (effect: Effect.Effect<A, E, R>) => Effect.Effect<void, E, R>) => Effect.Effect<void, E, R>
): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    let result: Exit.Exit<A, E> | undefined
    const guard = (effect: Effect.Effect<A, E, R>) =>
      Effect.matchCauseEffect(effect, {
        onFailure: (cause) => {
          result = Exit.failCause(cause)
          const error = Cause.squash(cause)
          return holdsValue(error) || holdsKey(error) ? Effect.die(new Withheld(error)) : result
        },
        onSuccess: (value) => {
          result = Exit.succeed(value)
          return Effect.void
        }
      })
    return Effect.matchCauseEffect(inSpan(guard), {
      onFailure: (cause) => result ?? Effect.failCause(cause),
      onSuccess: () => result ?? Effect.dieMessage("a span without its effect")
    })
  })
