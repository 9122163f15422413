/**
 * Chooses what comes next for a key of a `getOrElse`, after its lookup and after its load. Callers share either as a
 * **flight**, which its **leader** has started. `Read.ts` takes the steps. If a caller runs inside other entries'
 * loads, those inherit the **ingredient** of its value: its tags, their versions, and whether it is stale.
 *
 * - A **stale** value is the answer while it is reloaded in the background.
 * - A **kept** value was invalidated with `keepStale`, and the caller runs inside another entry's load, which would
 *   store it as part of a fresh value. So it is reloaded first, and is the answer only if that fails.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as JsonValue from "../../core/model/JsonValue.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Flight, Joined } from "../flight/Flight.ts"
import { type Loaded, type LoadResult, type LookupError, replacesStale } from "../load/LoadSource.ts"
import * as Reload from "../load/Reload.ts"
import * as ReloadPauses from "../load/ReloadPauses.ts"
import * as Lookup from "../lookup/Lookup.ts"
import { type Kept, type Missing, type Reply, reasonOfOld, unusable, type Verdict } from "../lookup/LookupVerdict.ts"
import { LoadTimeout } from "../options/LoadTimeout.ts"
import * as EnclosingLoads from "../tags/EnclosingLoads.ts"
import type { Reader } from "./Reader.ts"

/**
 * What the caller, a `Reader`, does next. `Ask` looks the key up. `Judge` turns a lookup's reply into a **verdict**: a
 * hit, a stale value, a miss, or a cached failure or absence. `Load` loads the key, and `Wait` waits for a flight.
 */
export type Step<A, E> =
  | { readonly _tag: "Ask" }
  | { readonly _tag: "Judge"; readonly replied: Lookup.Replied }
  | { readonly _tag: "Load"; readonly missing: Missing }
  | { readonly _tag: "Wait"; readonly awaited: Awaited<A> }
  /** An answer without an `exit` says that the key has no value. */
  | { readonly _tag: "Answer"; readonly exit?: Exit.Exit<A, E | LookupError> }

/**
 * This effect gives the next step. It has usually succeeded already, and `Eager.valueOf` then takes the step without
 * running it. A fiber that ran an effect for each of many keys would have to yield, and fall behind other callers.
 */
export type Next<A, E, R> = Effect.Effect<Step<A, E>, never, R>

export interface Awaited<A> extends Joined {
  /** The caller stops waiting at this time of the monotonic clock. */
  readonly until: number
  /** True if the caller has joined the flight in place of asking for the key itself. */
  readonly skipsLookup?: boolean
  /** This old value is the answer unless a new one comes in time. */
  readonly stale?: { readonly value: A }
}

export const askStep = { _tag: "Ask" } as const

export const answer = <A, E>(exit: Exit.Exit<A, E | LookupError>): Next<A, E, never> =>
  Effect.succeed({ _tag: "Answer", exit })

const noValue: Next<never, never, never> = Effect.succeed({ _tag: "Answer" })

// After a verdict

export const afterVerdict = <A, E, R>(reader: Reader<A, E, R>, key: string, verdict: Verdict<A, E>): Next<A, E, R> => {
  // Any reply but an outage replaces the kept value that the caller remembers, which may have been invalidated since.
  if (verdict._tag !== "Miss" || verdict.outage === undefined) reader.kept?.delete(key)
  if (verdict._tag === "Absence") return noValue
  if (verdict._tag === "Failure") return answer(Exit.fail(verdict.error))
  if (verdict._tag === "Miss") {
    if (verdict.error !== undefined) return failure(reader, key, Cause.fail(verdict.error))
    if (verdict.kept === undefined) return Effect.succeed({ _tag: "Load", missing: verdict })
    // Reloads pause after one has failed, to spare a source that is in trouble.
    if (ReloadPauses.isPaused(reader, verdict)) return fallBack(reader, verdict.kept)
    reader.kept = (reader.kept ?? new Map()).set(key, verdict.kept)
    return Effect.succeed({ _tag: "Load", missing: { ...verdict, isReload: true } })
  }
  // A value with `previous` is due for a reload, unless a load has replaced it since it was read.
  const { found, previous, value } = verdict
  if (previous === undefined || found.isReplaced === true) return answer(Exit.succeed(value))
  // A reload takes a miss, which `unusable` makes of the old entry.
  const old = { ...unusable(found, reasonOfOld(found)), previous }
  if (ReloadPauses.isPaused(reader, old)) return answer(Exit.succeed(value))
  const { soft } = reader.settings
  return Effect.flatMap(Reload.joinOrStart(reader, old), (joined): Next<A, E, R> => {
    // The caller waits until `timeout.soft` at most. A `Hit` is only reloaded ahead of its expiry, so nobody waits.
    if (joined === undefined || verdict._tag === "Hit" || soft === 0) return answer(Exit.succeed(value))
    const until = joined.flight.startedAt + soft
    if (until <= Fibers.now(reader.caller.clock)) {
      reader.flights.leave(reader, joined.flight)
      return answer(Exit.succeed(value))
    }
    return Effect.succeed({ _tag: "Wait", awaited: { ...joined, until, stale: verdict } })
  })
}

