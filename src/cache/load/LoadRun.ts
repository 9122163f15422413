/**
 * One run of the user's effect for missing keys, from the first read of versions to the outcome of each key.
 *
 * Each tag has a **version** on the server, which `expireTags` replaces, and an entry is valid while the versions that
 * it has recorded are current. **Invariant: they are read before the effect reads its data**, so that an expiry during
 * the load invalidates the entry. `Dependencies` collects them, with the further tags that the effect comes to use.
 *
 * Other callers of a key may have joined its **flight**. If the value may be outdated already, the flight is
 * **refused**: the callers who joined after the effect began do not get the value, and read again.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Eager from "../../core/runtime/Eager.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Entries from "../entry/Entries.ts"
import * as ExpectedTags from "../entry/ExpectedTags.ts"
import { hasLateCallers } from "../flight/Flight.ts"
import * as Lookup from "../lookup/Lookup.ts"
import * as Trust from "../lookup/Trust.ts"
import * as MissedWrites from "../partitions/MissedWrites.ts"
import type { Dependencies } from "../tags/Dependencies.ts"
import * as DerivedRows from "../tags/DerivedRows.ts"
import * as EnclosingLoads from "../tags/EnclosingLoads.ts"
import * as Prefetched from "../tags/Prefetched.ts"
import type { States } from "../tags/TagVersions.ts"
import { type Ran, valuesOf } from "./LoadedEntries.ts"
import { causeOf, culpritOf, type LoadCall, type Loading, type Outcome } from "./LoadSource.ts"
import * as ReloadPauses from "./ReloadPauses.ts"
import type * as Storing from "./Storing.ts"

export interface Options {
  /** True if the key has a load of its own, although the source may run it together with others. */
  readonly isAlone: boolean
  /**
   * This is false if the lock's server did not answer. The value is then stored in the background, so that the caller
   * does not wait for a second timeout.
   */
  readonly awaitsStore: boolean
  /** The user's effect waits for this. */
  readonly ready?: Effect.Effect<void> | undefined
}

/** The keys of a load that may get entries. */
interface Storable {
  readonly keys: ReadonlyArray<Loading>
  /** The tags that each is expected to have, and `states` the versions of those that are known already. */
  readonly targets: ReadonlyArray<Prefetched.Target & { readonly key: string }>
  readonly states: Effect.Effect<States>
  /** Those whose servers could not refuse a value after a write. The key's own version is recorded instead. */
  readonly unfenced?: ReadonlyArray<string> | undefined
}

/**
 * Loads the keys in `led`, and gives their outcomes in order. This is not made inside another function, because V8 is
 * slow to run a generator function that is created anew for each call.
 */
export const run = Effect.fnUntraced(function* <A, E, R>(
  call: LoadCall<A, E, R>,
  store: (ran: Ran<A, E>) => Effect.Effect<ReadonlyMap<string, Storing.Stored> | undefined, never, R>,
  dependencies: Dependencies,
  led: ReadonlyArray<Loading>,
  { keys, states, targets, unfenced }: Storable,
  { isAlone, ready }: Options
) {
  const { entries, flights, settings } = call
  const { clock } = call.caller
  if (keys.length < led.length && settings.onOutage === "run") yield* Lookup.reportOutages(call, led)

  // 1. Reads what the entries will record: the versions of their tags, perhaps of their keys, and the latest fault.
  const begun = Effect.flatMapEager(states, (read) =>
    dependencies.begin(entries.tagKeys(settings.fixedTags), targets, read)
  )
  if (!Eager.isSuccess(begun)) yield* begun
  if (unfenced !== undefined) yield* dependencies.guard(unfenced)
  // A tenant's entry must also end when a caller without a tenant writes its key.
  if (keys.length > 0 && Entries.loadsFollowOutside(entries))
    yield* dependencies.followOutside(keys.map(({ key }) => key))
  const newsOfFaults = waitForNewsOfFaults(call, keys)
  if (newsOfFaults !== undefined) yield* newsOfFaults
  if (ready !== undefined) yield* ready
  dependencies.faultEpoch = Trust.epochOf(call, keys)

  // 2. Runs the effect.
  const ownFlights = led.map(({ flight }) => flight)
  // If this call runs inside another store's load, that load inherits these flights' tags even if it gets no value.
  for (const flight of ownFlights) call.pending?.meets(flight.key, flight)
  const startedAt = Fibers.now(clock)
  flights.begin(ownFlights, dependencies)
  const effect = effectOf(call, led, dependencies, isAlone)
  const onEnd = (exit: Exit.Exit<unknown, unknown>) => {
    if (!isInterrupted(exit)) return
    call.notStored("interrupted", led.length)
    for (const target of targets) learnTags(call, target, dependencies.gained)
  }
  const exit = yield* Effect.exit(EnclosingLoads.run(dependencies, effect, ownFlights, onEnd))
  const took = Fibers.now(clock) - startedAt
  // An interruption is not shared with the waiting callers. The flight ends without a result, and they ask again.
  if (isInterrupted(exit)) return yield* Effect.interrupt
  for (const flight of ownFlights) flights.loaded(flight)
  call.loaded(led.length, took, Exit.isFailure(exit))

  // 3. Stores the values.
  refuseUnstorable(call, led)
  if (entries.isOnlyCopy !== true)
    for (const one of keys) if (isSuspectInPartition(one, dependencies)) flights.refuse(one.flight)
  const stored = yield* store({ keys, exit, dependencies, took })
  for (const target of targets) learnTags(call, target, dependencies.gained, stored?.get(target.key)?.write?.tagKeys)

  // 4. Makes the outcomes. Further reloads of a key pause if this one was of no use.
  const outcomes: Array<Outcome<A, E>> = []
  for (const one of led) {
    const outcome = outcomeOf(call, one, exit, dependencies, stored?.get(one.key))
    outcomes.push(outcome)
    if (one.isReload !== true) continue
    if (isUselessReload(outcome, dependencies)) yield* ReloadPauses.failed(call, one)
    else ReloadPauses.succeeded(call.backend.context, one)
  }
  return outcomes
})

