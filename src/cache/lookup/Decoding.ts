/** The last step of a lookup: it decodes a usable entry with the store's schema, which gives a hit or a miss. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Schema from "effect/Schema"
import * as Eager from "../../core/runtime/Eager.ts"
import * as Frozen from "../codec/Frozen.ts"
import * as RoundTrip from "../codec/RoundTrip.ts"
import * as ValueCodec from "../codec/ValueCodec.ts"
import type { Entries } from "../entry/Entries.ts"
import type { Found, StoredEntry } from "../entry/EntryFormat.ts"
import type { Call } from "./Call.ts"
import { type Judged, type Miss, reasonOfOld, unusable, type Verdict } from "./LookupVerdict.ts"

/**
 * Unless the user has chosen what becomes of an entry that does not decode, it stays: it may be the only copy of
 * another program's value. A cached `RequestResolver` replaces it in any case.
 */
export const undecodable = <A, E, R>(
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
export const ofFailure = <A, E, R>(call: Call<A, E, R>, found: Found, { json }: StoredEntry): Judged<A, E, R> => {
  const { failures } = call.settings
  if (failures === undefined) return unusable(found, "negative")
  return Effect.mapEager(orNone(call, failures.decode(json)), (error) =>
    Option.isSome(error) ? { _tag: "Failure", found, error: error.value } : unusable(found, "undecodable")
  )
}

/** A value that was put under another schema counts only if this one drops nothing of it. */
export const ofValue = <A, E, R>(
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
 * `previous` is the value's entry if that needs a reload. If the value was invalidated with `keepStale` and the call
 * runs inside another load, that load would store it as part of a fresh value. So there it is a miss, and is only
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

/** If a near cache shares decoded values, this also saves the result in that cache's slot `decoded`. */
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

/** A `GhostDB.store` logs a decoding failure, since it reads only entries of its own schema, which ought to decode. */
const orNone = <A, E, R, B>({ backend, entries }: Call<A, E, R>, decoded: Effect.Effect<B, Schema.SchemaError, R>) =>
  ValueCodec.orNone(
    entries.isTransparent ? RoundTrip.warnIfUnreadable(backend.context, entries.name.text, decoded) : decoded
  )
