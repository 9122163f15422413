/**
 * Removes the entries that a load can bring back, and leaves the values that were put, which may have no other source.
 * An entry's **envelope**, the JSON around its value, has a flag if it was loaded. `writtenIn` gives what is left of a
 * key's JSON without the loaded parts, and `Sparing.remove` removes only those parts.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, KeyResult, Read } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as JsonValue from "../../core/model/JsonValue.ts"
import { envelopes, nothing } from "../entry/EntryFormat.ts"
import * as PlainCopies from "../partitions/PlainCopies.ts"
import * as Sparing from "../removals/Sparing.ts"

/** Which entries of a store can be loaded again: all, those with the flag, or the plain JSON of this client's loads. */
export type Reloadable = "all" | "flagged" | "plain"

/** Removes the loaded entries of keys, and keeps their running loads from storing. */
type Remove = (backend: Backend, keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<KeyResult<unknown>>>

/** The `add` of this entry stores nothing. If the key has no entry, it makes the server refuse its running loads. */
const emptyEntry = (key: string) => ({ key, value: nothing, ttl: 0 })

/** `envelopesOf` tells what was loaded from what was put. Most keys have no entry, and need only one `add`. */
const removeLoaded = Effect.fnUntraced(function* (
  backend: Backend,
  keys: ReadonlyArray<string>,
  envelopesOf: (key: string) => Sparing.Envelopes
) {
  const added = Batch.zip(keys, yield* backend.add(keys.map(emptyEntry)))
  const results = new Map<string, KeyResult<unknown>>(added)
  const occupied = [...added].flatMap(([key, one]) => (Result.isSuccess(one) && one.success !== "STORED" ? key : []))
  if (occupied.length === 0) return [...results.values()]
  // The keys to remove, each with what its removal spares: here every value that was put, however old.
  const toRemove = new Map<string, Sparing.Spare>()
  // A key with only a put value is left alone. Even a removal that spares the value counts as a write, and would
  // keep a running `refresh` of it from storing.
  for (const [key, read] of Batch.zip(occupied, yield* backend.getMany(occupied, { fresh: true }))) {
    const envelopes = envelopesOf(key)
    if (Result.isFailure(read)) results.set(key, read)
    else if (mayBeLoaded(read.success, envelopes)) toRemove.set(key, { since: Sparing.allWritten, envelopes })
  }
  const removed = yield* Sparing.remove(backend, [...toRemove.keys()], toRemove)
  for (const [key, result] of Batch.zip(toRemove.keys(), removed)) results.set(key, result)
  return [...results.values()]
})

/** Whether a key that has refused the `add` may hold a loaded entry, or have a running load. */
const mayBeLoaded = (read: Read, { writtenIn }: Sparing.Envelopes): boolean =>
  read._tag === "Miss" || !JsonValue.isSame(writtenIn(read.value), read.value)

/** Plain JSON is not flagged as loaded, so it is removed only if it is what this client has loaded. */
const removePlain: Remove = (backend, keys) =>
  PlainCopies.duringRemoval(backend.context, keys, (isLoaded) =>
    removeLoaded(backend, keys, (key) => ({
      ...envelopes,
      writtenIn: (json) => (isLoaded(key, json) ? undefined : json)
    }))
  )

export const removers: Record<Reloadable, Remove> = {
  all: (backend, keys) => backend.delete(keys),
  flagged: (backend, keys) => removeLoaded(backend, keys, () => envelopes),
  plain: removePlain
}
