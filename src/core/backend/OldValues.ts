/**
 * Cleans up after a `put` that has not stored its value, as when that is too large. The key's previous value is then
 * known to be outdated, so it is deleted.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Written } from "../model/Answer.ts"
import type { Backend, CommandError, KeyResult } from "./Backend.ts"
import * as Batch from "./Batch.ts"

/**
 * Whether a `put` has left an old value. A back end that fails open answers `NOT_STORED` in an outage, where a removal
 * would only wait a second time.
 */
export const isLeft = ({ failsOpen }: Backend, answer: KeyResult<Written>): boolean =>
  Result.isSuccess(answer) && (answer.success === "TOO_LARGE" || (answer.success === "NOT_STORED" && !failsOpen))

/** Removes the keys at these indexes. The failure of a removal takes the place of its key's result. */
export const remove = <A, E>(
  backend: Backend,
  keys: ReadonlyArray<string>,
  indexes: ReadonlyArray<number>,
  results: ReadonlyArray<Result.Result<A, E>>
): Effect.Effect<ReadonlyArray<Result.Result<A, E | CommandError>>> =>
  indexes.length === 0
    ? Effect.succeed(results)
    : Effect.map(backend.delete(indexes.map((at) => keys[at] ?? "")), (removed) => {
        const byIndex = Batch.zip(indexes, removed)
        return results.map((result, at) => {
          const removal = byIndex.get(at)
          return removal?._tag === "Failure" ? Result.fail(removal.failure) : result
        })
      })
