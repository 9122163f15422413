/**
 * If a load reads another cached key, its entry records that key's **version**: a small entry on the server, without
 * which it is invalid. So a write of the key must remove the version. This package's nodes and its scripts on Redis do
 * that themselves. This file sends the removal for the other servers.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, CommandError, KeyResult, Results, WriteOptions } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { type AfterWrite, hooksOf } from "../../core/backend/Middleware.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as TagVersions from "./TagVersions.ts"

/** The keys of a write that a server has carried out. */
export const writtenAmong = (keys: ReadonlyArray<string>, results: ReadonlyArray<KeyResult<string>>): Array<string> =>
  keys.filter((_, at) => {
    const answer = results[at] && Result.getOrUndefined(results[at])
    return answer === "STORED" || answer === "REMOVED" || answer === "NOT_FOUND"
  })

/**
 * Follows a write of `keys` that has given `results`. `left` are the keys among them whose versions the server has left
 * in place. It removes those versions, and returns `results`, in which a key whose version cannot be removed now counts
 * as failed, so that its removal is retried.
 */
export const remove = <A>(
  backend: Backend,
  left: ReadonlyArray<string>,
  keys: ReadonlyArray<string>,
  options: WriteOptions | undefined,
  results: ReadonlyArray<KeyResult<A>>
): Results<A> => {
  if (left.length === 0) return Effect.succeed(results)
  const { beneathWrapper, onDropped, startedAt, strict } = options ?? {}
  const removal = backend.delete(left.map(KeyVersion.of), { beneathWrapper, onDropped, startedAt, strict })
  return Effect.map(removal, (all) => {
    const removed = Batch.zip(left, all)
    return results.map((result, at) => {
      const own = removed.get(keys[at] ?? "")
      return own?._tag === "Failure" ? Result.fail(own.failure) : result
    })
  })
}

/**
 * Removes the versions that a server has left in place. This must come after the write. If it came first, a load
 * between the two would make a new version, and still read the old entry.
 */
const removeLeft: AfterWrite = (backend, keys, options, results) => {
  const isLeft = (key: string) => ReservedKeys.mayHaveVersion(key) && backend.leavesVersion?.(key) === true
  return remove(backend, writtenAmong(keys, results).filter(isLeft), keys, options, results)
}

/** Makes all later writes of a client call `removeLeft`. A program with only plain commands never pays for that. */
export const removeOnWrites = (context: ClientContext): void => {
  hooksOf(context).afterWrite ??= removeLeft
}

/** Makes stale the entries that were computed from a key, after that key's own value has been made stale. */
export const makeStale = Effect.fnUntraced(function* (
  backend: Backend,
  key: string
): Effect.fn.Return<void, CommandError> {
  const version = KeyVersion.of(key)
  const states = yield* TagVersions.read(backend, [version], /* fresh */ true)
  if (states.get(version)?._tag !== "Missing") yield* TagVersions.expire(backend, [version], /* keepStale */ true)
})
