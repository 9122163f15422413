/**
 * The first step of a lookup: it turns a server's reply into a **verdict** for one call, which is a hit or a miss with
 * its reason, and decodes the entry of a hit.
 *
 * A **loaded** entry comes from a load, so in doubt it is a miss. A **written** one was put by the program, may have no
 * other source, and is mostly served. `found.compared` has the tags that the entry was checked against.
 *
 * A call has an `isolation` if it must not use loaded entries: it is in a transaction, or its tenant is in doubt. A
 * **transparent** store, which `GhostDB.store` makes, hides the cache: its reads fail only if their loads do.
 *
 * An entry's envelope says whether it was loaded. For plain JSON, which has none, `entries.origins` guesses that from
 * the store's options (`declared`) and its use so far, and `PlainCopies` has checksums of what this client has loaded.
 * `areCopies` is the user's word that even written values are in the database, and `isOnlyCopy` that not even loaded
 * ones are. `unusable` makes the miss for an entry that exists. With `keepsEntry`, the load that follows is not stored.
 */

import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import type { CommandError } from "../../core/backend/Backend.ts"
import { originOf } from "../../core/backend/ErrorOrigins.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import * as Frozen from "../codec/Frozen.ts"
import * as RoundTrip from "../codec/RoundTrip.ts"
import * as ValueCodec from "../codec/ValueCodec.ts"
import * as Changes from "../context/Changes.ts"
import * as Databases from "../entry/Databases.ts"
import type { Entries } from "../entry/Entries.ts"
import { type Found, holdsWrittenVersion, isNothing, nothing, type StoredEntry } from "../entry/EntryFormat.ts"
import * as Freshness from "../entry/Freshness.ts"
import * as Gossip from "../partitions/Gossip.ts"
import * as MissedWrites from "../partitions/MissedWrites.ts"
import * as PlainCopies from "../partitions/PlainCopies.ts"
import type { MissReason } from "../stats/Reasons.ts"
import * as TableTagPrefix from "../tags/TableTagPrefix.ts"
import * as TagState from "../tags/TagState.ts"
import type { Call, OwnWrites } from "./Call.ts"
import * as Caller from "./Caller.ts"
import { type Miss, type Reply, reasonOfOld, unusable, type Verdict } from "./LookupVerdict.ts"
import * as Trust from "./Trust.ts"

type Judged<A, E, R> = Eager.Maybe<Verdict<A, E>, R>

/** `random` is from 0 to 1, and decides whether a fresh value is refreshed ahead. */
export const of = <A, E, R>(call: Call<A, E, R>, key: string, reply: Reply, random = 1): Judged<A, E, R> => {
  if (reply._tag === "Found") return (isSuspectInPartition(call, reply) ? afterGossip : ofEntry)(call, reply, random)
  if (reply._tag === "Error") return ofError(call, key, reply.error)
  const { compared, fence, isOutage, origin } = reply
  // `bypass` is set if the call acts as if the store were empty, and says why.
  const reason = call.bypass ?? (isOutage === true ? "outage" : (call.isolation ?? "absent"))
  return { _tag: "Miss", key, reason, fence, origin, compared }
}

/**
 * The verdict for a lookup that has failed. In an outage, a `get` reports a miss instead of the error only in a
 * transparent store, since the caller of another may take a miss to mean that no value exists.
 */
export const ofError = <A, E, R>(
  { asked, entries, settings }: Call<A, E, R>,
  key: string,
  error: CommandError
): Miss<never> => {
  if (error._tag === "KeyError") return { _tag: "Miss", key, reason: "key", error }
  const hidesOutage = settings.onOutage === "run" && (asked.method !== "get" || entries.isTransparent)
  return {
    _tag: "Miss",
    key,
    reason: "outage",
    outage: error,
    origin: originOf(error),
    error: hidesOutage ? undefined : error
  }
}

