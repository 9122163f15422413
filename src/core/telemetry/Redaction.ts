/** Keeps keys and values out of spans and logs, which they could reach through the messages of errors. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import type * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import * as Tracer from "effect/Tracer"
import * as Fibers from "../runtime/Fibers.ts"
import * as SchemaMessages from "./SchemaMessages.ts"

const tagsOfErrorsWithKey = new Set<unknown>(["KeyError", "LoadTimeout"])

/** The flag is a property of the error itself, because Effect wraps the errors of spans. */
const mayShowValue = Symbol.for("effect-ghostdb/mayShowValue")

const flag = (error: object, value: boolean) =>
  Reflect.defineProperty(error, mayShowValue, { value, configurable: true })

/** Whether the message of the error may hold a value, as that of a decoder does. Tracers also show its `cause`. */
const holdsValue = (error: unknown, depth = 0): boolean => {
  if (!Predicate.isObject(error) || depth > 8) return false
  if (mayShowValue in error) return error[mayShowValue] === true
  return Predicate.isTagged(error, "SchemaError") || ("cause" in error && holdsValue(error.cause, depth + 1))
}

/**
 * Changes a decoder's error so that its message says what was expected and where, but not what was found, since users
 * log errors and spans record them. The error's `issue` still has the value.
 */
export const withoutValue = (error: Schema.SchemaError, ast: SchemaAST.AST): Schema.SchemaError => {
  flag(error, false)
  // The message is made when it is read, since an error that counts as a miss needs none.
  const text = () => SchemaMessages.of(error, ast)
  Object.defineProperty(error, "message", { get: text, configurable: true })
  Object.defineProperty(error, "toString", { value: text, configurable: true })
  return error
}

/**
 * Flags an exception from a schema's function as one that may quote its input, as those of `JSON.parse` do. The caller
 * still sees its message, but logs and spans do not show it.
 */
export const thrownBySchema = (defect: unknown): unknown => {
  if (Predicate.isObject(defect)) flag(defect, true)
  return defect
}

const holdsKey = (error: unknown): boolean =>
  Cause.isIllegalArgumentError(error) || (Predicate.hasProperty(error, "_tag") && tagsOfErrorsWithKey.has(error._tag))

const nameOf = (error: unknown): string =>
  Predicate.hasProperty(error, "_tag") ? String(error._tag) : error instanceof Error ? error.name : "Error"

class Withheld extends Error {
  constructor(error: unknown) {
    super("the message may hold a key or a value, and is not shown")
    this.name = nameOf(error)
    this.stack = `${this.name}: ${this.message}`
  }
}

const reasons = new WeakMap<object, string>()

/** Attaches a reason to an error whose message holds a value. A log shows the reason in place of the message. */
export const withReason = <E extends object>(error: E, reason: string): E => {
  reasons.set(error, reason)
  return error
}

/** The text of a cause for a log: an error that holds a value is only named, unless it has a reason. */
export const pretty = (cause: Cause.Cause<unknown>): string => {
  const error = Fibers.errorsOf(cause).find((error) => holdsValue(error))
  if (error === undefined) return Cause.pretty(cause)
  // The cast is safe, because `holdsValue` is true only for objects.
  return `${nameOf(error)}: ${reasons.get(error as object) ?? "a value does not match its schema, and is not shown"}`
}

/**
 * Logs a line without adding it to the current span as an event. It runs under an external span with the same ids, to
 * which a tracer adds no events.
 */
export const withoutSpanEvent = (log: Effect.Effect<void>): Effect.Effect<void> =>
  Effect.flatMap(Effect.serviceOption(Tracer.ParentSpan), (span) => {
    if (span._tag === "None") return log
    const { sampled, spanId, traceId } = span.value
    return Effect.withParentSpan(log, Tracer.externalSpan({ sampled, spanId, traceId }))
  })

/**
 * Runs an effect in a span without showing its result to the tracer. `inSpan` makes the span, and must pass the effect
 * through `guard`. A tracer gets the result when a span ends, so the guard holds back the value, and all but the name
 * of an error whose message holds a key or a value.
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
          const error = Fibers.errorsOf(cause).find((error) => holdsValue(error) || holdsKey(error))
          return error === undefined ? result : Effect.die(new Withheld(error))
        },
        onSuccess: (value) => {
          result = Exit.succeed(value)
          return Effect.void
        }
      })
    return Effect.matchCauseEffect(inSpan(guard), {
      onFailure: (cause) => result ?? Effect.failCause(cause),
      onSuccess: () => result ?? Effect.die(new Error("a span without its effect"))
    })
  })
