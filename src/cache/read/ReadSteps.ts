/**
 * Chooses what comes next for a key of a `getOrElse`: after its lookup, after its load, and after a wait for another
 * caller's load. `Read.ts` takes these steps.
 *
 * A **flight** is a lookup or load that callers share. `since` says when a caller came to it: it has started it
 * (`"start"`), or has joined `"during"` or `"after"` its work, and may then know of a write that the work has missed.
 * It is `"earlier"` if the call began before the flight, and `"unsure"` if the flight may be about another tenant's
 * entry. A flight's `role` is `"first"`, unless it is a **takeover**: a background load in place of an interrupted or
 * hung one. A takeover becomes `"abandoned"` when the caller who started it, its **leader**, is interrupted. `wokenBy`
 * says why a flight's callers were woken before its end: it seems `"hung"`, or the key has got a value from elsewhere.
 *
 * A **kept** value was invalidated with `keepStale`, and may be served until it is reloaded. A caller who `hasGivenUp`
 * joins no further loads. A call may run inside other entries' loads, which inherit a result's tags, its `ingredient`.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as JsonValue from "../../core/model/JsonValue.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Flight, Joined } from "../flight/Flight.ts"
import {
  type Culprit,
  type Failed,
  type Loaded,
  type LoadResult,
  type LookupError,
  type Outcome,
  replacesStale,
  type Source
} from "../load/LoadSource.ts"
import * as Reload from "../load/Reload.ts"
import * as ReloadPauses from "../load/ReloadPauses.ts"
import * as Caller from "../lookup/Caller.ts"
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

/** A flight that a caller waits for. */
export interface Awaited<A> extends Joined {
  /** The caller stops waiting at this time of the monotonic clock. */
  readonly until: number
  /** True if the caller has not asked for the key itself. */
  readonly isShared?: boolean
  /** This old value is the answer unless a new one comes in time. */
  readonly stale?: { readonly value: A }
}

export const askStep = { _tag: "Ask" } as const

const answer = <A, E>(exit: Exit.Exit<A, E | LookupError>): Next<A, E, never> =>
  Effect.succeed({ _tag: "Answer", exit })

const noValue: Next<never, never, never> = Effect.succeed({ _tag: "Answer" })

// After a verdict

export const afterVerdict = <A, E, R>(reader: Reader<A, E, R>, key: string, verdict: Verdict<A, E>): Next<A, E, R> => {
  // Any reply but an outage replaces the kept value that the caller remembers, which may have been invalidated since.
  if (verdict._tag !== "Miss" || verdict.outage === undefined) reader.kept?.delete(key)
  if (verdict._tag === "Absence") return noValue
  if (verdict._tag === "Failure") return answer(Exit.fail(verdict.error))
  if (verdict._tag === "Miss") {
    // With `error`, the call's key or options make it fail instead of loading.
    if (verdict.error !== undefined) return failure(reader, key, Cause.fail(verdict.error))
    if (verdict.kept === undefined) return Effect.succeed({ _tag: "Load", missing: verdict })
    // Reloads pause after one has failed, to spare a source that is in trouble.
    if (ReloadPauses.isPaused(reader, verdict)) return fallBack(reader, verdict.kept)
    // A kept value counts as a miss for a caller inside another load, who falls back on it only if the reload fails.
    reader.kept = (reader.kept ?? new Map()).set(key, verdict.kept)
    return Effect.succeed({ _tag: "Load", missing: { ...verdict, isReload: true } })
  }
  // A value with `previous` is due for a reload, unless a load has replaced it since it was read. The caller waits for
  // the reload only if the value is stale, and at most until the soft timeout.
  const { found, previous, value } = verdict
  if (previous === undefined || found.isReplaced === true) return answer(Exit.succeed(value))
  // A reload takes a miss, which `unusable` makes of the old entry.
  const old = { ...unusable(found, reasonOfOld(found)), previous }
  if (ReloadPauses.isPaused(reader, old)) return answer(Exit.succeed(value))
  const { soft } = reader.settings
  return Effect.flatMap(Reload.joinOrStart(reader, old), (joined): Next<A, E, R> => {
    // A `Hit` is still fresh, and is only reloaded ahead of its expiry, so its caller does not wait.
    if (joined === undefined || verdict._tag === "Hit" || soft === 0) return answer(Exit.succeed(value))
    const until = joined.flight.startedAt + soft
    if (until <= Fibers.now(reader.caller.clock)) {
      reader.flights.leave(reader, joined.flight)
      return answer(Exit.succeed(value))
    }
    return Effect.succeed({ _tag: "Wait", awaited: { ...joined, until, stale: verdict } })
  })
}

