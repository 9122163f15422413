/**
 * A call of a `PgCache.query`, up to its hit. **It uses an entry only after a confirmation that was sent after the call
 * began.** A confirmation is one query that fetches the new change records from PostgreSQL, and flags the entries that
 * they end. A **load** is a run of the query's function. If that function calls another query, the load is **around**
 * the inner call (in its `outer`), and inherits the inner result's tags, which name the rows that were read.
 *
 * 1. {@link read} makes the key, and leaves the callers that must not use memory to `Miss.ts`.
 * 2. {@link confirm} waits for the confirmation. In `together`, only the first of several reads has to wait.
 * 3. {@link find} gives the caller a copy of the entry's value. Otherwise {@link miss} joins or begins a load.
 *
 * Calls and confirmations take sequence numbers from one counter. Suppose that confirmation 10 is under way, a write
 * commits, and a call begins at 11. Confirmation 10 may not have seen that write, so the call waits for 12, as do all
 * calls that begin before 12 is sent. That flags the entry, and the call misses.
 *
 * A miss is **admitted** if it seems worth caching, as when recent loads earned hits. `Miss.skip` runs others uncached.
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
import * as QueryLoads from "../../cache/tags/QueryLoads.ts"
import * as Transaction from "../../cache/transactions/Transaction.ts"
import * as Warnings from "../../cache/Warnings.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import { warnOnce } from "../../core/backend/WarningLog.ts"
import { shown } from "../../core/model/shown.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import * as Callers from "../../tables/observe/Callers.ts"
import * as Waits from "../../tables/observe/Waits.ts"
import * as Refusal from "../../tables/Refusal.ts"
import type { Log } from "../log/Log.ts"
import { type Entry, needsKeyLookup, tagsOfJoins } from "../memory/Memory.ts"
import { admissionOf } from "./Admission.ts"
import * as DeferredLookups from "./DeferredLookups.ts"
import type { Definition } from "./Definition.ts"
import { timingOf } from "./LoadTiming.ts"
import * as Miss from "./Miss.ts"
import { hasExpired } from "./Moments.ts"
import { type Cache, Call } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"
import * as SharedVersion from "./SharedVersion.ts"
import * as Sharing from "./Sharing.ts"
import * as Values from "./Values.ts"

/** Answers a call of a query with these arguments, whose function is `effect`. */
export const read = <A, E, R>(
  cache: Cache,
  query: Definition<A, R>,
  given: unknown,
  effect: Effect.Effect<A, E, R>,
  fiber: Fiber.Fiber<unknown, unknown>
): Effect.Effect<A, E, R> => {
  const outer: Array<Load> = []
  const warnings: Array<Effect.Effect<void>> = []
  for (const load of EnclosingLoads.servedBy(fiber)) {
    if (isOfQuery(load) && load.log === cache.log) outer.push(load)
    else warnings.push(...refuseForeignLoad(load, query.name))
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
      ? Miss.loadUncached(call, "off")
      : isInTransaction(fiber)
        ? Miss.loadUncached(call, "transaction")
        : confirm(call, cache.log, bypass)
  )
  const result = outer.length === 0 ? traced : asInnerRead(outer, observingPromise(fiber, traced))
  return warnings.length === 0 ? result : Effect.andThen(Effect.all(warnings), result)
}

const isInTransaction = (fiber: Fiber.Fiber<unknown, unknown>): boolean =>
  Transaction.of(fiber.context) !== undefined || DriverTransactions.isInside(fiber, DriverTransactions.of(fiber))

/**
 * Waits for a confirmation that is sent after the read has begun, unless the call is known to miss. A call that must
 * `bypass` memory waits too, because the queries inside its load rely on that confirmation.
 */
