/**
 * Loads missing values and stores them: in the caller's fiber or in the background, and in turn with other processes if
 * asked to. Each way leads to {@link run}.
 */

import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as ManyKeys from "../../backend/ManyKeys.js"
import * as Outage from "../../backend/Outage.js"
import * as PerClient from "../../backend/PerClient.js"
import * as Fence from "../../model/Fence.js"
import type { GhostDBService, StoreResult } from "../../model/GhostDBService.js"
import * as JsonCodec from "../../model/JsonCodec.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as Entries from "../entry/Entries.js"
import type { Found, StoredEntry } from "../entry/EntryFormat.js"
import * as Freshness from "../entry/Freshness.js"
import * as Versions from "../entry/Versions.js"
import * as CallState from "../flight/FlightState.js"
import * as Lock from "../flight/Lock.js"
import * as Calls from "../flight/SingleFlight.js"
import * as Marks from "../tags/SeenVersions.js"
import type { Loading, Lookup, LookupError, Missing, Outcome } from "./Lookup.js"

/** The time limit of background work, in milliseconds. */
const backgroundLimit = 60_000

/** Loads the keys that no other caller loads, in this fiber: together, or each under its lock. */
export const here = <A, E, R>(
  lookup: Lookup<A, E, R>,
  missing: ReadonlyArray<Missing>
): Effect.Effect<Calls.Leading<Outcome<A, E>>, never, R> => {
  const { calls, freshness } = lookup
  const lead = (missing: ReadonlyArray<Missing>) => {
    const byKey = new Map(missing.map((one) => [one.key, one]))
    return calls.lead(lookup, "load", [...byKey.keys()], (own) => {
      const led = own.map((call) => ({ ...byKey.get(call.key), key: call.key, call }))
      const loaded = freshness.lock === undefined ? run(lookup, led) : Effect.forEach(led, (one) => inTurn(lookup, one))
      // Lets callers that started at the same time join.
      return Effect.zipRight(Effect.yieldNow(), loaded)
    })
  }
  if (freshness.lock === undefined || missing.length === 1) return lead(missing)
  return Effect.map(
    Effect.forEach(missing, (one) => lead([one]), { concurrency: "unbounded" }),
    (all) => ({ led: all.flatMap(({ led }) => led), joined: all.flatMap(({ joined }) => joined) })
  )
}

/** Loads each key in the background, for a caller that waits no longer than its timeout. */
export const behind = <A, E, R>(
  lookup: Lookup<A, E, R>,
  missing: ReadonlyArray<Missing>
): Effect.Effect<ReadonlyArray<Calls.Joined>, never, R> => {
  const limit = lookup.freshness.hard + backgroundLimit
  const options = { kind: "load", limit, joinableFor: Infinity } as const
  return Effect.forEach(missing, (one) =>
    background(lookup, one.key, options, (call) => inTurn(lookup, { ...one, call }))
  )
}

/** Replaces an old value in the background, unless that is being done: here, or under the lock elsewhere. */
export const refresh = <A, E, R>(
  lookup: Lookup<A, E, R>,
  old: Missing & { readonly previous: StoredEntry }
): Effect.Effect<Calls.Joined, never, R> => {
  const { clock, db, entries, freshness, stats } = lookup
  const { key, previous } = old
  const isNewer = (found: Found) => {
    const verdict = Freshness.judge(found, clock.unsafeCurrentTimeMillis(), freshness, 1)
    return verdict._tag === "Fresh" && verdict.entry.expiresAt !== previous.expiresAt
  }
  const joinableFor = Math.max(previous.expiresAt + freshness.staleFor - clock.unsafeCurrentTimeMillis(), 0)
  return background(lookup, key, { kind: "refresh", limit: backgroundLimit, joinableFor }, (call) => {
    const compute = runOne(lookup, { ...old, call })
    const newer = Effect.map(Entries.find(db, entries, key), Option.filter(isNewer))
    const refreshed =
      freshness.lock === undefined
        ? compute
        : Effect.match(Lock.tryWithLock({ db, key, options: freshness.lock, lookup: newer, compute }), {
            onFailure: (error) => failed<A, E>(error),
            onSuccess: Option.getOrUndefined
          })
    return Effect.tap(refreshed, (outcome) => {
      if (outcome?._tag === "Ran") stats.report("Refreshed", key, clock)
      if (outcome?._tag !== "Failed") return Effect.void
      stats.report("RefreshFailed", key, clock)
      return Outage.recordFailedRefresh(lookup.door, outcome.cause)
    })
  })
}

