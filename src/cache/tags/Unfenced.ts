/**
 * Each tag has a **version**, a small entry that `expireTags` replaces to end all the tag's entries. Some writes must
 * end only the loaded entries, and spare those that were put, which may have no other source. For that, a client reads
 * the version and writes it back with a changed field, its **generation**. On a server without conditional writes
 * (fences), that could undo an expiry which comes in between. This file prevents that:
 *
 * 1. A client takes the version's lock, leaves a flag, reads the version, and writes it back with its generation.
 * 2. Another client expires the tag in between, and then looks for the flag.
 * 3. It finds one, so it takes the lock, expires the tag again, and removes the flag.
 *
 * If step 2 finds no flag, the expiry is safe: either step 1 has not read the version yet, and will read the new one,
 * or a third client has done step 3 since.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, CommandError } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as FailOpen from "../../core/backend/FailOpen.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Lock from "../flight/Lock.ts"

const flagOf = (key: string): string => ReservedKeys.lock(`marked:${key}`)

/** A flag lasts this many seconds, which is far longer than any expiry takes. */
const flagLife = 600

/**
 * Runs work of at most three commands under the lock of a version. It is the lock that loads use, but no other process
 * can do this work, so `lookup` finds nothing. An outage fails the work, even if the client fails open.
 */
const locked = <A>(backend: Backend, key: string, work: Effect.Effect<A, CommandError>) => {
  const lease = 3 * backend.context.deadline
  return Lock.withLock({
    backend: FailOpen.strict(backend),
    key,
    options: { ...Lock.resolve({}), lease, wait: 2 * lease },
    lookup: Effect.succeedNone,
    compute: () => work,
    onOutage: Effect.fail
  })
}

/** Step 1: takes the lock, leaves the flag, and runs `write`, which reads the version and writes it back. */
export const withoutUndoing = <A>(
  backend: Backend,
  key: string,
  write: Effect.Effect<A, CommandError>
): Effect.Effect<A, CommandError> => {
  const flag = Batch.only(backend.put([{ key: flagOf(key), value: true, ttl: flagLife }], { strict: true }))
  return locked(backend, key, Effect.andThen(flag, write))
}

/** Steps 2 and 3, after an expiry of the versions under `keys`: repeats it by `expire` for each that has a flag. */
export const afterExpiry = Effect.fnUntraced(function* (
  backend: Backend,
  keys: ReadonlyArray<string>,
  strict: boolean | undefined,
  expire: (key: string) => Effect.Effect<unknown, CommandError>
): Effect.fn.Return<void, CommandError> {
  const exposed = keys.filter((key) => backend.mayLackFences?.(key) === true)
  if (exposed.length === 0) return
  const flags = yield* Effect.fromResult(
    Result.all(yield* backend.getMany(exposed.map(flagOf), { fresh: true, strict }))
  )
  const again = (key: string) => locked(backend, key, Effect.andThen(expire(key), backend.delete([flagOf(key)])))
  const flagged = exposed.filter((_, at) => flags[at]?._tag === "Hit")
  yield* Effect.forEach(flagged, again, { concurrency: "unbounded", discard: true })
})
