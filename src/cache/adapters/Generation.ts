/**
 * The generation of an adapter's store: a version like a tag's, which every entry records. There is only one for each
 * store, so it has no TTL. No two generations are alike, so removing it invalidates all entries.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Backend, CommandError, Read } from "../../core/backend/Backend.js"
import * as Batch from "../../core/backend/Batch.js"
import * as TagState from "../tags/TagState.js"
import * as TagVersions from "../tags/TagVersions.js"

/** The generation that a read has found, if any. */
export const of = (read: Read): string | undefined => {
  const state = read._tag === "Hit" ? TagState.fromJson(read.value) : undefined
  return state?._tag === "Version" ? state.id : undefined
}

/** The current generation, or a new one if there is none. Of several that are made at once, one wins. */
export const readOrMake = (backend: Backend, key: string): Effect.Effect<string, CommandError> =>
  Effect.gen(function* () {
    const read = yield* backend.get(key)
    const current = of(read)
    if (current !== undefined) return current
    const now = yield* Clock.currentTimeMillis
    const version = TagState.expired(TagState.unknown, now, Infinity)
    const entry = TagVersions.entryOf(key, version, now)
    if ((yield* Batch.only(backend.add([entry]))) === "STORED") return version.id
    // Another process has just made one, or the reply was lost. Otherwise the stored value is not a version.
    const other = of(yield* backend.get(key, { fresh: true }))
    return other ?? (yield* Effect.as(Batch.only(backend.put([entry])), version.id))
  })
