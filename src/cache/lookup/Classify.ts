/**
 * Turns a server's reply into a **verdict** for one call, which is a hit or a miss with its reason. An entry is a hit
 * only if it passes four checks, in this order:
 *
 * 1. This caller may use it (`EntryGuards.ts`).
 * 2. Its server has not missed a removal since it was loaded (`Trust.ts`).
 * 3. It is fresh, or stale and the call can reload it.
 * 4. It decodes (`Decoding.ts`).
 *
 * `unusable` makes the miss for an entry that exists. With `keepsEntry`, the load that follows does not replace it.
 */

import * as Effect from "effect/Effect"
import type { CommandError } from "../../core/backend/Backend.ts"
import { originOf } from "../../core/backend/ErrorOrigins.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import { type Found, holdsWrittenVersion, nothing } from "../entry/EntryFormat.ts"
import * as Freshness from "../entry/Freshness.ts"
import * as Gossip from "../partitions/Gossip.ts"
import type { Call } from "./Call.ts"
import * as Decoding from "./Decoding.ts"
import * as EntryGuards from "./EntryGuards.ts"
import { type Judged, type Miss, type Reply, reasonOfEnded, unusable } from "./LookupVerdict.ts"
import * as Trust from "./Trust.ts"

/** `random` is from 0 to 1, and decides whether a fresh value is refreshed ahead. */
export const of = <A, E, R>(call: Call<A, E, R>, key: string, reply: Reply, random = 1): Judged<A, E, R> => {
  if (reply._tag === "Found")
    return (EntryGuards.isSuspectInPartition(call, reply) ? afterGossip : ofEntry)(call, reply, random)
  if (reply._tag === "Error") return ofError(call, key, reply.error)
  const { compared, fence, isOutage, origin } = reply
  const reason = call.bypass ?? (isOutage === true ? "outage" : (call.isolation ?? "absent"))
  return { _tag: "Miss", key, reason, fence, origin, compared }
}

/**
 * In an outage, a `get` reports a miss instead of the error only in a `GhostDB.store` (`isTransparent`), since the
 * caller of another may take a miss to mean that no value exists.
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
  const refused = EntryGuards.missOf(call, found)
  if (refused !== undefined) return refused
  const now = call.caller.clock.currentTimeMillisUnsafe()
  const epoch = doubtfulEpochOf(call, found, now)
  if (epoch !== undefined) {
    const news = hasWaited ? undefined : Trust.catchUp(call, [found], now)
    if (news !== undefined)
      return Effect.flatMap(news, () => Eager.toEffect(ofEntry(call, found, random, /* hasWaited */ true)))
    if (Trust.mayHaveMissedRemoval(call, found, epoch)) return unusable(found, "invalidated")
  }
  return byFreshness(call, found, now, random)
}

/**
 * A server may miss removals, as by a restart from a snapshot. Such faults are numbered, and a loaded entry records the
 * last one before its load. This gives that number if another fault may have followed. An entry that was put is served
 * whatever its server has missed, and one that is a miss anyway needs no check.
 */
const doubtfulEpochOf = <A, E, R>(call: Call<A, E, R>, found: Found, now: number): number | undefined => {
  if (found.entry._tag !== "Success" || !found.entry.success.isLoaded || found.isInvalidated) return undefined
  const { faultEpoch = 0, expiresAt } = found.entry.success
  return Trust.isSurelyTrusted(call, found, faultEpoch, now) || expiresAt === nothing.expiresAt ? undefined : faultEpoch
}

const byFreshness = <A, E, R>(call: Call<A, E, R>, found: Found, now: number, random: number): Judged<A, E, R> => {
  const { asked, settings } = call
  const { method } = asked
  const reloads = method === "getOrElse" || method === "getOrElseMany"
  const freshness = Freshness.of(found, now, reloads ? settings : Freshness.withoutReloads, random)
  switch (freshness._tag) {
    case "Fresh":
      return Decoding.ofValue(call, found, "Hit", freshness.entry, freshness.isDue)
    case "Stale":
      return Decoding.ofValue(call, found, "Stale", freshness.entry, /* needsReload */ true)
    case "Failure":
      // `getOrElseMany` uses only failures that a batch has cached. The failure of a `getOrElse` often says that a row
      // is missing, and a batch would just leave that row out.
      return method === "getOrElse" || (method === "getOrElseMany" && freshness.entry.isOfLoader === true)
        ? Decoding.ofFailure(call, found, freshness.entry)
        : unusable(found, "negative")
    case "Absence":
      return method === "getOrElseMany" && settings.absenceLifetime > 0
        ? { _tag: "Absence", found }
        : unusable(found, "negative")
    case "Broken":
      return Decoding.undecodable(call, found, freshness.error)
    case "Expired": {
      const miss = unusable(found, reasonOfEnded(found), freshness.entry)
      // Stores with the option `version` keep their values side by side under one key. A store without it would
      // overwrite them all, so its load is not stored if one of them was put, and may have no other source.
      return call.entries.format.version === undefined && holdsWrittenVersion(found.json)
        ? { ...miss, keepsEntry: true }
        : miss
    }
  }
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
    Eager.toEffect(EntryGuards.isSuspectInPartition(call, found) ? miss : ofEntry(call, found, random))
  )
}
