/** Runs the commands that a client sends to a cache server, such as `get`, in tracing spans. */
import * as Effect from "effect/Effect"
import type * as Result from "effect/Result"
import type * as Tracer from "effect/Tracer"
import * as Redaction from "./Redaction.ts"

type Attributes = Readonly<Record<string, unknown>>

export const ghostdb: Attributes = { "db.system.name": "ghostdb" }

/** Runs a command in a span that shows no key or value. `server` has the attributes of the system that runs it. */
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
