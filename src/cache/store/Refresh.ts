/**
 * A store's `refresh`: runs the user's effect, and stores its value in place of the old one. If the new value is not
 * stored, the old one is removed.
 *
 * It runs in a `Fill`, which first takes a **fence**: a token by which the server refuses the new entry if anybody else
 * has written the key since. `Dependencies` collects the tags that the effect declares or inherits from its reads.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, CommandError, Entry } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import { KeyError } from "../../core/model/GhostDBError.ts"
import * as JsonValue from "../../core/model/JsonValue.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Entries from "../entry/Entries.ts"
import * as ExpectedTags from "../entry/ExpectedTags.ts"
import * as Prepare from "../entry/Prepare.ts"
import * as Fill from "../flight/Fill.ts"
import { reasonOfEnd } from "../load/LoadSource.ts"
import type { Caller } from "../lookup/Caller.ts"
import * as Trust from "../lookup/Trust.ts"
import type { Settings } from "../options/Settings.ts"
import * as StoreStats from "../stats/StoreStats.ts"
import { Dependencies } from "../tags/Dependencies.ts"
import * as EnclosingLoads from "../tags/EnclosingLoads.ts"
import * as Warnings from "../Warnings.ts"
import { describeForWrite, maxAttempts } from "./Writes.ts"

/** One call of `refresh`. `id` is the key as the user gave it. */
interface Refreshing<A, E, R> {
  readonly backend: Backend
  readonly entries: Entries.Entries<A, R>
  readonly key: string
  readonly id: unknown
  readonly effect: Effect.Effect<A, E, R>
  readonly settings: Settings<A>
  readonly caller: Caller
  readonly stats: StoreStats.Recorder
}

export const refresh = <A, E, R>(
  backend: Backend,
  entries: Entries.Entries<A, R>,
  key: string,
  id: unknown,
  effect: Effect.Effect<A, E, R>,
  settings: Settings<A>,
  caller: Caller
): Effect.Effect<A, E | CommandError, R> => {
  if (typeof key !== "string") return Effect.fail(new KeyError({ key, reason: "NotAString" }))
  const stats = StoreStats.of(backend.context, entries.name)
  const call = { backend, entries, key, id, effect, settings, caller, stats }
  const first = Fill.replace(backend, key, { isExact: entries.format.hasEnvelope }, (fill) => {
    const startedAt = caller.clock.currentTimeMillisUnsafe()
    const storage = { isFenced: fill.isFenced(key) }
    const dependencies = new Dependencies(backend, describeForWrite(entries, settings), startedAt, storage)
    return dependencies.lifetimes.around(loadAndStore(call, fill, dependencies))
  })
  return Effect.gen(function* () {
    const { notStored, newEntry, value } = yield* first
    if (notStored === undefined) return value
    for (let attempt = 0; newEntry !== undefined && attempt < maxAttempts; attempt++) {
      const again = yield* storeIfSame(call, newEntry)
      if (again === undefined) return value
      if (again === "differs") break
    }
    stats.reads.notStored.add(notStored)
    return yield* Effect.as(Batch.only(backend.delete([key])), value)
  })
}

/** Gives the effect's value, the entry that was sent for it, and the statistics' reason if that is not stored. */
const loadAndStore = Effect.fnUntraced(function* <A, E, R>(
  call: Refreshing<A, E, R>,
  fill: Fill.Fill,
  dependencies: Dependencies
) {
  const { backend, caller, effect, entries, id, key, settings, stats } = call
  const { clock } = caller
  // The versions of the options' tags are read first, so that an expiry during the effect invalidates the new entry.
  const expected = { named: ExpectedTags.named(entries, settings, id), guessed: [] }
  yield* dependencies.begin(entries.tagKeys(settings.fixedTags), [{ expected }])
  // Faults in which a server may have missed removals are numbered, and an entry from before one is not trusted. So the
  // client first learns of new faults, and the entry records the latest number (`faultEpoch`).
  yield* Trust.catchUp({ backend, entries }, [], clock.currentTimeMillisUnsafe()) ?? Effect.void
  // A tenant's entry may also have to end when a job without a tenant writes the key.
  if (Entries.loadsFollowOutside(entries)) yield* dependencies.followOutside([key])
  dependencies.faultEpoch = Trust.epochOf({ backend, entries }, [])

  const startedAt = Fibers.now(clock)
  const value = yield* Effect.onError(EnclosingLoads.run(dependencies, effect), (cause) =>
    Effect.sync(() => {
      passTagsToOuterLoads(call, dependencies, [])
      stats.reads.notStored.add(reasonOfEnd(cause))
    })
  )
  const took = Fibers.now(clock) - startedAt
  stats.loaded(1, took)

  const keyed = [{ key, id, value }]
  // In place of an entry, a string is the reason why the value cannot be stored.
  const [newEntry = "unfit"] = yield* Prepare.loaded(entries, keyed, settings, { dependencies, took }, clock)
  passTagsToOuterLoads(call, dependencies, [value])
  if (typeof newEntry === "string") return { value, newEntry: undefined, notStored: newEntry }
  // The value may be made of uncommitted rows. A refresh cannot wait for the commit: the old entry must go now.
  if (dependencies.uncommitted !== undefined) return { value, newEntry: undefined, notStored: "inner" as const }
  const notStored = yield* store(call, fill, newEntry.entry)
  if (notStored === "too_large") dependencies.lifetimes.remove(key)
  return { value, newEntry, notStored }
})

/** If the refresh runs inside the loads of other values, those inherit its tags. `values` is empty after a failure. */
const passTagsToOuterLoads = <A, E, R>(
  { caller, entries, id, settings }: Refreshing<A, E, R>,
  dependencies: Dependencies,
  values: ReadonlyArray<A>
): void => {
  const ownTags = () => Entries.tagKeysOf(entries, settings, values, id)
  EnclosingLoads.use(caller.loads, dependencies.ingredient(ownTags))
}

/** Stores the entry unless its key was written during the fill, and says why it is not stored, if it is not. */
const store = Effect.fnUntraced(function* <A, E, R>(call: Refreshing<A, E, R>, fill: Fill.Fill, entry: Entry) {
  const { backend, entries, key } = call
  const answer = (yield* fill.store([entry])).get(key)
  const written = answer && (yield* Effect.fromResult(answer))
  if (written === "TOO_LARGE") yield* Warnings.tooLarge(backend.context, entries.name.text, key)
  return fill.whyNotStored(key, answer)
})

/**
 * Tries again after the server has refused the entry. Another writer may have stored the same value, as a second
 * refresh does. That value is right, so it must not be removed.
 */
const storeIfSame = <A, E, R>(call: Refreshing<A, E, R>, { entry, json }: Prepare.Prepared) => {
  const { backend, entries, key } = call
  return Fill.replace(backend, key, { isExact: entries.format.hasEnvelope }, (fill) =>
    Effect.gen(function* () {
      const read = yield* backend.get(key, { fresh: true })
      const stored = read._tag === "Hit" ? Result.getOrUndefined(entries.format.read(read.value)) : undefined
      if (stored?._tag !== "Value" || !JsonValue.isSame(stored.json, json)) return "differs"
      return yield* store(call, fill, entry)
    })
  )
}
