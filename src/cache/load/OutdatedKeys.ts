/**
 * Finds the keys whose tags were expired while they were being loaded, by reading the tags' versions again. That costs
 * a round trip, and the next read would find such an entry invalid anyway. So it is done only in two cases:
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
 * A key is `"invalid"` if its entry would be a miss. It is `"unshared"`, and only withheld from late callers, if the
 * entry would be stale, or if a tag was expired that only the late callers' options give it.
 */
export type Outdated = ReadonlyMap<string, "invalid" | "unshared">

export const toCheck = <A, E, R>(
  { entries }: LoadCall<A, E, R>,
  { dependencies, keys }: LoadedEntries.Ran<A, E>,
  writes: LoadedEntries.Made["writes"]
): ReadonlyArray<Loading> =>
  // Plain JSON records no versions, except for a tenant's entry that ends with a write of its key without a tenant.
  entries.format.hasEnvelope || dependencies.followsOutside
    ? keys.filter(({ flight, key }) => hasLateCallers(flight) || (dependencies.guarded.has(key) && writes.has(key)))
    : []

export const find = <A, E, R>(
  call: LoadCall<A, E, R>,
  { dependencies, exit, keys }: LoadedEntries.Ran<A, E>,
  writes: LoadedEntries.Made["writes"]
): Effect.Effect<Outdated> => {
  // A key that gets no entry, as after a failure, still has a result for late callers. So it gets the record of
  // versions that its entry would have had: those of the tags from the store's options, of the tags that the load has
  // declared or inherited, of the key itself, and of the inner keys, which all keys of the load share.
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
  // `complete` first fetches those versions that the load has not read yet.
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