/** Starts work that may outlive its caller. It has a scope of its own, since the caller's may close earlier. */
const background = <A, E, R>(
  lookup: Lookup<A, E, R>,
  key: string,
  options: Omit<Calls.BackgroundOptions, "onLimit">,
  work: (call: Calls.Call) => Effect.Effect<Outcome<A, E> | undefined, never, R>
): Effect.Effect<Calls.Joined, never, R> =>
  lookup.calls.background(lookup, key, { ...options, onLimit: Outage.recordAbandoned(lookup.door, key) }, (call) =>
    Effect.scopedWith((scope) => Effect.provideService(work(call), Scope.Scope, scope))
  )

const failed = <A, E>(error: LookupError): Outcome<A, E> => ({ _tag: "Failed", cause: Cause.fail(error) })

/** Loads a key when it is this process's turn, unless another process has stored an answer meanwhile. */
const inTurn = <A, E, R>(lookup: Lookup<A, E, R>, one: Loading): Effect.Effect<Outcome<A, E>, never, R> => {
  const { clock, db, entries, freshness, source } = lookup
  const { lock, onOutage } = freshness
  if (lock === undefined || one.outage !== undefined) return runOne(lookup, one)
  // What was read before the turn came may have changed.
  let latest = one
  const answered = Effect.flatMap(Entries.find(db, entries, one.key), (found) => {
    latest = { ...one, fence: Fence.of(found), found: Option.getOrUndefined(found) }
    if (Option.isNone(found)) return Effect.succeedNone
    return Effect.map(Entries.decide(entries, freshness, found.value, clock, source.isMany, 1), ({ type }) =>
      type === "Miss" || type === "Stale"
        ? Option.none()
        : Option.some<Outcome<A, E>>({ _tag: "Read", found: found.value })
    )
  })
  const locked = Lock.withLock({
    db,
    key: one.key,
    options: lock,
    lookup: answered,
    compute: (isReachable) => runOne(lookup, latest, isReachable || onOutage === "fail"),
    onOutage: (error) => (onOutage === "fail" ? Effect.fail(error) : Outage.record(lookup.door, error))
  })
  // Otherwise it would wait for a lock of its own.
  return Effect.flatMap(Calls.isWithin(one.key), (isWithin) =>
    isWithin ? runOne(lookup, one) : Effect.catchAll(locked, (error) => Effect.succeed(failed<A, E>(error)))
  )
}

// Load

const runOne = <A, E, R>(lookup: Lookup<A, E, R>, one: Loading, awaitsStore = true) =>
  Effect.map(run(lookup, [one], awaitsStore), ([outcome]): Outcome<A, E> => outcome ?? { _tag: "Absent" })

/** Runs the effect or the loader, and has the results stored. The outcomes are in the order of the keys. */
const run = <A, E, R>(
  lookup: Lookup<A, E, R>,
  led: ReadonlyArray<Loading>,
  awaitsStore = true
): Effect.Effect<ReadonlyArray<Outcome<A, E>>, never, R> =>
  Effect.gen(function* () {
    const { calls, clock, db, entries, freshness, source, stats } = lookup
    const served = led.filter(({ outage }) => outage === undefined)
    const unserved = led.filter(({ outage }) => outage !== undefined)
    const outage = unserved[0]?.outage
    if (outage !== undefined && freshness.onOutage === "run") {
      for (const { key } of unserved) stats.report("Outage", key, clock)
      yield* Outage.record(lookup.door, outage, unserved.length)
    }

    // What tells afterwards whether a key was written, or a tag expired, while the source was asked.
    const isStored = freshness.longest > 0 || freshness.absenceLifetime > 0 || freshness.failures !== undefined
    const fences = isStored ? yield* ManyKeys.fences(db, served, entries.format.isExact) : []
    const known = served.map(({ found }) => found)
    const isMarked = isStored && entries.format.isExact && served.length > 0
    const start = isMarked ? yield* Marks.begin(db, entries.stampKeys(freshness.fixedTags), known) : undefined

    const isRefresh = led[0]?.call.kind === "refresh"
    const isAlone = isRefresh || freshness.lock !== undefined || Number.isFinite(freshness.hard)
    const startedAt = Fibers.now(clock)
    const exit = yield* Effect.exit(calls.run(led, () => source.load(led, isAlone)))
    const took = Fibers.now(clock) - startedAt
    // Those that wait were not interrupted.
    if (Exit.isFailure(exit) && Cause.isInterruptedOnly(exit.cause)) return yield* Effect.interrupt
    calls.loaded(led)
    stats.loaded(led.length, took)

    const load = { keys: served.map((one, at) => ({ ...one, fence: fences[at] })), exit, start, took, isRefresh }
    const stored = yield* awaitsStore ? store(lookup, load) : storeLater(lookup, load)
    // No server has said whether these were written meanwhile.
    for (const { call } of awaitsStore ? unserved : led) calls.refuse(call)

    return led.map(({ key, outage }): Outcome<A, E> => {
      if (Exit.isFailure(exit)) return { _tag: "Failed", cause: exit.cause, isOfMany: !source.isOwnFailure }
      if (!exit.value.has(key)) return { _tag: "Absent" }
      // The map has the key, so its value has the type `A`.
      return stored.get(key) ?? { _tag: "Ran", value: exit.value.get(key) as A, outage }
    })
  })

