/**
 * A call of a `PgCache.query`, up to its hit. **It uses an entry only after a confirmation that was sent after the call
 * began.** A confirmation is one query that fetches the new change records from PostgreSQL, and flags the entries that
 * they end.
 *
 * 1. {@link read} makes the key, and sends the callers that must not use memory around the cache.
 * 2. {@link confirm} chooses the confirmation, and waits for it.
 * 3. {@link find} gives the caller a copy of the entry's value.
 * 4. Otherwise {@link miss} joins or begins a **load**, which is a run of the query's function.
 *
 * Calls and confirmations take sequence numbers from one counter. Suppose that confirmation 10 is under way, a write
 * commits, and a call begins at 11. Confirmation 10 may not have seen that write, so the call waits for 12, as do all
 * calls that begin before 12 is sent. That flags the entry, and the call misses.
 *
 * The steps call each other directly, and make an effect only where they must wait.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as DriverTransactions from "../../cache/context/DriverTransactions.ts"
import * as Namespaces from "../../cache/context/Namespaces.ts"
import * as Owners from "../../cache/context/Owners.ts"
import type { MissReason } from "../../cache/stats/Reasons.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as Transaction from "../../cache/transactions/Transaction.ts"
import * as Warnings from "../../cache/Warnings.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import type { Log } from "../log/Log.ts"
import { type Entry, needsKeyLookup, tagsOfJoins } from "../memory/Memory.ts"
import { admissionOf, hasClosedAccount, isAdmitted } from "./Admission.ts"
import * as Bypass from "./Bypass.ts"
import * as DeferredLookups from "./DeferredLookups.ts"
import type { Definition } from "./Definition.ts"
import * as InnerCalls from "./InnerCalls.ts"
import * as KeyState from "./KeyState.ts"
import { timingOf } from "./LoadTiming.ts"
import { hasExpired } from "./Moments.ts"
import { type AnyCall, type Cache, Call } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"
import * as SharedVersion from "./SharedVersion.ts"
import * as Sharing from "./Sharing.ts"
import * as Values from "./Values.ts"

export const read = <A, E, R>(
  cache: Cache,
  query: Definition<A, R>,
  given: unknown,
  effect: Effect.Effect<A, E, R>,
  fiber: Fiber.Fiber<unknown, unknown>
): Effect.Effect<A, E, R> => {
  // The loads of the queries whose functions have made this call.
  const outer: Array<Load> = []
  const warnings: Array<Effect.Effect<void>> = []
  for (const load of EnclosingLoads.servedBy(fiber)) {
    if (InnerCalls.isOfQuery(load) && load.log === cache.log) outer.push(load)
    else warnings.push(...InnerCalls.refuseForeignLoad(load, query.name))
  }
  const namespace = Namespaces.ofReader(fiber)
  const { owner } = namespace
  let key = ""
  let id = given
  let bypass: MissReason | undefined
  try {
    const encoded = query.encodeKey(given)
    key = Owners.keyOf(owner, encoded.key)
    id = encoded.id
  } catch (refusal) {
    bypass = "key"
    warnings.push(Warnings.unfitKey(cache.context, query.name, String(refusal)))
  }
  // A caller that works for all tenants, or may have lost its namespace, must get no tenant's entry.
  if ((owner === Owners.everybody || Namespaces.mayBeLost(namespace)) && cache.log !== undefined) {
    bypass = "namespace"
    const warn = owner === Owners.everybody ? Warnings.ambiguousNamespace : Warnings.queryWithoutNamespace
    warnings.push(warn(cache.context, query.name))
  }
  for (const load of outer) load.innerArguments.push(id)
  const call = new Call(cache, query, key, id, effect, fiber, outer)
  const traced = call.traced(
    cache.log === undefined
      ? Bypass.loadUncached(call, "off")
      : isInTransaction(fiber)
        ? Bypass.loadUncached(call, "transaction")
        : confirm(call, cache.log, bypass)
  )
  const result = outer.length === 0 ? traced : InnerCalls.asKnownWait(call, traced)
  return warnings.length === 0 ? result : Effect.andThen(Effect.all(warnings), result)
}

const isInTransaction = (fiber: Fiber.Fiber<unknown, unknown>): boolean =>
  Transaction.of(fiber.context) !== undefined || DriverTransactions.isInside(fiber, DriverTransactions.of(fiber))

/**
 * Answers the call once a confirmation that was sent after it began has been applied. A call that must `bypass` memory
 * waits too, because the queries inside its load rely on that confirmation.
 */
const confirm = <A, E, R>(call: Call<A, E, R>, log: Log, bypass: MissReason | undefined): Effect.Effect<A, E, R> => {
  const { cache, fiber } = call
  if (InnerCalls.joinRerun(call)) return Bypass.loadUncached(call, "absent")
  // The reads of a group count as begun when the group began, so that one confirmation serves them all. The effect
  // inside `PgCache.together` is such a group, and so is the fiber of a load.
  const ownLoad = InnerCalls.loadOfFiber(call)
  const group = ownLoad === undefined ? ReadGroups.groupOf(fiber) : ownLoad.group
  call.since =
    ownLoad?.sinceOfInner(fiber) ?? (group === undefined ? ReadGroups.tick() : ReadGroups.sinceIn(group, fiber))
  // If that load has no confirmation, as in an outage, the call goes without one too.
  if (ownLoad !== undefined && ownLoad.position === undefined) return answer(call, /* isConfirmed */ false, bypass)
  if (ownLoad !== undefined && call.since < ownLoad.asOf) return answer(call, /* isConfirmed */ true, bypass)
  if (cache.auditor?.confirmationMayDeadlock() === true) return Bypass.loadUncached(call, "transaction")
  const lastApplied = log.follower.position?.sequenceNumber ?? Infinity
  const early = bypass === undefined && call.since > lastApplied ? missWithoutWaiting(call) : undefined
  if (early !== undefined) return early
  const confirmed = log.confirmations.after(call.since)
  if (Eager.isSuccess(confirmed)) return answer(call, confirmed.value, bypass)
  return Effect.flatMap(confirmed, (isConfirmed) => {
    // Most waits make a group begin afresh, since they may include a write. The wait for a confirmation does not.
    group?.excuseWait()
    return answer(call, isConfirmed, bypass)
  })
}

