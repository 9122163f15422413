/**
 * The generation of an adapter's store is an id that every entry records, and an entry is valid only while that id is
 * current. It is stored like a tag's version, but without a TTL, since each store has only one. No id is used twice, so
 * removing the generation invalidates all entries.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TagState from "../cache/tags/TagState.ts"
import * as TagVersions from "../cache/tags/TagVersions.ts"
import type { Backend, CommandError, Read } from "../core/backend/Backend.ts"
import * as Batch from "../core/backend/Batch.ts"

export const of = (read: Read): string | undefined => {
  const state = read._tag === "Hit" ? TagState.fromJson(read.value) : undefined
  return state?._tag === "Version" ? state.id : undefined
}

/** The current generation, or a new one if there is none. Of several that are made at once, one wins. */
export const readOrMake = Effect.fnUntraced(function* (
  backend: Backend,
  key: string
): Effect.fn.Return<string, CommandError> {
  const read = yield* backend.get(key)
  const current = of(read)
  if (current !== undefined) return current
  const now = yield* Clock.currentTimeMillis
  // Each retry of a write sends a new id, since the earlier one may have been stored and removed meanwhile. So the id
  // that was stored is known only after a single attempt.
  let attempts = 0
  const nextVersion = (before: TagState.TagState) => {
    attempts++
    return TagState.expired(before, now, Infinity)
  }
  const options = { valueForRetry: TagVersions.retryingWith(nextVersion) }
  const readStored = Effect.map(backend.get(key, { fresh: true }), of)
  const first = nextVersion(TagState.unknown)
  const added = yield* Batch.only(backend.add([TagVersions.entryOf(key, first, now)], options))
  if (added === "STORED" && attempts === 1) return first.id
  // Another process has just made a generation, or the server has that of any attempt. If there is still none, the key
  // was cleared or holds some other value, which is overwritten.
  const other = yield* readStored
  if (other !== undefined) return other
  attempts = 0
  const second = nextVersion(first)
  yield* Batch.only(backend.put([TagVersions.entryOf(key, second, now)], options))
  return attempts === 1 ? second.id : ((yield* readStored) ?? second.id)
})