const confirm = <A, E, R>(
  call: Call<A, E, R>,
  { confirmations, follower }: Log,
  bypass: MissReason | undefined
): Effect.Effect<A, E, R> => {
  const { cache, fiber, outer, query } = call
  const first = outer[0]
  // Inside an audit's rerun of a load, each query runs its function too.
  if (first?.rerun !== undefined) {
    first.rerun.isInconclusive ||= !query.isAudited
    return Miss.loadUncached(call, "absent")
  }
  // Only a call in the load's own fiber shares the load's confirmation. Another fiber, such as that of a resolver's
  // batch, may also work for later callers.
  const ownLoad = first?.fiber === fiber && first.isRunning && outer.length === 1 ? first : undefined
  // `since` is the sequence number at which the call counts as begun: a new one, or in a `together`, its group's.
  const group = ownLoad === undefined ? ReadGroups.groupOf(fiber) : ownLoad.group
  call.since =
    ownLoad?.sinceOfInner(fiber) ?? (group === undefined ? ReadGroups.tick() : ReadGroups.sinceIn(group, fiber))
  // The load's confirmation (`position`, with the number `asOf`) serves if it was sent after the call began. If the
  // load has none, as in an outage, the call goes without one too.
  if (ownLoad !== undefined && (call.since < ownLoad.asOf || ownLoad.position === undefined))
    return answer(call, ownLoad.position !== undefined, bypass)
  if (cache.auditor?.confirmationMayDeadlock() === true) return Miss.loadUncached(call, "transaction")
  // `follower.position` is the last confirmation that was applied. A call that is certain to miss may save the wait.
  const mustWait = bypass === undefined && call.since > (follower.position?.sequenceNumber ?? Infinity)
  const reason = mustWait ? knownMissOf(call) : undefined
  if (reason !== undefined) {
    if (!isAdmitted(call)) return Miss.skip(call, reason)
    call.skipsConfirmation = maySkipConfirmation(call, reason)
    if (call.skipsConfirmation) return miss(call, reason)
  }
  const confirmed = confirmations.after(call.since)
  if (Eager.isSuccess(confirmed)) return answer(call, confirmed.value, bypass)
  return Effect.flatMap(confirmed, (isConfirmed) => {
    // Most waits make a group begin afresh, since they may include a write. The wait for a confirmation does not.
    group?.excuseWait()
    return answer(call, isConfirmed, bypass)
  })
}

const answer = <A, E, R>(call: Call<A, E, R>, isConfirmed: boolean, bypass: MissReason | undefined) => {
  call.isConfirmed = isConfirmed
  return bypass === undefined ? find(call, miss) : Miss.loadUncached(call, bypass)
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
    return Miss.loadUncached(call, "transaction")
  if (reason === undefined && needsKeyLookup(entry)) {
    if (mayLookUpKeys)
      return Effect.flatMap(DeferredLookups.narrowToJoinedRows(call, entry), () => find(call, onMiss, false))
    reason = "invalidated"
  }
  // How often the query's rows change is one input of `maySkipConfirmation`.
  if (reason === "invalidated") timingOf(call).onChange()
  if (reason !== undefined) return onMiss(call, reason)
  return Effect.flatMapEager(Values.copyForCaller(call, entry.content), (found) =>
    found._tag === "Some" ? hit(call, entry, found.value) : onMiss(call, "undecodable")
  )
}

/** Why an entry cannot answer a call, if it cannot. */
const missReasonOf = <A, E, R>(call: Call<A, E, R>, { content, tags }: Entry): MissReason | undefined => {
  if (tags.changed !== undefined) return "invalidated"
  return hasExpired(content, call.clock) ? "expired" : undefined
}

/** Whether an entry may hide a write of an open transaction, which the caller may be in. */
const mayHideWrite = <A, E, R>({ fiber }: Call<A, E, R>, { tags, deferred }: Entry): boolean =>
  DriverTransactions.mayHideOwnWrites(fiber, () => [...tags.keys, ...tagsOfJoins(deferred?.joins ?? [])])

