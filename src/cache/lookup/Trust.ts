/**
 * Checks whether a loaded entry may have missed a removal because its server has, as after a restart from a snapshot.
 * Each such fault begins a **fault epoch**, and an entry records the latest one at its load. It is a miss if a later
 * epoch concerns its key or its tags. `core/backend/FaultEpochs.ts` keeps the epochs.
 */
import * as Effect from "effect/Effect"
import type { Located } from "../../core/backend/Backend.ts"
import { isElsewhere } from "../../core/backend/ErrorOrigins.ts"
import type { FaultEpochs } from "../../core/backend/FaultEpochs.ts"
import type { Found } from "../entry/EntryFormat.ts"
import * as NodeKeeper from "../epochs/NodeKeeper.ts"
import type { Access, Call } from "./Call.ts"

type Reader<A, R> = Pick<Access<A, R>, "backend" | "entries">

/** The fault epochs of each client that holds one of the keys. A user's wrapper may send keys to other clients. */
const epochsOf = <A, R>(
  { backend, entries }: Reader<A, R>,
  keys: ReadonlyArray<Located>
): ReadonlyArray<FaultEpochs> => {
  // Plain JSON has no room for an epoch.
  if (!entries.format.hasEnvelope) return []
  const all = [backend.context]
  for (const { origin } of keys)
    for (const { backend } of origin?.places ?? []) if (!all.includes(backend.context)) all.push(backend.context)
  return all.map((context) => NodeKeeper.use(context)).filter((epochs) => epochs !== undefined)
}

/** The fast check of a hit: no fault has followed the entry's load, and no news of faults is due. */
export const isSurelyTrusted = <A, R>(
  { backend }: Reader<A, R>,
  { origin }: Found,
  faultEpoch: number,
  now: number
): boolean => origin === undefined && backend.context.faultEpochs?.isTrusted(faultEpoch, now) !== false

/** Gives an effect if the caller must first wait for news of faults, which it does for its `readTimeout` at most. */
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
  if (call.entries.isOnlyCopy === true && entry._tag === "Success" && entry.success._tag === "Value") return false
  const keys = () => [key, ...(compared?.entry?.tagKeys ?? []), ...call.tagKeysOf(key, [])]
  // Any fault counts behind a user's wrapper that renames keys, since the tags' places are unknown. So it does for the
  // entry of a batch load that has read many cached keys, which are not worth a search.
  const anyFaultCounts = isElsewhere(origin?.name) || compared?.entry?.shared !== undefined
  return epochsOf(call, [found]).some((one) => one.mayHaveMissedRemoval(faultEpoch, anyFaultCounts ? undefined : keys))
}
