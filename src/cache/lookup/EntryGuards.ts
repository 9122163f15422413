/**
 * The reasons for which one caller must not use an entry that may be valid for others. Most concern only **loaded**
 * entries, which a load can bring back. An entry that was **put** may have no other source, and is mostly served. An
 * **envelope**, the JSON around a value, says which it is. **Plain JSON** is the bare value, so the options must tell:
 * `transactional: true` sets `areCopies` (of database rows), and `false` sets `isOnlyCopy` (the cache alone has them).
 * `origins.declared` is that option, or else true for a store without `put`.
 * `found.compared.entry.tagKeys` has the keys of the versions that an entry depends on. If a batch of 50 pages has read
 * 100 cached users, the users' are listed only once, in the `shared` of all 50 entries.
 */
import * as Result from "effect/Result"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as Changes from "../context/Changes.ts"
import * as Databases from "../entry/Databases.ts"
import type { Found } from "../entry/EntryFormat.ts"
import * as MissedWrites from "../partitions/MissedWrites.ts"
import * as PlainCopies from "../partitions/PlainCopies.ts"
import type { Call, OwnWrites } from "./Call.ts"
import * as Caller from "./Caller.ts"
import { type Miss, reasonOfEnded, unusable } from "./LookupVerdict.ts"

export const missOf = <A, E, R>(call: Call<A, E, R>, found: Found): Miss<never> | undefined => {
  // `isolation` is set, to the reason for the miss, if the caller is surely in a transaction or its tenant is in doubt.
  if (call.isolation !== undefined && isSurelyLoaded(call, found)) return unusable(found, call.isolation)
  // The caller may be in a transaction. The entry is not replaced, since it is right again after a rollback.
  if (call.caller.driverTransaction !== undefined && mayHideWrite(call, found))
    return { ...unusable(found, "transaction"), keepsEntry: true }
  if (call.ownWrites !== undefined && isBeingChanged(call, call.ownWrites, found)) return unusable(found, "invalidated")
  if (Result.isFailure(found.entry)) return undefined
  const { databases, tags } = found.entry.success
  // An entry from another database on the same cache is a miss, and the load does not get it as the previous value.
  if (databases !== undefined && Databases.isForeign(call.backend.context, databases, found.isInvalidated))
    return unusable(found, reasonOfEnded({ ...found, isInvalidated: true }))
  // A newer version of an `Outbox.query` may declare rows whose tags the entry lacks, so that it missed their changes.
  const lacksDeclaredRows = call.settings.query?.isCovered(tags, call.asked.idOf(found.key)) === false
  return lacksDeclaredRows ? unusable(found, "version") : undefined
}

/** Whether a load can bring an entry back. Plain JSON has no flag for that, and in doubt counts as put. */
const isSurelyLoaded = <A, E, R>({ backend, caller, entries }: Call<A, E, R>, { entry, json, key }: Found): boolean => {
  if (Result.isFailure(entry)) return false
  // If the user has said that all values are copies of rows, one that was put would hide a transaction's write too.
  if (entries.areCopies === true && caller.driverTransaction !== undefined) return true
  if (entries.format.hasEnvelope) return entry.success.isLoaded
  // `beforeRead` gives a test of whether this client has loaded that very JSON, by the checksums that it has kept.
  return entries.origins.declared === true || PlainCopies.beforeRead(backend.context, [key])(key, json)
}

const mayHideWrite = <A, E, R>(call: Call<A, E, R>, found: Found): boolean => {
  const entry = found.compared?.entry
  const tagKeys = () => [...(entry?.tagKeys ?? []), ...(entry?.shared?.tagKeys ?? [])]
  return Caller.mayMissWrite(call.caller, call.entries, tagKeys) && isSurelyLoaded(call, found)
}

/** Whether an entry was loaded from keys or tags that the caller is changing, as in the write of an `invalidating`. */
const isBeingChanged = <A, E, R>(call: Call<A, E, R>, ownWrites: OwnWrites, found: Found): boolean => {
  const { compared, entry, key } = found
  const { areCopies, format, origins } = call.entries
  if (Result.isFailure(entry)) return false
  // Unlike `isSurelyLoaded`, this accepts a guess: without `declared`, that this process has loaded and never put.
  const hasSource = format.hasEnvelope ? entry.success.isLoaded || areCopies === true : origins.areLoaded
  if (!hasSource) return false
  const keys = [key, ...(compared?.entry?.tagKeys ?? []), ...call.tagKeysOf(key, [])]
  // `versionedKeyOf` turns the key of a version into the cached key that it stands for. With the `side` "outside",
  // Acme's write of `user:7` also counts for the `user:7` without a tenant, and with "tenant", the reverse.
  const isAffected = (keys: ReadonlyArray<string>) =>
    keys.some((one) => Changes.include(ownWrites.changes, KeyVersion.versionedKeyOf(one), ownWrites.side))
  const shared = compared?.entry?.shared
  if (shared === undefined) return isAffected(keys)
  ownWrites.bySharedKeys ??= new Map()
  return isAffected(keys) || ownWrites.bySharedKeys.getOrInsertComputed(shared.tagKeys, isAffected)
}

/** Whether a loaded entry may have missed a write by a client that reaches other nodes than this one does. */
export const isSuspectInPartition = <A, E, R>(
  { backend: { context }, entries }: Call<A, E, R>,
  found: Found
): boolean => {
  if (Result.isFailure(found.entry) || entries.isOnlyCopy === true) return false
  const entry = found.entry.success
  const tagKeys = found.compared?.entry?.tagKeys
  const shared = found.compared?.entry?.shared
  if (shared !== undefined && MissedWrites.mayHaveMissedWrite(context, found, shared.tagKeys, entry)) return true
  if (entries.format.hasEnvelope)
    return entry.isLoaded && MissedWrites.mayHaveMissedWrite(context, found, tagKeys, entry)
  return PlainCopies.isOfAffectedLoad(context, found.key, found.json, (loaded) =>
    MissedWrites.mayHaveMissedWrite(context, found, tagKeys, loaded)
  )
}
