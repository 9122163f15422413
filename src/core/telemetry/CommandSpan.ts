/** Runs the commands that a client sends to a cache server, such as `get`, in tracing spans. */
import * as Effect from "effect/Effect"
import type * as Result from "effect/Result"
import type * as Tracer from "effect/Tracer"
import * as Redaction from "./Redaction.ts"

type Attributes = Readonly<Record<string, unknown>>

/** The span attribute that says that the server is a GhostDB node. */
export const ghostdb: Attributes = { "db.system.name": "ghostdb" }

/**
 * Runs a command in a span that shows no key or value. A tracer gets an effect's result when its span ends, so `guard`
 * hides the value, and the message of an error that may quote one. `Redaction.spanned` returns the real result.
 */
const spanned = <A, E>(
  server: Attributes,
  operation: string,
  attributes: Attributes,
  run: (span: Tracer.Span) => Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  Redaction.spanned((guard) =>
    Effect.useSpan(
      `ghostdb ${operation}`,
      { kind: "client", attributes: { ...server, "db.operation.name": operation, ...attributes } },
      (span) => guard(run(span))
    )
  )

/**
 * Runs a command in a span, whose `error.type` is the tag of the command's error. `server` has the attributes of the
 * system that runs the command.
 */
export const one = <A, E extends { readonly _tag: string }>(
  server: Attributes,
  operation: string,
  attributes: Attributes,
  run: (span: Tracer.Span) => Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  spanned(server, operation, attributes, (span) =>
    Effect.tapError(run(span), ({ _tag }) => Effect.sync(() => span.attribute("error.type", _tag)))
  )

/** Runs a command on many keys in one span, whose `error.type` is that of the first key that failed. */
export const many = <A, E extends { readonly _tag: string }>(
  server: Attributes,
  operation: string,
  keys: ReadonlyArray<string>,
  run: (span: Tracer.Span) => Effect.Effect<Array<Result.Result<A, E>>>
): Effect.Effect<Array<Result.Result<A, E>>> =>
  spanned(server, operation, { "db.operation.batch.size": keys.length }, (span) =>
    Effect.map(run(span), (results) => {
      const failed = results.find((result) => result._tag === "Failure")
      if (failed !== undefined) span.attribute("error.type", failed.failure._tag)
      return results
    })
  )