// Store: values, the absence of values, or a failure. Callers get what was loaded in any case.

/** A run of the source that has ended. */
interface Loaded<A, E> extends Entries.LoadTime {
  readonly keys: ReadonlyArray<Loading>
  readonly exit: Exit.Exit<ReadonlyMap<string, A>, E>
  /** Whether it replaces values that are still served. */
  readonly isRefresh: boolean
}

/** The outcomes of the values that were encoded, or could not be, by key. */
type Outcomes<A, E> = ReadonlyMap<string, Outcome<A, E>>

/** A key with its entry. */
interface Write extends Loading, Entries.Prepared {}

const store = <A, E, R>(lookup: Lookup<A, E, R>, load: Loaded<A, E>): Effect.Effect<Outcomes<A, E>, never, R> =>
  Exit.isSuccess(load.exit)
    ? storeValues(lookup, load, load.exit.value)
    : Effect.as(storeFailure(lookup, load, load.exit.cause), new Map())

/** {@link store} in the background, unless the keys are written meanwhile. */
const storeLater = <A, E, R>(lookup: Lookup<A, E, R>, load: Loaded<A, E>): Effect.Effect<Outcomes<A, E>, never, R> =>
  Effect.suspend(() => {
    const { calls, door } = lookup
    const wanted = load.keys.filter(({ call }) => CallState.isWanted(call.state))
    const keys = wanted.map((one) => ({ ...one, call: calls.watch(one.key) }))
    const forked = PerClient.fork(door, store(lookup, { ...load, keys }), () => {
      for (const { call } of keys) calls.end(call)
    })
    return Effect.as(forked, new Map())
  }).pipe(Effect.uninterruptible)

/** A value that cannot be encoded is a defect of its key. */
const storeValues = <A, E, R>(lookup: Lookup<A, E, R>, load: Loaded<A, E>, values: ReadonlyMap<string, A>) =>
  Effect.gen(function* () {
    const { calls, clock, db, entries, freshness, source, stats } = lookup
    const outcomes = new Map<string, Outcome<A, E>>()
    // Only for keys that the map has.
    const valueOf = (key: string) => values.get(key) as A
    const present = load.keys.filter(({ key }) => values.has(key))
    const absent = load.keys.filter(({ key }) => !values.has(key))

    const named = present.map(({ key }) => ({ key, id: source.idOf(key), value: valueOf(key) }))
    const prepared = yield* Entries.prepare(db, entries, named, freshness, load)
    const writes: Array<Write> = []
    const unstored: Array<Loading> = []
    for (const [at, one] of present.entries()) {
      const exit = prepared[at] ?? Exit.succeed(undefined)
      const error = Exit.isFailure(exit) ? Cause.failureOption(exit.cause) : Option.none()
      if (Exit.isSuccess(exit) && exit.value !== undefined) writes.push({ ...one, ...exit.value })
      else if (Option.isSome(error)) outcomes.set(one.key, { _tag: "Failed", cause: Cause.die(error.value) })
      else {
        if (Exit.isFailure(exit)) yield* Outage.recordNotStored(lookup.door, one.key, exit.cause)
        unstored.push(one)
      }
    }
    const absence = { _tag: "Absence", json: null, lifetime: freshness.absenceLifetime } as const
    const absences = absence.lifetime === 0 ? [] : withoutValues(lookup, { ...load, keys: absent }, absence)

    const answers = yield* put(lookup, [...writes, ...absences])
    for (const one of writes) {
      const { json, key } = one
      const answer = answers.get(key)
      const outage = outageOf(answer)
      const isUnchanged = compared(one)
      if (isUnchanged !== undefined) stats.reloaded(isUnchanged)
      if (outage !== undefined) stats.report("Outage", key, clock)
      else if (answer?._tag !== "Right" || answer.right !== "STORED") unstored.push(one)
      else stats.report("Stored", key, clock, { took: load.took, isUnchanged })
      outcomes.set(key, { _tag: "Ran", value: valueOf(key), json, outage })
    }
    for (const { key } of unstored) stats.report("NotStored", key, clock, { took: load.took })

    // An old value that nothing has replaced would go on being served.
    const over = load.isRefresh ? [...unstored, ...(absences.length === 0 ? absent : [])] : []
    if (over.length > 0) yield* calls.store(over, (wanted) => ManyKeys.of(db).delete(wanted.map(({ key }) => key)))
    return outcomes
  })

