/**
 * Sets up a load so that a write during it is noticed, and hands it to `LoadRun.ts`.
 *
 * - A value for the servers is stored through a `Fill`, which first takes a **fence** for each key (a **lease** on
 *   Redis): a token by which the server refuses the value if the key is written meanwhile.
 * - The value of a query with `local: true` stays in this process, where a watch notices writes of its tags.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as Entries from "../entry/Entries.ts"
import * as ExpectedTags from "../entry/ExpectedTags.ts"
import * as Fill from "../flight/Fill.ts"
import * as Gossip from "../partitions/Gossip.ts"
import { Dependencies } from "../tags/Dependencies.ts"
import { Lifetimes } from "../tags/Lifetimes.ts"
import * as Prefetched from "../tags/Prefetched.ts"
import type { States } from "../tags/TagVersions.ts"
import * as Warnings from "../Warnings.ts"
import type { Ran } from "./LoadedEntries.ts"
import * as LoadRun from "./LoadRun.ts"
import type { LoadCall, Loading, Outcome } from "./LoadSource.ts"
import type { LocalPath } from "./LocalPath.ts"
import * as LocalStoring from "./LocalStoring.ts"
import * as Storing from "./Storing.ts"

export const together: LoadRun.Options = { isAlone: false, awaitsStore: true }

/** Gives the outcomes in the order of the keys. In a network partition, the client first reports unreachable nodes. */
export const run = <A, E, R>(
  call: LoadCall<A, E, R>,
  led: ReadonlyArray<Loading>,
  options: LoadRun.Options
): Effect.Effect<ReadonlyArray<Outcome<A, E>>, never, R> =>
  Gossip.beforeLoad(call.backend.context, () =>
    call.local !== undefined && led[0] !== undefined
      ? runLocally(call, call.local, led[0])
      : runInFill(call, led, options)
  )

export const waitsForLease = <A, E, R>(call: LoadCall<A, E, R>, led: ReadonlyArray<Loading>): boolean =>
  call.backend.takesLeases?.() === true &&
  led.some((one) => one.fence === undefined && LoadRun.whyNotStorable(call, one) === undefined)

const runInFill = <A, E, R>(
  call: LoadCall<A, E, R>,
  led: ReadonlyArray<Loading>,
  options: LoadRun.Options
): Effect.Effect<ReadonlyArray<Outcome<A, E>>, never, R> => {
  const { backend, caller, entries, settings } = call
  const keys = led.filter((one) => LoadRun.whyNotStorable(call, one) === undefined)
  const holder = Entries.describeForLoad(entries, settings)
  // Each tag has a version on the server, which must live as long as the entries that record it.
  const lifetimes = new Lifetimes(backend, entries.isOnlyCopy !== true)
  const targets = keys.map(({ compared, key }) => ({ key, compared, expected: ExpectedTags.of(call, key) }))
  const prefetched = Prefetched.fromLookups(backend, targets)
  // A tenant's entry also records the version that its key has without a tenant, so that a job's write ends it. If that
  // version must be created, it is marked as one that only tenants use so far.
  if (entries.followsOutside === true)
    lifetimes.expect([...prefetched.keys(), ...keys.map(({ key }) => KeyVersion.of(key))])

  const loadWith = (states: Effect.Effect<States>) =>
    Fill.run(backend, keys, { kind: "load", isExact: entries.format.hasEnvelope }, (fill) => {
      const storage = { isStored: keys.length > 0, isFenced: keys.some(({ key }) => fill.isFenced(key)), lifetimes }
      const dependencies = new Dependencies(backend, holder, caller.clock.currentTimeMillisUnsafe(), storage)
      const store = (ran: Ran<A, E>) =>
        options.awaitsStore ? storeThrough(call, fill, ran) : storeLater(call, fill, ran)
      const storable = { keys, targets, states, unfenced: unfencedOf(call, fill, keys) }
      return LoadRun.run(call, store, dependencies, led, storable, options)
    })
  if (prefetched.size === 0 || !waitsForLease(call, keys)) return lifetimes.around(loadWith(Effect.succeed(prefetched)))
  // The round trip for the leases also creates the versions that the lookups have found missing. Some tags were only
  // guessed from earlier entries, and are skipped if such guesses have often been wrong.
  const unreliable = targets.filter(({ key }) => !ExpectedTags.isReliable(call, key))
  const skipped = new Set(unreliable.flatMap(Prefetched.missingGuesses))
  return lifetimes.around(
    Prefetched.makingMissing(lifetimes, prefetched, { skipped, entryLifetime: holder.lifetime }, loadWith)
  )
}