export const failure = <A, E, R>(
  reader: Reader<A, E, R>,
  key: string,
  cause: Cause.Cause<E | LookupError>
): Next<A, E, R> => {
  const kept = reader.kept?.get(key)
  return kept === undefined ? answer(Exit.failCause(cause)) : fallBack(reader, kept)
}

/** Answers with a kept value. The loads around the caller inherit its tags, and are stale `since` the same time. */
const fallBack = <A, E, R>({ backend, caller }: Reader<A, E, R>, { found, since, value }: Kept<A>): Next<A, E, R> => {
  EnclosingLoads.use(caller.loads, Lookup.inheritedFrom(backend, found, since))
  return answer(Exit.succeed(value))
}

// After a load

/** `isOwn` is true for the caller whose effect has run, and false for those who share it. */
export const afterLoad = <A, E, R>(
  reader: Reader<A, E, R>,
  key: string,
  result: LoadResult<A, E>,
  isOwn: boolean
): Next<A, E, R> => {
  // The load has waited for its lock, and found the entry that another process has stored meanwhile.
  if (result._tag === "Found") return judgeStep(key, result, "lock")
  EnclosingLoads.use(reader.caller.loads, result.ingredient)
  reader.addNotStoredReason(result.notStored)
  if (result._tag === "Absent") return noValue
  // A kept value is served in place of a failure, unless the call's option `failure` names that failure, and says that
  // it replaces old values (`replacesStale`).
  if (result._tag === "Failed")
    return replacesStale(reader, result) ? answer(Exit.failCause(result.cause)) : failure(reader, key, result.cause)
  if (result.outage !== undefined && reader.settings.onOutage === "fail")
    return failure(reader, key, Cause.fail(result.outage))
  return withValue(reader, key, result, isOwn)
}

/**
 * Answers with a loaded value, so that no caller can change another's. `roundTrip` decodes `json`, or else copies.
 *
 * - The caller that loaded it gets `value` itself, unless the store is transparent (`GhostDB.store`).
 * - There a miss must equal a hit, so it gets `copy`, which was decoded while storing, or else a round trip.
 * - Any other caller gets a round trip. If that shares a part with the original, it loads for itself instead.
 */
export const withValue = <A, E, R>(
  reader: Reader<A, E, R>,
  key: string,
  loaded: Loaded<A>,
  isOwn: boolean
): Next<A, E, R> => {
  const { backend, entries } = reader
  const { json, notStored, pristine, value } = loaded
  const deliver = (delivered: A) => {
    // The store's method `lookup` reads the value's time left from this.
    reader.answeredBy = loaded
    // This caller may name other tags than the caller that has loaded the value. `pending.loaded` passes those further
    // tags to the loads around this caller.
    if (!isOwn) {
      reader.pending?.loaded(() => [
        ...new Set(reader.tagKeysOf(key, [value])).difference(new Set(loaded.ingredient?.tagKeys()))
      ])
    }
    // `onValue` is set only in tests that check that callers leave shared values unchanged.
    reader.onValue?.(reader, { key, value: delivered, json, isLoadersObject: delivered === value, notStored })
    return answer<A, E>(Exit.succeed(delivered))
  }
  if (isOwn && !entries.isTransparent) {
    // The caller may change its value, so those who waited decode `json`, or else copy `pristine`, a copy made now.
    if (json === undefined) loaded.pristine = entries.project(value).value
    return deliver(value)
  }
  if (isOwn && loaded.copy !== undefined) return deliver(loaded.copy)
  return Effect.flatMapEager(entries.roundTrip(pristine ?? value, json, backend.context), (copy) => {
    if (isOwn || copy.isSeparate) return deliver(copy.value)
    // From now on the caller joins no flight, and loads in its own fiber.
    reader.hasGivenUp = true
    reader.nextLoad = "caller"
    return Effect.succeed(askStep)
  })
}

/** Freezes a reply's JSON if others wait for it, since the leader gets its value first, and might change it. */
export const freezeIfJoined = ({ isJoined }: Flight, reply: Reply): void => {
  if (isJoined && reply._tag === "Found") JsonValue.freeze(reply.json)
}

/** The reply has come `via` another caller's lookup or a second read under the lock, so others may share its JSON. */
export const judgeStep = (key: string, reply: Reply, via: Lookup.Replied["via"]): Next<never, never, never> => {
  if (reply._tag === "Found") JsonValue.freeze(reply.json)
  return Effect.succeed({ _tag: "Judge", replied: { key, reply, via } })
}

export const timedOut = <A, E, R>(reader: Reader<A, E, R>, key: string): Cause.Cause<LoadTimeout> => {
  reader.report("TimedOut", key)
  return Cause.fail(new LoadTimeout({ key, waited: reader.settings.hard }))
}
