/**
 * Hands the tags' **versions** that a lookup has read on to the load that follows, which saves a round trip. A version
 * is a small entry on the server that `expireTags` replaces, and an entry is valid while those that it records stay.
 *
 * 1. The lookup reads the entry, and the versions of the tags that it expects.
 * 2. On a miss, the load makes the versions that were missing, by a write that is conditional on their misses.
 * 3. It reads its data, and the new entry records the versions. So any expiry during the load invalidates the entry.
 *
 * The version of a tag that nobody expected is read after the data, and may cost a second load (`LateVersions.ts`).
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Backend } from "../../core/backend/Backend.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Lifetimes } from "./Lifetimes.ts"
import type { Compared } from "./SeenVersions.ts"
import { HeldVersion, type TagState } from "./TagState.ts"
import type { States } from "./TagVersions.ts"

/** The keys of the versions that an entry will probably record. */
export interface Expected {
  /** Of the tags that are known before the load, as from the options. */
  readonly named: ReadonlyArray<string>
  /** Of the tags that only a load reveals, guessed from the key's last entry or from the store's other entries. */
  readonly guessed: ReadonlyArray<string>
}

/** A key whose data a load is about to read, with what its lookup has learned. */
export interface Target {
  readonly expected: Expected
  /** The tags' `states` that the lookup has read, and the `entry` that it has found. */
  readonly compared?: Compared | undefined
}

export const noStates: States = new Map()

/**
 * Whether a load may use a state, which may be **held** in a near cache's memory. If the server has evicted a held
 * version, other clients would reject the new entry. A held miss is too old to be the condition of step 2.
 */
const isUsable = (state: TagState): boolean => {
  if (state instanceof HeldVersion) return !state.isEvicted
  return state._tag === "Version" || (state._tag === "Missing" && state.isHeld !== true)
}

/** The states that the lookups have read for the expected tags, and for the tags of the entries that were found. */
export const fromLookups = (backend: Backend, targets: ReadonlyArray<Target>): States => {
  let states: Map<string, TagState> | undefined
  for (const { compared, expected } of targets) {
    // A near cache may hold an old version, and an entry that was loaded under it would be invalid from the start.
    if (compared === undefined || (backend.isNear && compared.isFresh !== true)) continue
    const recorded = compared.entry?.tagKeys ?? []
    // The guess usually equals the recorded tags, so this avoids looking at them twice.
    const guessed = expected.guessed.filter((key, at) => key !== recorded[at])
    for (const key of expected.named.concat(guessed, recorded)) {
      const state = compared.states.get(key)
      if (state !== undefined && isUsable(state)) states = (states ?? new Map()).set(key, state)
    }
  }
  return states ?? noStates
}

/** The keys of the versions that were only guessed, and that the target's lookup found missing. */
export const missingGuesses = ({ compared, expected }: Target): ReadonlyArray<string> => {
  const isCertain = (key: string) => expected.named.includes(key) || compared?.entry?.tagKeys.includes(key) === true
  return expected.guessed.filter((key) => compared?.states.get(key)?._tag === "Missing" && !isCertain(key))
}

interface Making {
  /** The guesses that have often been wrong, whose versions are not made. */
  readonly skipped: ReadonlySet<string>
  /** The versions must outlive an entry of this many milliseconds. They are shortened if no entry needs them. */
  readonly entryLifetime: number
}

/**
 * Runs step 2 beside the start of `load`, which gets an effect that waits for the new states. On Redis, a load begins
 * with a request for a lease on its keys, so the two share a round trip.
 */
export const makingMissing = <A, E, R>(
  lifetimes: Lifetimes,
  states: States,
  { skipped, entryLifetime }: Making,
  load: (made: Effect.Effect<States>) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => {
  const missing = new Map<string, TagState>()
  states.forEach((state, key) => {
    if (state._tag === "Missing" && !skipped.has(key)) missing.set(key, state)
  })
  if (missing.size === 0) return load(Effect.succeed(states))
  return Effect.acquireUseRelease(
    Fibers.forkNow(lifetimes.makeMissing(missing, { entryLifetime, mayShorten: true })),
    (fiber) => load(Effect.map(Fiber.join(fiber), (made) => new Map([...states, ...made]))),
    (fiber) => Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))
  )
}