/** The requests of a cached `RequestResolver` still get their values if storing dies, as a user's own client may. */
const storeThrough = <A, E, R>(
  call: LoadCall<A, E, R>,
  fill: Fill.Fill,
  ran: Ran<A, E>
): Effect.Effect<ReadonlyMap<string, Storing.Stored> | undefined, never, R> => {
  const storing = Storing.run(call, fill, ran)
  if (call.source.method !== "resolver") return storing
  return Effect.catchDefect(storing, (defect) => {
    const { backend, entries } = call
    const warning = Warnings.notStored(backend.context, entries.name.text, ran.keys[0]?.key ?? "", Cause.die(defect))
    return Effect.as(warning, undefined)
  })
}

const storeLater = <A, E, R>(call: LoadCall<A, E, R>, fill: Fill.Fill, ran: Ran<A, E>) => {
  const storing = (fill: Fill.Fill) => ran.dependencies.lifetimes.around(storeThrough(call, fill, ran))
  return Effect.as(fill.inBackground(storing), undefined)
}

/**
 * The keys whose servers have no fences, such as GhostDB's Go servers. Their entries record a version of the key itself
 * instead, which a write of the key removes. A query needs none, since no program writes its key. A value that lives
 * only in the cache (`isOnlyCopy`) gets none, since losing the version would lose the value.
 */
const unfencedOf = <A, E, R>(
  { backend, entries, settings }: LoadCall<A, E, R>,
  fill: Fill.Fill,
  keys: ReadonlyArray<Loading>
) => {
  if (!entries.format.hasEnvelope || entries.isOnlyCopy === true || settings.query !== undefined) return undefined
  // If a user has wrapped the client, `behind` is the context of the wrapped client.
  const { nodes } = backend.context.behind ?? backend.context
  if (nodes?.state.current.nodes.states.some(({ fences }) => fences === false) !== true) return undefined
  return keys.flatMap(({ key }) => (fill.isFenced(key) ? [] : key))
}

const runLocally = <A, E, R>(call: LoadCall<A, E, R>, local: LocalPath, one: Loading) => {
  const { backend, caller, entries, settings } = call
  const now = caller.clock.currentTimeMillisUnsafe()
  const dependencies = new Dependencies(backend, Entries.describeForLoad(entries, settings), now, {
    isStored: false,
    isLocal: true
  })
  // The watch notices writes of the tags in `gained`, so that set gets the tags of the options too.
  for (const tagKey of ExpectedTags.named(entries, settings, call.asked.idOf(one.key))) dependencies.gained.add(tagKey)
  const storable = { keys: [one], targets: [], states: Effect.succeed(Prefetched.noStates) }
  return Effect.acquireUseRelease(
    Effect.sync(() => local.watch(call, dependencies.gained, one.flight)),
    (watch) => {
      const storing = (ran: Ran<A, E>) =>
        Effect.map(
          LocalStoring.run(call, { local, loading: one, watch }, ran),
          (stored) => new Map([[one.key, stored]])
        )
      return LoadRun.run(call, storing, dependencies, [one], storable, together)
    },
    (watch) => Effect.sync(() => watch.release())
  )
}
