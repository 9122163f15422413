/**
 * Finds the keys whose tags were expired while they were being loaded, by reading the tags' **versions** again: small
 * entries on the server that an expiry replaces. Each **inner key**, a cached key that the load has read, has one too.
 * The check costs a round trip, and the next read would find such an entry invalid anyway. So it has only two cases:
 *
 * - The key has a **late caller**, who joined after the load began, and may know of the expiry.
 * - Its server has no conditional writes, so that the entry is **guarded** by a version of the key itself. Only
 *   checking that version keeps an outdated value from replacing one that was put.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Batch from "../../core/backend/Batch.ts"
import { hasLateCallers } from "../flight/Flight.ts"
import * as SeenVersions from "../tags/SeenVersions.ts"
import * as LoadedEntries from "./LoadedEntries.ts"
import type { LoadCall, Loading } from "./LoadSource.ts"

/**
 * A key is `"invalid"` if its entry would be a miss. It is `"unshared"`, and only withheld from late callers, if a tag
 * was expired with `keepStale`, which lets the entry be served as stale, or if only late callers name the expired tag.
 */
export type Outdated = ReadonlyMap<string, "invalid" | "unshared">

export const toCheck = <A, E, R>(
  { entries }: LoadCall<A, E, R>,
  { dependencies, keys }: LoadedEntries.Ran<A, E>,
  writes: LoadedEntries.Made["writes"]
): ReadonlyArray<Loading> =>
  // Only an envelope, the JSON around a value, records versions. But with `followsOutside`, even a tenant's bare value
  // is stored with one: that of the same key without a tenant, so that a job's write of that key ends it.
  entries.format.hasEnvelope || dependencies.followsOutside
    ? keys.filter(({ flight, key }) => hasLateCallers(flight) || (dependencies.guarded.has(key) && writes.has(key)))
    : []

export const find = <A, E, R>(
  call: LoadCall<A, E, R>,
  { dependencies, exit, keys }: LoadedEntries.Ran<A, E>,
  writes: LoadedEntries.Made["writes"]
): Effect.Effect<Outdated> => {
  // A **record** has the keys of versions (`tagKeys`), what the load saw under each (`seen`), and a `shared` record
  // that is checked with it. Each of the `writes` is one. A key that gets no entry, as after a failure, still has a
  // result for late callers, and so gets the record that its entry would have had: the options' tags, those that the
  // load has declared or inherited (`gained`), the key's own versions, and as `shared` the inner keys.
  const withoutEntry = keys.filter(({ key }) => !writes.has(key))
  const ofOptions = new Map(
    withoutEntry.map(({ key }) => [key, call.tagKeysOf(key, LoadedEntries.valuesOf(exit, key))])
  )
  const { innerKeys = [], tagKeys: gained = [] } = withoutEntry.length === 0 ? {} : dependencies.parts
  const recordOf = (tagKeys: ReadonlyArray<string>) => ({ ...dependencies.recordOf(tagKeys, /* now */ 0), tagKeys })
  const check = Effect.suspend(() => {
    const ofInnerKeys = recordOf(innerKeys)
    const records = keys.map(
      ({ key }) =>
        writes.get(key) ?? {
          ...recordOf([...(ofOptions.get(key) ?? []), ...gained, ...dependencies.ownVersionsOf(key)]),
          shared: ofInnerKeys
        }
    )
    // The load has seen no version of a tag that only late callers name, so the time of its expiry decides.
    const ofLateCallers = keys.map((one, at) => ({
      loadedAt: dependencies.startedAt ?? -Infinity,
      seen: [],
      tagKeys: lateCallersTagKeys(call, one, LoadedEntries.valuesOf(exit, one.key), records[at]?.tagKeys ?? [])
    }))
    return SeenVersions.check(call.backend, [...records, ...ofLateCallers], /* known */ undefined, /* fresh */ true)
  })
  const own = [...ofOptions.values()].flat()
  // `complete` first fetches the versions that the load has not read yet, and rechecks those of `own` that came with
  // cached values, and so may be newer than the data. The versions that it has to make outlive `holder.lifetime`.
  const completed = dependencies.complete([...own, ...gained, ...innerKeys], () => own, dependencies.holder.lifetime)
  return Effect.map(Effect.andThen(completed, check), (checked) => {
    // `checked` has a result for each key's record, and then one for each key's late callers.
    const outdated = new Map<string, "invalid" | "unshared">()
    for (const [{ key }, validity] of Batch.zip(keys, checked.slice(keys.length))) {
      if (Result.isFailure(validity) || validity.success.isInvalidated) outdated.set(key, "unshared")
    }
    for (const [{ key }, validity] of Batch.zip(keys, checked)) {
      if (Result.isFailure(validity) || validity.success.isInvalidated) outdated.set(key, "invalid")
      else if (Number.isFinite(validity.success.staleSince)) outdated.set(key, "unshared")
    }
    return outdated
  })
}

/** The keys of the tag versions that late callers name for a key, and that its entry does not record. */
const lateCallersTagKeys = <A, E, R>(
  { entries, settings }: LoadCall<A, E, R>,
  { flight, key }: Loading,
  values: ReadonlyArray<A>,
  recorded: ReadonlyArray<string>
): ReadonlyArray<string> => {
  // The cast is safe, because only calls of stores with the same schema and entry format share a flight.
  const others = ([...(flight.lateCallers ?? [])] as Array<LoadCall<A, E, R>>).filter(
    (other) => other.entries !== entries || other.settings.tagsOf !== settings.tagsOf
  )
  if (others.length === 0) return []
  const named = new Set(others.flatMap((other) => other.tagKeysOf(key, values)))
  for (const tagKey of recorded) named.delete(tagKey)
  return [...named]
}