/** Answers with a failure, unless the caller has a value that `keepStale` has kept. */
const failure = <A, E, R>(reader: Reader<A, E, R>, key: string, cause: Cause.Cause<E | LookupError>): Next<A, E, R> => {
  const kept = reader.kept?.get(key)
  return kept === undefined ? answer(Exit.failCause(cause)) : fallBack(reader, kept)
}

/** Answers with a kept value. The values of the loads around the caller then become stale too. */
const fallBack = <A, E, R>({ backend, caller }: Reader<A, E, R>, { found, since, value }: Kept<A>): Next<A, E, R> => {
  EnclosingLoads.use(caller.loads, Lookup.inheritedFrom(backend, found, since))
  return answer(Exit.succeed(value))
}

// After a load

/** The step after a load. `isOwn` is true for the caller whose effect has run, and false for those who share it. */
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
 * Answers with a loaded value. The caller that loaded it gets the value itself, unless the store is transparent
 * (`GhostDB.store`), where a miss gives the same decoded value as a hit. The other callers get copies, so that none can
 * change another's. If a part cannot be copied, each of them loads for itself.
 */
const withValue = <A, E, R>(reader: Reader<A, E, R>, key: string, loaded: Loaded<A>, isOwn: boolean): Next<A, E, R> => {
  const { backend, entries } = reader
  const { json, notStored, pristine, value } = loaded
  const deliver = (delivered: A) => {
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
  // `copy` is the value as decoded from its JSON. `roundTrip` makes another, which `isSeparate` if it shares no part.
  if (isOwn && loaded.copy !== undefined) return deliver(loaded.copy)
  return Effect.flatMapEager(entries.roundTrip(pristine ?? value, json, backend.context), (copy) => {
    if (isOwn || copy.isSeparate) return deliver(copy.value)
    reader.hasGivenUp = true
    reader.nextLoad = "caller"
    return Effect.succeed(askStep)
  })
}

/** Freezes a reply's JSON if others wait for it, since the leader gets its value first, and might change it. */
export const freezeIfJoined = ({ isJoined }: Flight, reply: Reply): void => {
  if (isJoined && reply._tag === "Found") JsonValue.freeze(reply.json)
}

/**
 * Makes the step that judges a reply, which has come `via` another caller's lookup, or a second read under the key's
 * lock. It freezes the reply's JSON, because other callers may share it.
 */
const judgeStep = (key: string, reply: Reply, via: Lookup.Replied["via"]): Next<never, never, never> => {
  if (reply._tag === "Found") JsonValue.freeze(reply.json)
  return Effect.succeed({ _tag: "Judge", replied: { key, reply, via } })
}

export const timedOut = <A, E, R>(reader: Reader<A, E, R>, key: string): Cause.Cause<LoadTimeout> => {
  reader.report("TimedOut", key)
  return Cause.fail(new LoadTimeout({ key, waited: reader.settings.hard }))
}

// After a wait

/** The step after a wait for a flight, which may not have ended. `reached` is the latest deadline that has fired. */
export const afterWaiting = <A, E, R>(reader: Reader<A, E, R>, one: Awaited<A>, reached: number): Next<A, E, R> => {
  const { flight, isShared, stale } = one
  const { key, state } = flight
  const ended = state._tag === "ended" ? state.result : undefined
  // All lookups end with a reply, and all loads of one key and shape with a result of one type.
  if (flight.kind === "lookup") {
    const reply = ended as Reply | undefined
    // For a query with `local: true`, the leader may have read the near cache before it had caught up for this caller.
    const isUseless = reply === undefined || reader.local !== undefined || isOutdated(reader, one)
    return isUseless ? Effect.succeed(askStep) : judgeStep(key, reply, "caller")
  }
  const result = ended as LoadResult<A, E> | undefined
  // The caller has waited for a reload. It answers with its stale value unless the reload has a result that it may use.
  if (stale !== undefined) {
    const isCurrent = one.since !== "unsure" && !isOutdated(reader, one)
    if (!isReplacement(reader, result) || !isCurrent || isPrivate(reader, one, result))
      return answer(Exit.succeed(stale.value))
    reader.outcome = result._tag === "Loaded" ? "Refreshed" : "RefreshFailed"
    reader.addMissReason(flight.reason)
    reader.addNotStoredReason(result.notStored)
    EnclosingLoads.use(reader.caller.loads, result.ingredient)
    return result._tag === "Loaded" ? withValue(reader, key, result, false) : answer(Exit.failCause(result.cause))
  }
  if (result === undefined && Math.max(reached, Fibers.now(reader.caller.clock)) >= one.until)
    return failure(reader, key, timedOut(reader, key))
  // If the caller's own background load hangs, the caller keeps waiting for it. The other callers start a new load.
  if (one.since === "start" && state._tag !== "ended" && flight.wokenBy === "hung" && !reader.hasGivenUp)
    return Effect.succeed({ _tag: "Wait", awaited: one })
  if (result === undefined || isUnusable(reader, one, result)) return askAgain(reader, one, result)
  if (result._tag === "Found") return judgeStep(key, result, isShared === true ? "caller" : "lock")
  if (isShared === true) reader.report("Shared", key)
  // A takeover runs its leader's effect in the background, so the leader has waited too, but the value is its own.
  return afterLoad(reader, key, result, one.since === "start" && flight.role !== "first")
}

/** Whether the result of a reload takes the place of this caller's stale value. */
const isReplacement = <A, E, R>(
  reader: Reader<A, E, R>,
  result: LoadResult<A, E> | undefined
): result is Loaded<A> | Failed<E> =>
  result?._tag === "Failed" ? fits(reader.source, result) && replacesStale(reader, result) : result?._tag === "Loaded"

/**
 * Asks for the key again after a shared load whose result the caller cannot use, and decides where the caller's next
 * load runs: in its own fiber if its background load gave nothing, and as a `"takeover"` in the background if the load
 * was cut short.
 */
const askAgain = <A, E, R>(
  reader: Reader<A, E, R>,
  one: Joined,
  result: LoadResult<A, E> | undefined
): Next<A, E, R> => {
  const { flight, since } = one
  const isWoken = flight.wokenBy !== undefined && flight.state._tag !== "ended"
  // A caller who has given up may be in a transaction, whose connection a background load could outlive.
  const isCutShort =
    (isWoken && !reader.hasGivenUp) ||
    (flight.state._tag === "ended" && (result === undefined || hasFailedAbandoned(one, result)))
  if (since === "start" && !isWoken && !reader.hasGivenUp) reader.nextLoad = "caller"
  else if (isCutShort && flight.kind === "load" && reader.nextLoad === "usual") reader.nextLoad = "takeover"
  // A caller waits only once for a flight that may be another tenant's, or all tenants would load one after the other.
  reader.hasWaitedUnsure ||= since === "unsure"
  // A private result is only for the caller who loaded it. The next load's would be private too, so this caller stops
  // joining loads. Otherwise the callers would load one after the other.
  reader.hasGivenUp ||= result !== undefined && isPrivate(reader, one, result)
  return Effect.succeed(askStep)
}

/**
 * Whether the key may have been written after the flight's work began, and before this caller began. A load checks for
 * such a write only on behalf of `lateCallers`, those who joined during its work and still wait, so a caller who has
 * left that set cannot trust the result.
 */
const isOutdated = <A, E, R>(reader: Reader<A, E, R>, { flight, since }: Joined): boolean => {
  const { kind, lateCallers, state } = flight
  if (state._tag !== "ended" || (since !== "during" && since !== "after")) return false
  return state.isOutdated || (since === "during" && kind !== "lookup" && lateCallers?.has(reader) !== true)
}

/**
 * Whether the result is only for the caller who loaded it: it is made of that caller's tenant's data, or either caller
 * may be in a transaction that has changed the data.
 */
const isPrivate = <A, E, R>(
  { caller, entries }: Reader<A, E, R>,
  { since }: Joined,
  result: LoadResult<A, E>
): boolean =>
  since !== "start" &&
  result._tag !== "Found" &&
  (result.ingredient?.isPrivate === true ||
    result.ingredient?.uncommitted !== undefined ||
    Caller.mayMissWrite(caller, entries, result.ingredient?.tagKeys))

/** Whether a load has failed after its caller has left, which may have closed a connection that the load was using. */
const hasFailedAbandoned = <A, E>({ flight }: Joined, result: LoadResult<A, E>): boolean =>
  flight.role === "abandoned" && result._tag === "Failed"

/** Whether this caller cannot use a flight's result, and has to ask again. */
const isUnusable = <A, E, R>(reader: Reader<A, E, R>, one: Joined, result: LoadResult<A, E>): boolean => {
  if (one.since === "start") return false
  if (one.since === "after" || one.since === "unsure") return true
  if (isPrivate(reader, one, result) || hasFailedAbandoned(one, result)) return true
  // A load that waited for a lock may have read the other process's value before this caller joined.
  if (result._tag === "Found") return one.since !== "earlier"
  return !fits(reader.source, result) || isOutdated(reader, one)
}

/**
 * Whether this caller's own effect or loader could have given the outcome of a shared load, so that the caller may use
 * it. A failure's `of` says what has failed, and {@link Culprit} explains which failures can be shared.
 */
const fits = <A, E, R>({ isOwnFailure, method }: Source<A, E, R>, outcome: Outcome<A, E>): boolean => {
  if (outcome._tag !== "Failed") return outcome._tag === "Loaded" || method === "getOrElseMany"
  if (method === "getOrElse") return outcome.of === "effect"
  return outcome.of === "loader" || (outcome.of === "batch" && !isOwnFailure)
}
