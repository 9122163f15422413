/**
 * Checks whether the entries that a read has found are still valid. An entry records a version for each thing that can
 * invalidate it: its tags, the clearable `stores` that it was made from, and the `inner` keys that its load has read.
 * All are checked alike, as tags, by comparing them with the versions that the server has now.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, KeyResult, Miss } from "../../core/backend/Backend.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as BatchRecords from "../tags/BatchRecords.ts"
import * as SeenVersions from "../tags/SeenVersions.ts"
import type * as TagVersions from "../tags/TagVersions.ts"
import type { Found, Missed } from "./EntryFormat.ts"

interface Store {
  readonly tagKeys: (tags: ReadonlyArray<string>) => ReadonlyArray<string>
}

/** All versions that an entry has recorded, in one list. It is undefined if nothing can invalidate the entry. */
export const of = (store: Store, found: Found | Miss): SeenVersions.Tagged | undefined => {
  if (found._tag === "Miss" || Result.isFailure(found.entry)) return undefined
  const { batch, expiresAt, inner, isLoaded, loadedAt, seen, stores, tags, writtenAt } = found.entry.success
  const tagKeys = store.tagKeys(tags)
  if (stores === undefined && inner === undefined && batch === undefined)
    return tagKeys.length === 0 ? undefined : { expiresAt, isLoaded, loadedAt, seen, tagKeys, writtenAt }
  // `expiresAt` serves only entries that record no version, and `writtenAt` only spares a value that was put from a
  // repeated expiry. An entry that gets here records versions, and has a source from which it can be loaded again.
  return {
    batch,
    isLoaded,
    loadedAt,
    seen: [...tagKeys.map((_, at) => seen[at]), ...Object.values(stores ?? {}), ...Object.values(inner ?? {})],
    tagKeys: [
      ...tagKeys,
      ...Object.keys(stores ?? {}).map(ReservedKeys.prefix),
      ...Object.keys(inner ?? {}).map(KeyVersion.of)
    ]
  }
}

/**
 * `SeenVersions.check` for entries that were loaded in one batch. The versions that they all have are stored once, in a
 * separate record on the server. An entry whose record is gone is invalid.
 */
const checkWithRecords: typeof SeenVersions.check = (backend, entries, known, fresh) =>
  Effect.flatMap(BatchRecords.read(backend, entries, fresh), (records) => {
    const whole = entries.map((entry, at) => ({ ...entry, shared: records[at] && Result.getOrUndefined(records[at]) }))
    return Effect.map(SeenVersions.check(backend, whole, known, fresh), (validities) =>
      validities.map((validity, at) => {
        const record = records[at]
        if (record === undefined || whole[at]?.shared !== undefined) return validity
        return Result.flatMap(record, () => Result.map(validity, (one) => ({ ...one, isInvalidated: true })))
      })
    )
  })

/** Sets `isInvalidated` and `staleSince` of the found entries. It reads the versions that are not `known` yet. */
export const check = (
  backend: Backend,
  store: Store,
  results: ReadonlyArray<KeyResult<Found | Missed>>,
  known?: TagVersions.States,
  fresh?: boolean
): Effect.Effect<ReadonlyArray<KeyResult<Found | Missed>>> => {
  const tagged = results.map((result) => (Result.isSuccess(result) ? of(store, result.success) : undefined))
  const toCheck = tagged.filter((one) => one !== undefined)
  if (toCheck.length === 0) return Effect.succeed(results)
  const checked = toCheck.some(({ batch }) => batch !== undefined)
    ? checkWithRecords(backend, toCheck, known, fresh)
    : SeenVersions.check(backend, toCheck, known, fresh)
  return Effect.mapEager(checked, (validities) => {
    let next = 0
    return results.map((result, at) => {
      const validity = tagged[at] === undefined ? undefined : validities[next++]
      if (validity === undefined || result._tag === "Failure" || result.success._tag === "Miss") return result
      if (validity._tag === "Failure") return Result.fail(validity.failure)
      const { decoded, entry, json, key, origin } = result.success
      const { compared, isInvalidated, staleSince } = validity.success
      return Result.succeed({ _tag: "Found", key, json, entry, origin, decoded, compared, isInvalidated, staleSince })
    })
  })
}
