/** Loads missing values: in the caller's fiber or in the background, and in turn with other processes if asked to. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as Fence from "../model/Fence.js"
import * as Fibers from "../runtime/Fibers.js"
import * as Calls from "./Calls.js"
import * as Entries from "./Entries.js"
import type { Found, StoredEntry } from "./EntryFormat.js"
import * as Fences from "./Fences.js"
import * as Freshness from "./Freshness.js"
import * as LoadedValues from "./LoadedValues.js"
import * as Lock from "./Lock.js"
import type { Loading, Lookup, LookupError, Missing, Outcome } from "./Lookup.js"
import * as Marks from "./Marks.js"
import * as Outage from "./Outage.js"

/** The time limit of background work, in milliseconds. */
const backgroundLimit = 60_000

/** Loads the keys that no other caller loads, in this fiber: together, or each under its lock. */
export const here = <A, E, R>(
  lookup: Lookup<A, E, R>,
  missing: ReadonlyArray<Missing>
): Effect.Effect<Calls.Leading<Outcome<A, E>>, never, R> => {
  const { calls, clock, freshness, variant } = lookup
  const lead = (missing: ReadonlyArray<Missing>) => {
    const byKey = new Map(missing.map((one) => [one.key, one]))
    return calls.lead(clock, "load", [...byKey.keys()], variant, (own) => {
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
  const options = { kind: "load", limit, joinableFor: Number.POSITIVE_INFINITY } as const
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
      return Outage.recordFailedRefresh(db, outcome.cause)
    })
  })
}

/** Starts work that may outlive its caller. It has a scope of its own, since the caller's may close earlier. */
const background = <A, E, R>(
  { calls, clock, db, variant }: Lookup<A, E, R>,
  key: string,
  options: Omit<Calls.BackgroundOptions, "onLimit">,
  work: (call: Calls.Call) => Effect.Effect<Outcome<A, E> | undefined, never, R>
): Effect.Effect<Calls.Joined, never, R> =>
  calls.background(clock, key, variant, { ...options, onLimit: Outage.recordAbandoned(db, key) }, (call) =>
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
    onOutage: (error) => (onOutage === "fail" ? Effect.fail(error) : Outage.record(db, error))
  })
  // Otherwise it would wait for a lock of its own.
  return Effect.flatMap(Calls.isWithin(one.key), (isWithin) =>
    isWithin ? runOne(lookup, one) : Effect.catchAll(locked, (error) => Effect.succeed(failed<A, E>(error)))
  )
}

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
      yield* Outage.record(db, outage, unserved.length)
    }

    // What tells afterwards whether a key was written, or a tag expired, while the source was asked.
    const isStored = freshness.longest > 0 || freshness.absenceLifetime > 0 || freshness.failures !== undefined
    const fences = isStored ? yield* Fences.of(db, served, entries.format.isExact) : []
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
    const stored = yield* awaitsStore ? LoadedValues.store(lookup, load) : LoadedValues.storeLater(lookup, load)
    // No server has said whether these were written meanwhile.
    for (const { call } of awaitsStore ? unserved : led) calls.refuse(call)

    return led.map(({ key, outage }): Outcome<A, E> => {
      if (Exit.isFailure(exit)) return { _tag: "Failed", cause: exit.cause, isOfMany: !source.isOwnFailure }
      if (!exit.value.has(key)) return { _tag: "Absent" }
      // The map has the key, so its value has the type `A`.
      return stored.get(key) ?? { _tag: "Ran", value: exit.value.get(key) as A, outage }
    })
  })