const ofEntry = <A, E, R>(call: Call<A, E, R>, found: Found, random: number, hasWaited = false): Judged<A, E, R> => {
  const { asked, backend, caller, settings } = call
  if (call.isolation !== undefined && isSurelyLoaded(call, found)) return unusable(found, call.isolation)
  if (caller.driverTransaction !== undefined && mayHideWrite(call, found))
    return { ...unusable(found, "transaction"), keepsEntry: true }
  if (call.ownWrites !== undefined && isBeingChanged(call, call.ownWrites, found)) return unusable(found, "invalidated")
  const databases = Result.isSuccess(found.entry) ? found.entry.success.databases : undefined
  // An entry from another database on the same cache is a miss, and the load does not get it as the previous value.
  if (databases !== undefined && Databases.isForeign(backend.context, databases, found.isInvalidated))
    return unusable(found, reasonOfEnded({ ...found, isInvalidated: true }))
  // An `Outbox.query` may now declare rows whose tags an older entry lacks, so that the entry has missed their changes.
  if (
    found.entry._tag === "Success" &&
    settings.query?.isCovered(found.entry.success.tags, asked.idOf(found.key)) === false
  )
    return unusable(found, "version")
  const { method } = asked
  const reloads = method === "getOrElse" || method === "getOrElseMany"
  const now = caller.clock.currentTimeMillisUnsafe()
  // A server may miss removals, as by a restart from a snapshot. Such faults are numbered, and `faultEpoch` is the last
  // one before the entry's load. If another may have followed, the call waits for news of faults once, and then checks
  // whether one concerns this entry. A written entry is served whatever its server has missed.
  if (found.entry._tag === "Success" && found.entry.success.isLoaded && !found.isInvalidated) {
    const { faultEpoch = 0, expiresAt } = found.entry.success
    if (!Trust.isSurelyTrusted(call, found, faultEpoch, now) && expiresAt !== nothing.expiresAt) {
      const news = hasWaited ? undefined : Trust.catchUp(call, [found], now)
      if (news !== undefined) return Effect.flatMap(news, () => Eager.toEffect(ofEntry(call, found, random, true)))
      if (Trust.mayHaveMissedRemoval(call, found, faultEpoch)) return unusable(found, "invalidated")
    }
  }
  const freshness = Freshness.of(found, now, reloads ? settings : Freshness.withoutReloads, random)
  switch (freshness._tag) {
    case "Fresh":
      return ofValue(call, found, "Hit", freshness.entry, freshness.isDue)
    case "Stale":
      return ofValue(call, found, "Stale", freshness.entry, true)
    case "Failure":
      // `getOrElseMany` uses only failures that a loader has cached. The failure of a `getOrElse` often says that a row
      // is missing, and a loader would just leave that row out.
      return method === "getOrElse" || (method === "getOrElseMany" && freshness.entry.isOfLoader === true)
        ? ofFailure(call, found, freshness.entry)
        : unusable(found, "negative")
    case "Absence":
      return method === "getOrElseMany" && settings.absenceLifetime > 0
        ? { _tag: "Absence", found }
        : unusable(found, "negative")
    case "Broken":
      return undecodable(call, found, freshness.error)
    case "Expired": {
      const miss = unusable(found, reasonOfEnded(found), freshness.entry)
      // Stores with the option `version` keep their values side by side under one key. A store without it would
      // overwrite them all, so its load is not stored if one of them was written, and may have no other source.
      return call.entries.format.version === undefined && holdsWrittenVersion(found.json)
        ? { ...miss, keepsEntry: true }
        : miss
    }
  }
}

/** Whether a load can bring an entry back. Plain JSON has no flag for that, and in doubt counts as written. */
const isSurelyLoaded = <A, E, R>({ backend, caller, entries }: Call<A, E, R>, { entry, json, key }: Found): boolean => {
  if (Result.isFailure(entry)) return false
  // A written copy of a row would hide a transaction's write as a loaded one does.
  if (entries.areCopies === true && caller.driverTransaction !== undefined) return true
  if (entries.format.hasEnvelope) return entry.success.isLoaded
  // `beforeRead` gives a test of whether this JSON comes from a load of this client.
  return entries.origins.declared === true || PlainCopies.beforeRead(backend.context, [key])(key, json)
}

/**
 * Whether an entry may be older than a write of the caller's transaction. Such an entry is a miss but is not replaced,
 * since it is right again after a rollback. `shared` has the tags that all entries of a large batch have in common.
 */