/** Begins a miss at once, if the call will miss whatever a confirmation brings, and needs none for its load. */
const missWithoutWaiting = <A, E, R>(call: Call<A, E, R>): Effect.Effect<A, E, R> | undefined => {
  const entry = call.cache.memory.find(call.memoryKey)
  const reason = entry === undefined ? "absent" : missReasonOf(call, entry)
  if (reason === undefined) return undefined
  if (!isAdmitted(call)) return Bypass.skip(call, reason)
  call.skipsConfirmation = reason !== "invalidated" && maySkipConfirmation(call)
  return call.skipsConfirmation ? miss(call, reason) : undefined
}

/**
 * Whether a miss may load without a confirmation, since its own statements are new enough. Its entry then counts as of
 * the last confirmation, so any record that is still to arrive for its rows ends it. That pays only if they are quiet.
 */
const maySkipConfirmation = (call: AnyCall): boolean =>
  // The query's other misses are not being cached, so they have fetched no records, and many may be still to arrive.
  !hasClosedAccount(call) &&
  // A confirmation is needed to audit, to join another caller's load, and to ask a cache server for a shared result.
  call.cache.auditor === undefined &&
  !KeyState.isAwaited(call) &&
  SharedVersion.of(call) === undefined &&
  timingOf(call).maySkipConfirmation()

const answer = <A, E, R>(call: Call<A, E, R>, isConfirmed: boolean, bypass: MissReason | undefined) => {
  call.isConfirmed = isConfirmed
  return bypass === undefined ? find(call, miss) : Bypass.loadUncached(call, bypass)
}

/**
 * Looks into memory, unless the call is unconfirmed. If a table that the entry has joined has changed, it first waits,
 * once, for a key lookup (`DeferredLookups`): the query that finds out which of that table's rows the entry depends on.
 */
const find = <A, E, R>(
  call: Call<A, E, R>,
  onMiss: Sharing.OnMiss<A, E, R>,
  mayLookUpKeys = true
): Effect.Effect<A, E, R> => {
  const entry = call.isConfirmed ? call.cache.memory.find(call.memoryKey) : undefined
  if (entry === undefined) return onMiss(call, call.isConfirmed ? "absent" : "outage")
  let reason = missReasonOf(call, entry)
  if (reason === undefined && DriverTransactions.open.size > 0 && mayHideWrite(call, entry))
    return Bypass.loadUncached(call, "transaction")
  if (reason === undefined && needsKeyLookup(entry)) {
    if (mayLookUpKeys)
      return Effect.flatMap(DeferredLookups.narrowToJoinedRows(call, entry), () =>
        find(call, onMiss, /* mayLookUpKeys */ false)
      )
    reason = "invalidated"
  }
  // The query's rows are not quiet, so its next misses will not skip their confirmations.
  if (reason === "invalidated") timingOf(call).onChange()
  if (reason !== undefined) return onMiss(call, reason)
  return Effect.flatMapEager(Values.copyForCaller(call, entry.content), (found) =>
    found._tag === "Some" ? hit(call, entry, found.value) : onMiss(call, "undecodable")
  )
}

const missReasonOf = (call: AnyCall, { content, tags }: Entry): MissReason | undefined => {
  if (tags.changed !== undefined) return "invalidated"
  return hasExpired(content, call.clock) ? "expired" : undefined
}

/** Whether an entry may hide a write of an open transaction, which the caller may be in. */
const mayHideWrite = ({ fiber }: AnyCall, { tags, deferred }: Entry): boolean =>
  DriverTransactions.mayHideOwnWrites(fiber, () => [...tags.keys, ...tagsOfJoins(deferred?.joins ?? [])])

/** The outer loads now depend on the entry's rows too, so they inherit its tags. */
const hit = <A, E, R>(call: Call<A, E, R>, entry: Entry, value: A): Effect.Effect<A, never, R> => {
  const { auditor } = call.cache
  const { content, tags, deferred } = entry
  for (const load of call.outer) load.inherit({ tags: tags.keys, joins: deferred?.joins }, content)
  call.countHit()
  // An entry's first hit shows that its load was worthwhile, which keeps the query's misses admitted.
  if (content.loadCost?.isRead === false) admissionOf(call).onRead(content.loadCost)
  return auditor === undefined ? Effect.succeed(value) : Effect.as(auditor.onHit(call, entry), value)
}

/** Only a miss that is worth caching is admitted. An outage says nothing of that, and may hide a valid entry. */
const miss = <A, E, R>(call: Call<A, E, R>, reason: MissReason) =>
  reason === "outage" || isAdmitted(call) ? Sharing.share(call, reason, find) : Bypass.skip(call, reason)
