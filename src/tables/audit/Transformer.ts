/**
 * Observes the SQL statements that an effect sends, through the hook that Effect's SQL clients have for transforming
 * statements. The hook is a reference in the context, which a batch takes from its first request.
 */
import * as Effect from "effect/Effect"
import * as Statement from "effect/sql/Statement"

/** Runs an effect, and calls `onStatement` for each statement that it sends. A transformer of the user's runs first. */
export const observe = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  onStatement: (text: string, parameters: ReadonlyArray<unknown>) => Effect.Effect<void>
): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => {
    const outer = fiber.getRef(Statement.CurrentTransformer)
    return Effect.provideService(effect, Statement.CurrentTransformer, (statement, ...rest) =>
      Effect.tap(outer?.(statement, ...rest) ?? Effect.succeed(statement), (final) => onStatement(...final.compile()))
    )
  })
