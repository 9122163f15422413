/**
 * Checks whether a loaded entry may be one that was removed. A server can miss or forget a removal, as in a failover or
 * a restart from a snapshot. Each such **fault** begins a **fault epoch**, a rising number, and an entry records the
 * latest epoch at its load. The entry is a miss if a later fault concerns its key or its tags. Each client has a copy
 * of the epochs (`core/backend/FaultEpochs.ts`), which it **syncs** with the servers from time to time.
 */
import * as Effect from "effect/Effect"
import type { Located } from "../../core/backend/Backend.ts"
import { isElsewhere } from "../../core/backend/ErrorOrigins.ts"
import type { FaultEpochs } from "../../core/backend/FaultEpochs.ts"
import type { Found } from "../entry/EntryFormat.ts"
import * as NodeKeeper from "../epochs/NodeKeeper.ts"
import type { Access, Call } from "./Call.ts"

type Reader<A, R> = Pick<Access<A, R>, "backend" | "entries">

/**
 * The fault epochs of each client that holds one of the keys. A user's wrapper around the service may send a key to
 * other clients. The key then has an `origin`, whose `places` list the clients that were asked.
 */
const epochsOf = <A, R>(
  { backend, entries }: Reader<A, R>,
  keys: ReadonlyArray<Located>
): ReadonlyArray<FaultEpochs> => {
  // An entry of plain JSON has no room for an epoch.
  if (!entries.format.hasEnvelope) return []
  const all = [backend.context]
  for (const { origin } of keys)
    for (const { backend } of origin?.places ?? []) if (!all.includes(backend.context)) all.push(backend.context)
  // `use` gives a client's fault epochs, and starts to track them at the first call.
  return all.map((context) => NodeKeeper.use(context)).filter((epochs) => epochs !== undefined)
}

/** The fast check of a hit: no wrapper was involved, no fault has followed the entry's load, and no sync is due. */
export const isSurelyTrusted = <A, R>(
  { backend }: Reader<A, R>,
  { origin }: Found,
  faultEpoch: number,
  now: number
): boolean => origin === undefined && backend.context.faultEpochs?.isTrusted(faultEpoch, now) !== false

/**
 * Starts the syncs that are due. If a client's copy of the epochs is too old to rely on, it gives an effect that waits
 * for the sync, for the store's `readTimeout` at most.
 */
export const catchUp = <A, R>(
  reader: Reader<A, R>,
  keys: ReadonlyArray<Located>,
  now: number
): Effect.Effect<unknown> | undefined => {
  const waits = epochsOf(reader, keys).flatMap((faultEpochs) => faultEpochs.catchUp(now) ?? [])
  return waits.length === 0 ? undefined : Effect.timeoutOption(Effect.all(waits), reader.entries.settings.readTimeout)
}

/** The fault epoch of a load of these keys that is about to read its source. */
export const epochOf = <A, R>(reader: Reader<A, R>, keys: ReadonlyArray<Located>): number =>
  Math.max(0, ...epochsOf(reader, keys).map(({ latest }) => latest))

/** Whether an entry, or the version of one of its tags, may have missed a removal since its fault epoch. */
export const mayHaveMissedRemoval = <A, E, R>(call: Call<A, E, R>, found: Found, faultEpoch: number): boolean => {
  const { compared, entry, key, origin } = found
  // The user has said that this store's values live only in the cache, so a miss would lose the value.
  if (call.entries.isOnlyCopy === true && entry._tag === "Success" && entry.success._tag === "Value") return false
  const keys = () => [key, ...(compared?.entry?.tagKeys ?? []), ...call.tagKeysOf(key, [])]
  // Usually only a fault that concerns one of `keys` counts, but in two cases any fault does. If a user's wrapper has
  // sent the read to another key or client (`isElsewhere`), it is unknown where the tags' versions are. If the entry is
  // of a batch load that has read many cached keys (`shared`), those are too many to be worth a search.
  const anyFaultCounts = isElsewhere(origin?.name) || compared?.entry?.shared !== undefined
  return epochsOf(call, [found]).some((one) => one.mayHaveMissedRemoval(faultEpoch, anyFaultCounts ? undefined : keys))
}
