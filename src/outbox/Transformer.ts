/** Sees the statements of an effect, by the hook that Effect's SQL clients have for changing them. */
import * as Statement from "@effect/sql/Statement"
import * as Effect from "effect/Effect"
import * as FiberRef from "effect/FiberRef"
import * as Option from "effect/Option"
import type { Database } from "../cache/audit/Undeclared.js"
import * as Traversals from "../cache/context/Traversals.js"

/** A transformer of the user's runs first. In a batched traversal, resolvers run outside the effect, and get the hook too. */
export const observe: Database["observe"] = (effect, onStatement) =>
  Traversals.apart(
    "statements",
    <B, F, S>(part: Effect.Effect<B, F, S>) =>
      Effect.flatMap(FiberRef.get(Statement.currentTransformer), (outer) =>
        Statement.withTransformer(part, (statement, ...rest) =>
          Effect.tap(Option.isSome(outer) ? outer.value(statement, ...rest) : Effect.succeed(statement), (final) =>
            onStatement(...final.compile())
          )
        )
      ),
    effect
  )
