/**
 * Chooses a key's next step after its caller has waited for a **flight**, a lookup or load that callers share.
 * **Invariant: a caller gets no result that may lack a write from before its own call.** That depends on `since`, which
 * says when the caller came. A caller asks for the key again if it may not use the result, or if that does not fit it.
 * The **lock** lets one process load a key at a time. A load that waited for it may have `Found` another's entry.
 *
 * | `since`   | the caller                            | may use a load's result                             |
 * | --------- | ------------------------------------- | --------------------------------------------------- |
 * | `start`   | has started the load                  | yes                                                 |
 * | `earlier` | began its call before the flight      | yes                                                 |
 * | `before`  | joined before the effect began        | yes, but not an entry that was found under the lock |
 * | `during`  | joined while the effect ran           | likewise, if the load has checked for writes        |
 * | `after`   | joined while the value was stored     | only in place of a stale value                      |
 * | `unsure`  | may have joined another tenant's load | no                                                  |
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Joined } from "../flight/Flight.ts"
import type { Failed, Loaded, LoadResult, Outcome, Source } from "../load/LoadSource.ts"
import { replacesStale } from "../load/LoadSource.ts"
import * as Caller from "../lookup/Caller.ts"
import type { Reply } from "../lookup/LookupVerdict.ts"
import * as EnclosingLoads from "../tags/EnclosingLoads.ts"
import type { Reader } from "./Reader.ts"
import type { Awaited, Next } from "./ReadSteps.ts"
import * as ReadSteps from "./ReadSteps.ts"

/**
 * `reached` is the latest deadline whose timer has fired. The flight may still run, and be `wokenBy` seeming hung or by
 * a value from elsewhere. A caller `hasGivenUp` once it must load for itself, as when a wait might deadlock.
 */
export const afterWaiting = <A, E, R>(reader: Reader<A, E, R>, one: Awaited<A>, reached: number): Next<A, E, R> => {
  const { flight, since, skipsLookup, stale } = one
  const { key, state } = flight
  const ended = state._tag === "ended" ? state.result : undefined
  // All lookups end with a reply, and all loads of one key and shape with a result of one type.
  if (flight.kind === "lookup") return afterLookup(reader, one, ended as Reply | undefined)
  const result = ended as LoadResult<A, E> | undefined
  if (stale !== undefined) return afterReload(reader, one, result, stale.value)

  if (result === undefined && Math.max(reached, Fibers.now(reader.caller.clock)) >= one.until)
    return ReadSteps.failure(reader, key, ReadSteps.timedOut(reader, key))
  // If the caller's own background load hangs, the caller keeps waiting for it. The other callers start a new load.
  if (since === "start" && state._tag !== "ended" && flight.wokenBy === "hung" && !reader.hasGivenUp)
    return Effect.succeed({ _tag: "Wait", awaited: one })
  if (result === undefined || isUnusable(reader, one, result)) return askAgain(reader, one, result)
  // A caller who joined without a lookup counts the entry as shared (`"caller"`). Others have been counted (`"lock"`).
  if (result._tag === "Found") return ReadSteps.judgeStep(key, result, skipsLookup === true ? "caller" : "lock")
  if (skipsLookup === true) reader.report("Shared", key)
  // A flight that is not `"ordinary"` is a takeover (see `askAgain`), so its starter's own effect has given the value.
  const isOwn = since === "start" && flight.role !== "ordinary"
  return ReadSteps.afterLoad(reader, key, result, isOwn)
}

const afterLookup = <A, E, R>(reader: Reader<A, E, R>, one: Joined, reply: Reply | undefined): Next<A, E, R> => {
  // For a query with `local: true`, the leader may have read the near cache before it had caught up for this caller.
  const isUseless = reply === undefined || reader.local !== undefined || isOutdated(reader, one)
  return isUseless ? Effect.succeed(ReadSteps.askStep) : ReadSteps.judgeStep(one.flight.key, reply, "caller")
}