/**
 * Whether a value equals the one before it. Undefined unless that ended by its age, which a longer TTL would change.
 */
const compared = ({ found, json, previous }: Write): boolean | undefined =>
  previous === undefined || found === undefined || found.isEnded || Number.isFinite(found.staleSince)
    ? undefined
    : JsonCodec.isSame(previous.json, json)

/** Caches a failure for each key, if the options say so. It never replaces a value that may still be served. */
const storeFailure = <A, E, R>(lookup: Lookup<A, E, R>, load: Loaded<A, E>, cause: Cause.Cause<E>) => {
  const { failures } = lookup.freshness
  const [error, [first]] = [Cause.failureOption(cause), load.keys]
  if (failures === undefined || Option.isNone(error) || first === undefined) return Effect.void
  if (load.isRefresh || !lookup.source.isOwnFailure) return Effect.void
  return Effect.gen(function* () {
    const json = yield* failures.encode(error.value)
    if (Option.isNone(json)) return
    yield* put(lookup, withoutValues(lookup, load, { _tag: "Failure", json: json.value, lifetime: failures.lifetime }))
  }).pipe(
    Effect.catchAllCause((cause) =>
      Cause.isInterruptedOnly(cause) ? Effect.interrupt : Outage.recordNotStored(lookup.door, first.key, cause)
    )
  )
}

/** The entries of keys that have no value, with the tags that need none. */
const withoutValues = <A, E, R>(
  { clock, entries, freshness }: Lookup<A, E, R>,
  { keys, start }: Loaded<A, E>,
  content: Pick<Entries.Content, "_tag" | "json" | "lifetime">
): ReadonlyArray<Write> => {
  const whole = { ...content, tags: freshness.fixedTags, staleFor: 0, took: 0 }
  const now = clock.unsafeCurrentTimeMillis()
  return keys.map((one) => ({ ...one, ...Entries.wrap(entries, one.key, whole, start, now) }))
}

const outageOf = (answer: ManyKeys.KeyResult<StoreResult> | undefined) =>
  answer !== undefined && Either.isLeft(answer) && Outage.isOutage(answer.left) ? answer.left : undefined

/** Writes the entries of keys that were not written meanwhile, in one operation. The answers are by key. */
const put = <A, E, R>(
  lookup: Lookup<A, E, R>,
  own: ReadonlyArray<Write>
): Effect.Effect<ReadonlyMap<string, ManyKeys.KeyResult<StoreResult>>> =>
  Effect.gen(function* () {
    if (own.length === 0) return new Map()
    const { calls, db, entries, freshness } = lookup
    // Callers that joined a load may have begun after one of its tags expired.
    const joined = own.filter(({ call, stamps }) => call.isShared && stamps.length > 0)
    const ended = joined.length === 0 ? undefined : yield* endedAmong(db, joined)
    // An ended entry would take the place of a later load's.
    const useful = own.filter((one) => ended?.has(one) !== true || Marks.isPartial(one))
    const { version } = entries.format
    const writes =
      version === undefined ? useful : yield* Versions.besideOthers(db, version, useful, freshness.staleFor, true)
    const answers = yield* calls.put(db, writes)
    for (const { call } of ended ?? []) calls.refuse(call)
    const outages = writes.flatMap(({ call, key }) => {
      const outage = outageOf(answers.get(key))
      // No server has said whether the key was written meanwhile.
      if (outage !== undefined) calls.refuse(call)
      return outage ?? []
    })
    if (outages[0] !== undefined && freshness.onOutage === "run")
      yield* Outage.record(lookup.door, outages[0], outages.length)
    return answers
  })

/** The entries that their stamps have ended already, or may have. */
const endedAmong = (db: GhostDBService, writes: ReadonlyArray<Write>): Effect.Effect<ReadonlySet<Write>> =>
  Effect.map(
    Marks.judge(db, writes),
    (verdicts) => new Set(writes.filter((_, at) => verdicts[at]?._tag !== "Right" || verdicts[at].right.isEnded))
  )
