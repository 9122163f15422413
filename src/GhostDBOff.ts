/** The client that keeps no entries. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Warnings from "./cache/Warnings.ts"
import type { Backend, Entry, Read, Results } from "./core/backend/Backend.ts"
import * as Batch from "./core/backend/Batch.ts"
import { withMiddleware } from "./core/backend/Middleware.ts"
import * as ReservedKeys from "./core/backend/ReservedKeys.ts"
import * as Service from "./core/backend/Service.ts"
import { miss, type Written } from "./core/model/Answer.ts"
import type { DeleteResult } from "./core/model/GhostDBService.ts"
import { keyError } from "./core/model/keyError.ts"
import { type GhostDB, tag } from "./GhostDB.ts"
import * as Memory from "./GhostDBMemory.ts"

/**
 * Wraps the in-memory back end so that reads miss and writes store nothing. Only the counters of rate limits still
 * reach it, because a limit without them would let everything pass.
 */
const switchedOff = (memory: Backend): Backend => {
  const context = { ...memory.context, isOff: true, isMemory: false }
  const withWarning = <A, E>(command: Effect.Effect<A, E>) =>
    Effect.andThen(
      Effect.suspend(() => Warnings.localRateLimits(context)),
      command
    )
  const answer = <A>(keys: ReadonlyArray<string>, emptyAnswer: A, inMemory: () => Results<A>): Results<A> => {
    if (keys.some(ReservedKeys.isOfRateLimit)) return withWarning(inMemory())
    return Effect.succeed(
      keys.map(keyError).map((error) => (error === undefined ? Result.succeed(emptyAnswer) : Result.fail(error)))
    )
  }
  const store = (command: "put" | "add") => (entries: ReadonlyArray<Entry>) =>
    answer<Written>(
      entries.map(({ key }) => key),
      "NOT_STORED",
      () => memory[command](entries)
    )
  const getMany = (keys: ReadonlyArray<string>) => answer<Read>(keys, miss, () => memory.getMany(keys))
  const { count } = memory
  return withMiddleware(memory, {
    context,
    get: (key) => Batch.only(getMany([key])),
    getMany,
    put: store("put"),
    add: store("add"),
    delete: (keys) => answer<DeleteResult>(keys, "NOT_FOUND", () => memory.delete(keys)),
    fences: (keys) => Effect.succeed(keys.map(() => undefined)),
    holds: (fenced) => Effect.succeed(fenced.map(() => false)),
    release: () => Effect.void,
    count: count && ((key, request) => withWarning(count(key, request)))
  })
}

/**
 * No cache: every read of a store runs its load, and every write answers `NOT_STORED`. Rate limits still hold, but each
 * process counts for itself, and the log says so once.
 *
 * @category layers
 * @since 0.4.0
 */
export const GhostDBOff: Layer.Layer<GhostDB> = Layer.effect(
  tag,
  Effect.map(Memory.make({}), (memory) => Service.make(switchedOff(Service.backendOf(memory))))
)
