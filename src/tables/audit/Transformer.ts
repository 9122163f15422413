/** Sees the statements of an effect, by the hook that Effect's SQL clients have for changing them. */
import type * as Statement from "@effect/sql/Statement"
import * as Effect from "effect/Effect"
import * as FiberRef from "effect/FiberRef"
import { globalValue } from "effect/GlobalValue"
import * as Option from "effect/Option"
import * as Traversals from "../../cache/context/Traversals.js"
import { transformerKey } from "../../core/runtime/EffectInternals.js"

/** This is `Statement.currentTransformer`, found by its key, so that a program with a driver needs no `@effect/sql`. */
export const current = /* @__PURE__ */ globalValue(transformerKey, () =>
  FiberRef.unsafeMake(Option.none<Statement.Statement.Transformer>())
)

/**
 * Calls `onStatement` for each SQL statement of an effect, after any transformer of the user's. In a batched traversal,
 * resolvers run outside the effect, and get the hook too.
 */
export const observe = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  onStatement: (text: string, parameters: ReadonlyArray<unknown>) => Effect.Effect<void>
): Effect.Effect<A, E, R> =>
  Traversals.apart(
    "statements",
    <B, F, S>(part: Effect.Effect<B, F, S>) =>
      Effect.locallyWith(part, current, (outer) =>
        Option.some<Statement.Statement.Transformer>((statement, ...rest) =>
          Effect.tap(Option.isSome(outer) ? outer.value(statement, ...rest) : Effect.succeed(statement), (final) =>
            onStatement(...final.compile())
          )
        )
      ),
    effect
  )
