import * as Effect from "effect/Effect"
import type * as Result from "effect/Result"

/** The effect that succeeds or fails with a result. */
export const fromEither = <A, E>(result: Result.Result<A, E>): Effect.Effect<A, E> =>
  result._tag === "Failure" ? Effect.fail(result.failure) : Effect.succeed(result.success)