const mayHideWrite = <A, E, R>(call: Call<A, E, R>, found: Found): boolean => {
  const entry = found.compared?.entry
  const tagKeys = () => [...(entry?.tagKeys ?? []), ...(entry?.shared?.tagKeys ?? [])]
  return Caller.mayMissWrite(call.caller, call.entries, tagKeys) && isSurelyLoaded(call, found)
}

/**
 * Whether an entry was loaded from data that the caller is changing, as inside `invalidating`: `ownWrites` has those
 * keys and tags. A written entry is served all the same.
 */
const isBeingChanged = <A, E, R>(call: Call<A, E, R>, ownWrites: OwnWrites, found: Found): boolean => {
  const { compared, entry, key } = found
  const { areCopies, format, origins } = call.entries
  if (
    Result.isFailure(entry) ||
    !(format.hasEnvelope ? entry.success.isLoaded || areCopies === true : origins.areLoaded)
  )
    return false
  const keys = [key, ...(compared?.entry?.tagKeys ?? []), ...call.tagKeysOf(key, [])]
  // An entry depends on another key through a small version entry, and `versionedKeyOf` gives that other key. `side`
  // makes a tenant's writes count for a reader without a tenant, and the reverse, where they invalidate its entries.
  const isAffected = (keys: ReadonlyArray<string>) =>
    keys.some((one) => Changes.include(ownWrites.changes, KeyVersion.versionedKeyOf(one), ownWrites.side))
  const shared = compared?.entry?.shared
  if (shared === undefined) return isAffected(keys)
  ownWrites.bySharedKeys ??= new Map()
  return isAffected(keys) || ownWrites.bySharedKeys.getOrInsertComputed(shared.tagKeys, isAffected)
}

