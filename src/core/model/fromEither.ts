import * as Effect from "effect/Effect"
import type * as Either from "effect/Either"

/** The effect that succeeds or fails with a result. */
export const fromEither = <A, E>(result: Either.Either<A, E>): Effect.Effect<A, E> =>
  result._tag === "Left" ? Effect.fail(result.left) : Effect.succeed(result.right)
