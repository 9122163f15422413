/** The spans of commands. */
import * as Effect from "effect/Effect"
import type * as Either from "effect/Either"
import type * as Tracer from "effect/Tracer"
import * as Redaction from "./Redaction.js"

type Attributes = Readonly<Record<string, unknown>>

/** Nodes of GhostDB, as spans name them. */
export const ghostdb: Attributes = { "db.system.name": "ghostdb" }

const spanned = <A, E>(
  server: Attributes,
  operation: string,
  attributes: Attributes,
  run: (span: Tracer.Span) => Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  Redaction.spanned((guard) =>
    Effect.useSpan(
      `ghostdb ${operation}`,
      {
        kind: "client",
        captureStackTrace: false,
        attributes: { ...server, "db.operation.name": operation, ...attributes }
      },
      (span) => guard(run(span))
    )
  )

/** A command with a span, which names its error. `server` says what runs it. */
export const one = <A, E extends { readonly _tag: string }>(
  server: Attributes,
  operation: string,
  attributes: Attributes,
  run: (span: Tracer.Span) => Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  spanned(server, operation, attributes, (span) =>
    Effect.tapError(run(span), ({ _tag }) => Effect.sync(() => span.attribute("error.type", _tag)))
  )

/** A command on many keys, likewise: the error is that of the first key that has one. */
export const many = <A, E extends { readonly _tag: string }>(
  server: Attributes,
  operation: string,
  keys: ReadonlyArray<string>,
  run: (span: Tracer.Span) => Effect.Effect<Array<Either.Either<A, E>>>
): Effect.Effect<Array<Either.Either<A, E>>> =>
  spanned(server, operation, { "db.operation.batch.size": keys.length }, (span) =>
    Effect.map(run(span), (results) => {
      const failed = results.find((result) => result._tag === "Left")
      if (failed !== undefined) span.attribute("error.type", failed.left._tag)
      return results
    })
  )