/** Counts a hit, and passes the entry's tags on to the loads around the call. */
const hit = <A, E, R>(call: Call<A, E, R>, entry: Entry, value: A): Effect.Effect<A, never, R> => {
  const { auditor } = call.cache
  const { content, tags, deferred } = entry
  for (const load of call.outer) load.inherit({ tags: tags.keys, joins: deferred?.joins }, content)
  call.hit()
  // An entry's first hit shows that its load was worthwhile, which keeps the query's misses admitted.
  if (content.loadCost?.isRead === false) admissionOf(call).onRead(content.loadCost)
  return auditor === undefined ? Effect.succeed(value) : Effect.as(auditor.onHit(call, entry), value)
}

// Misses

/** Whether a miss is worth caching. If not, its invalid entry is removed, so that later calls know that they miss. */
const isAdmitted = <A, E, R>(call: Call<A, E, R>): boolean => {
  call.loadCost ??= admissionOf(call).admit(call, Sharing.isAwaited(call))
  if (call.loadCost === undefined) call.cache.memory.remove(call.memoryKey)
  return call.loadCost !== undefined
}

/** An outage bypasses admission: it says nothing of the query, and the entry that it hides may be valid. */
const miss = <A, E, R>(call: Call<A, E, R>, reason: MissReason) =>
  reason === "outage" || isAdmitted(call) ? Sharing.share(call, reason, find) : Miss.skip(call, reason)

/** Why a call will miss in memory whatever a confirmation brings, if that is so. */
const knownMissOf = <A, E, R>(call: Call<A, E, R>): MissReason | undefined => {
  const entry = call.cache.memory.find(call.memoryKey)
  return entry === undefined ? "absent" : missReasonOf(call, entry)
}

/**
 * Whether a known miss may load without a confirmation, since its own statements are new enough. Its entry then counts
 * as of the last confirmation, so any record that is still to arrive for its tags ends it.
 *
 * The confirmation is needed to audit, to join another caller's load, and to ask a cache server for a shared result. It
 * is also needed if the query's misses are no longer admitted (its `account` is closed) and this one is a trial, since
 * the skipped misses have fetched no records.
 */
const maySkipConfirmation = <A, E, R>(call: Call<A, E, R>, reason: MissReason): boolean =>
  reason !== "invalidated" &&
  call.loadCost?.account?.isOpen !== false &&
  call.cache.auditor === undefined &&
  !Sharing.isAwaited(call) &&
  SharedVersion.of(call) === undefined &&
  timingOf(call).maySkipConfirmation()

// Calls inside a load

/** Another copy of this package may have made the load, so its class does not tell. */
const isOfQuery = (load: EnclosingLoads.Load): load is Load => QueryLoads.is(load)

/**
 * A load is not stored if it waits for an unknown input, so this marks an inner query as a known one. If the read is
 * interrupted, the loads around it lack its tags, and are not stored after all.
 */
const asInnerRead = <A, E, R>(outer: ReadonlyArray<Load>, read: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.onInterrupt(Waits.excused(read), () =>
    Effect.sync(() => outer.forEach(({ recording }) => recording?.onUnseen("unseen/abandoned")))
  )

/** If a load has started this fiber by `runPromise`, its wait for that promise does not keep it from being stored. */
const observingPromise = <A, E, R>(fiber: Fiber.Fiber<unknown, unknown>, read: Effect.Effect<A, E, R>) => {
  const load = EnclosingLoads.ofAsyncContext(fiber)
  if (load === undefined) return read
  const begin = Effect.sync(() => Waits.startDriverWait(Callers.recordingsOf([load])))
  return Effect.acquireUseRelease(begin, () => read, Effect.sync)
}

/** Keeps the load of a store or of another layer from being stored, since this log does not invalidate it. */
const refuseForeignLoad = (load: EnclosingLoads.Load, name: string): ReadonlyArray<Effect.Effect<void>> => {
  if (isOfQuery(load)) load.refuse(Refusal.make("other_layer", shown(name)))
  if (QueryLoads.is(load) || !load.isRunning) return []
  load.isUnguarded = true
  const message = `GhostDB PgCache: a result of the store ${shown(load.holder.name)} is not cached, because it reads the query ${shown(name)}, whose log does not invalidate stores; read the query outside the store's load, or make that a PgCache.query too`
  return [warnOnce(load.backend.context, message)]
}