/**
 * Faults in which a server may have missed removals are numbered, and an entry records the latest number. An outdated
 * one only costs a later load, so the news is not worth a second wait in an outage.
 */
const waitForNewsOfFaults = <A, E, R>(call: LoadCall<A, E, R>, keys: ReadonlyArray<Loading>) =>
  keys.some(({ reason }) => reason !== "outage")
    ? Trust.catchUp(call, keys, call.caller.clock.currentTimeMillisUnsafe())
    : undefined

/** The user's effect for these keys, within the hooks that observe and audit it. */
const effectOf = <A, E, R>(
  call: LoadCall<A, E, R>,
  led: ReadonlyArray<Loading>,
  dependencies: Dependencies,
  isAlone: boolean
) => {
  const { backend, mayStore, sample: auditor, settings, source } = call
  const alone = isAlone && led[0] ? { key: led[0].key, flight: led[0].flight, dependencies } : undefined
  const loaded = Effect.suspend(() => source.load(led, alone))
  // If the client observes a database driver, the load also depends on the rows that its queries read.
  const addsRows = !settings.audit.mayLag && !settings.audit.skipsTables
  const observed = DerivedRows.observers.get(backend.context)?.(dependencies, addsRows, loaded) ?? loaded
  return mayStore ? (auditor?.load(call, led, dependencies, observed) ?? observed) : loaded
}

const isInterrupted = (exit: Exit.Exit<unknown, unknown>) => Exit.isFailure(exit) && Cause.hasInterruptsOnly(exit.cause)

/** Why nothing will be stored for a key, if that is known before its load. */
export const whyNotStorable = <A, E, R>(
  { mayStore, settings, source }: LoadCall<A, E, R>,
  { keepsEntry, outage, reason }: Loading
) => {
  if (!mayStore) return "bypassed"
  if (outage !== undefined) return "outage"
  // The lookup has found an entry that this caller cannot use, but must not replace.
  if (keepsEntry === true) return reason === "transaction" ? "bypassed" : "unfit"
  return source.method === "resolver" && settings.longestTtl === 0 ? "ttl" : undefined
}

/** Without a put, no server says whether a key was written during the load, so its late callers must read again. */
const refuseUnstorable = <A, E, R>(call: LoadCall<A, E, R>, led: ReadonlyArray<Loading>): void => {
  for (const one of led) {
    const reason = whyNotStorable(call, one)
    if (reason === undefined) continue
    call.notStored(reason)
    call.flights.refuse(one.flight)
  }
}

/**
 * Whether, in a network partition, the load may have missed a write by a client that reaches other nodes. A caller who
 * joined after the load began may know of that write, and so must not get the value.
 */
const isSuspectInPartition = (one: Loading, dependencies: Dependencies): boolean => {
  if (!hasLateCallers(one.flight)) return false
  const { backend, gained, startedAt = Infinity } = dependencies
  const keys = [...gained, ...dependencies.ownVersionsOf(one.key)]
  return MissedWrites.mayHaveMissedWrite(backend.context, one, keys, { loadedAt: startedAt })
}

/** Lookups guess a key's tags, to read their versions early. This tells them what the load and its entry have used. */
const learnTags = <A, E, R>(
  call: LoadCall<A, E, R>,
  target: Storable["targets"][number],
  gained: ReadonlySet<string>,
  recorded?: ReadonlyArray<string>
): void => {
  const { expected, key } = target
  const missing = expected.guessed.length === 0 ? [] : Prefetched.missingGuesses(target)
  const isNeeded = (tagKey: string) => gained.has(tagKey) || recorded?.includes(tagKey) === true
  if (missing.length > 0) ExpectedTags.recordLoad(call, key, missing.every(isNeeded))
  if (recorded !== undefined) ExpectedTags.learn(call, key, expected, recorded)
}

/** A value that was made from a stale one (`staleSince`) is stale again. */
const isUselessReload = <A, E>(outcome: Outcome<A, E>, { staleSince }: Dependencies): boolean =>
  outcome._tag === "Failed" ||
  Number.isFinite(staleSince) ||
  (outcome._tag === "Loaded" && outcome.outage !== undefined)

const outcomeOf = <A, E, R>(
  call: LoadCall<A, E, R>,
  one: Loading,
  exit: Exit.Exit<ReadonlyMap<string, A>, E>,
  dependencies: Dependencies,
  stored: Storing.Stored | undefined
): Outcome<A, E> => {
  const { source } = call
  const { key } = one
  const write = stored?.write
  const values = valuesOf(exit, key)
  const notStored = stored === undefined ? whyNotStorable(call, one) : stored.notStored
  // This is what the loads that use the value inherit: its tags, even if it has got no entry.
  const ingredient = dependencies.ingredient(() => call.tagKeysOf(key, values), write?.tagKeys)
  const cause = causeOf(source, exit, key)
  if (cause !== undefined) return { _tag: "Failed", cause, of: culpritOf(source), ingredient, notStored }
  if (values.length === 0) return { _tag: "Absent", ingredient, notStored }
  return {
    _tag: "Loaded",
    value: values[0] as A,
    json: write?.json,
    // The cast is safe, because the store's own codec has decoded the copy.
    copy: write?.copy as A | undefined,
    expiresAt: notStored === undefined ? write?.expiresAt : undefined,
    outage: one.outage ?? stored?.outage,
    ingredient,
    notStored
  }
}