/** Whether a loaded entry may have missed a write by a client that reaches other nodes than this one does. */
const isSuspectInPartition = <A, E, R>({ backend: { context }, entries }: Call<A, E, R>, found: Found): boolean => {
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

/**
 * An entry that is suspect in a partition is a miss, unless the clients' next exchange about unreachable nodes (gossip)
 * clears it. If this lookup has just found a node dead, the other clients may not reach it either, and then none of
 * them has written there.
 */
const afterGossip = <A, E, R>(call: Call<A, E, R>, found: Found, random: number): Judged<A, E, R> => {
  const miss = unusable(found, "outage")
  const wait = Gossip.beforeRead(call.backend.context, call.entries.settings.readTimeout)
  if (wait === undefined) return miss
  return Effect.flatMap(wait, () =>
    Eager.toEffect(isSuspectInPartition(call, found) ? miss : ofEntry(call, found, random))
  )
}

/** Why an entry that has expired or was invalidated is a miss. */
export const reasonOfEnded = (found: Found): MissReason => {
  const { compared, entry } = found
  // The placeholder `nothing` is a failure that has long expired. A repeated removal leaves it, and it also stands for
  // a key that has only other schema versions.
  if (Result.isSuccess(entry) && entry.success._tag === "Failure" && entry.success.expiresAt === nothing.expiresAt)
    return isNothing(found.json) ? "absent" : "version"
  const isUnreachable = (key: string) => {
    const state = compared?.states.get(key)
    return state?._tag === "Unknown" && state.error?._tag === "NoMoreServers"
  }
  // While a table's invalidation is still outstanding, lookups give its tags the state `unknown`, with no error.
  const isUnapplied = (key: string) => compared?.states.get(key) === TagState.unknown && TableTagPrefix.isKey(key)
  const tagKeys = found.isInvalidated ? (compared?.entry?.tagKeys ?? []) : []
  if (tagKeys.some(isUnreachable)) return "outage"
  return tagKeys.some(isUnapplied) ? "unapplied" : reasonOfOld(found)
}

/**
 * Unless the user has chosen what becomes of an entry that does not decode, it stays: it may be the only copy of
 * another program's value. A resolver replaces it in any case.
 */
const undecodable = <A, E, R>(
  { asked, settings }: Call<A, E, R>,
  found: Found,
  error: Schema.SchemaError
): Miss<never> => {
  const miss = unusable(found, "undecodable")
  if (settings.onDecodeError === "miss") return miss
  const loads = asked.method === "getOrElse" || asked.method === "getOrElseMany"
  return loads && settings.onDecodeError === undefined ? { ...miss, keepsEntry: true } : { ...miss, error }
}

/** A cached failure that does not decode is a miss, since the effect will give a new failure. */
const ofFailure = <A, E, R>(call: Call<A, E, R>, found: Found, { json }: StoredEntry): Judged<A, E, R> => {
  const { failures } = call.settings
  if (failures === undefined) return unusable(found, "negative")
  return Effect.mapEager(orNone(call, failures.decode(json)), (error) =>
    Option.isSome(error) ? { _tag: "Failure", found, error: error.value } : unusable(found, "undecodable")
  )
}

const ofValue = <A, E, R>(
  call: Call<A, E, R>,
  found: Found,
  _tag: "Hit" | "Stale",
  entry: StoredEntry,
  needsReload: boolean
): Judged<A, E, R> => {
  const reloaded = needsReload ? entry : undefined
  if (entry.isOfOtherVersion === true) {
    const decoded = call.entries.decodeStrictly(entry.json)
    return Effect.mapEager(ValueCodec.orNone(decoded), (value) =>
      Option.isSome(value) ? served(call, found, _tag, value.value, reloaded) : unusable(found, "version")
    )
  }
  const { decoded: slot } = found
  // A near cache may keep a decoded value in `slot`, whose `store` is the decoder that made it. If that is this store's
  // decoder, the value has the store's type.
  if (slot?.store === call.entries.decode) return served(call, found, _tag, slot.value as A, reloaded)
  const decoded = decode(call.entries, found, entry)
  if (Eager.isSuccess(decoded)) return served(call, found, _tag, decoded.value, reloaded)
  const onSuccess = (value: A) => served(call, found, _tag, value, reloaded)
  return call.settings.onDecodeError !== "miss"
    ? Effect.match(decoded, { onSuccess, onFailure: (error) => undecodable(call, found, error) })
    : Effect.map(orNone(call, decoded), (value) =>
        Option.isSome(value) ? onSuccess(value.value) : unusable(found, "undecodable")
      )
}

/**
 * Serves a value. `previous` is its entry if that needs a reload. If the value was invalidated with `keepStale` and the
 * call runs inside another load, that load would store it as part of a fresh value. So there it is a miss, and is only
 * `kept` as a fallback for a reload that fails.
 */
const served = <A, E, R>(
  { caller }: Call<A, E, R>,
  found: Found,
  _tag: "Hit" | "Stale",
  value: A,
  previous: StoredEntry | undefined
): Verdict<A, E> =>
  previous === undefined || caller.loads.length === 0 || reasonOfOld(found) === "expired"
    ? { _tag, found, value, previous }
    : { ...unusable(found, "invalidated", previous), kept: { found, value, since: previous.expiresAt } }

/** Decodes a value. If a near cache shares decoded values, it also saves the result in that cache's slot `decoded`. */
const decode = <A, R>(
  entries: Entries<A, R>,
  { decoded }: Found,
  { json }: StoredEntry
): Effect.Effect<A, Schema.SchemaError, R> => {
  const value = entries.decode(json)
  // A schema that runs effects may decode differently for each caller, so only a value that is there at once is shared.
  if (decoded !== undefined && Eager.isSuccess(value) && Frozen.freeze(value.value) && decoded.makeRoom(value.value))
    Object.assign(decoded, { store: entries.decode, value: value.value })
  return value
}

/**
 * Turns a decoding failure into `None`. A transparent store also logs it, since such a store reads
 * only entries of its own schema version, which ought to decode.
 */
const orNone = <A, E, R, B>({ backend, entries }: Call<A, E, R>, decoded: Effect.Effect<B, Schema.SchemaError, R>) =>
  ValueCodec.orNone(
    entries.isTransparent ? RoundTrip.warnIfUnreadable(backend.context, entries.name.text, decoded) : decoded
  )