/** Answers with the caller's stale value, unless the reload has a result that the caller may use. */
const afterReload = <A, E, R>(
  reader: Reader<A, E, R>,
  one: Joined,
  result: LoadResult<A, E> | undefined,
  staleValue: A
): Next<A, E, R> => {
  const isCurrent = one.since !== "unsure" && !isOutdated(reader, one)
  if (!isReplacement(reader, result) || !isCurrent || isPrivate(reader, one, result))
    return ReadSteps.answer(Exit.succeed(staleValue))
  reader.outcome = result._tag === "Loaded" ? "Refreshed" : "RefreshFailed"
  reader.addMissReason(one.flight.reason)
  reader.addNotStoredReason(result.notStored)
  EnclosingLoads.use(reader.caller.loads, result.ingredient)
  if (result._tag === "Failed") return ReadSteps.answer(Exit.failCause(result.cause))
  return ReadSteps.withValue(reader, one.flight.key, result, /* isOwn */ false)
}

const isReplacement = <A, E, R>(
  reader: Reader<A, E, R>,
  result: LoadResult<A, E> | undefined
): result is Loaded<A> | Failed<E> =>
  result?._tag === "Failed" ? fits(reader.source, result) && replacesStale(reader, result) : result?._tag === "Loaded"

/**
 * Asks for the key again, and decides where the caller's next load runs. As `"usual"`, that is its own fiber, or the
 * background if it has a timeout. If its own background load gave nothing, it is always its own fiber (`"caller"`). If
 * the load was interrupted, woken or abandoned, it is a `"takeover"`, which runs in the background while anybody waits.
 */
const askAgain = <A, E, R>(
  reader: Reader<A, E, R>,
  one: Joined,
  result: LoadResult<A, E> | undefined
): Next<A, E, R> => {
  const { flight, since } = one
  const isWoken = flight.wokenBy !== undefined && flight.state._tag !== "ended"
  // A caller who has given up joining loads may be in a transaction, whose connection a takeover could outlive.
  const isCutShort =
    (isWoken && !reader.hasGivenUp) ||
    (flight.state._tag === "ended" && (result === undefined || hasFailedAbandoned(one, result)))
  if (since === "start" && !isWoken && !reader.hasGivenUp) reader.nextLoad = "caller"
  else if (isCutShort && flight.kind === "load" && reader.nextLoad === "usual") reader.nextLoad = "takeover"
  // A caller waits only once for a flight that may be another tenant's, or all tenants would load one after the other.
  reader.hasWaitedUnsure ||= since === "unsure"
  // The next load's result would be private too, so this caller stops joining, or all would load one after the other.
  reader.hasGivenUp ||= result !== undefined && isPrivate(reader, one, result)
  return Effect.succeed(ReadSteps.askStep)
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
 * may be in a transaction that has changed the data. Its `ingredient` has its tags, and says what it was made of.
 */
const isPrivate = <A, E, R>({ caller, entries }: Reader<A, E, R>, { since }: Joined, result: LoadResult<A, E>) =>
  since !== "start" &&
  result._tag !== "Found" &&
  (result.ingredient?.isPrivate === true ||
    result.ingredient?.uncommitted !== undefined ||
    Caller.mayMissWrite(caller, entries, result.ingredient?.tagKeys))

/** Whether a takeover has failed after its starter was interrupted, which may have closed the load's connection. */
const hasFailedAbandoned = <A, E>({ flight }: Joined, result: LoadResult<A, E>): boolean =>
  flight.role === "abandoned" && result._tag === "Failed"

const isUnusable = <A, E, R>(reader: Reader<A, E, R>, one: Joined, result: LoadResult<A, E>): boolean => {
  if (one.since === "start") return false
  if (one.since === "after" || one.since === "unsure") return true
  if (isPrivate(reader, one, result) || hasFailedAbandoned(one, result)) return true
  // A load that waited for a lock may have read the other process's value before this caller joined.
  if (result._tag === "Found") return one.since !== "earlier"
  return !fits(reader.source, result) || isOutdated(reader, one)
}

/**
 * Whether this caller's own function could have given the outcome of a shared load. Only the loader of `getOrElseMany`
 * can leave a key out, and its errors have another type than those of a `getOrElse`. The failure of a whole `"batch"`
 * may be due to any key, so it fits only another batch. One that comes from the leader's `"settings"` fits nobody.
 */
const fits = <A, E, R>({ isOwnFailure, method }: Source<A, E, R>, outcome: Outcome<A, E>): boolean => {
  if (outcome._tag !== "Failed") return outcome._tag === "Loaded" || method === "getOrElseMany"
  if (method === "getOrElse") return outcome.of === "effect"
  return outcome.of === "loader" || (outcome.of === "batch" && !isOwnFailure)
}
