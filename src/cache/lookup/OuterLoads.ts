/**
 * Makes the loads around a read (the **outer loads**) depend on it in the right tenant's name. An entry's **owner** is
 * its tenant, `nobody` outside tenants' namespaces, or `everybody` if all tenants share it.
 */
import * as Effect from "effect/Effect"
import type { Backend } from "../../core/backend/Backend.ts"
import * as Owners from "../context/Owners.ts"
import { describeForLoad, type Entries, outsideWritesReachTenants } from "../entry/Entries.ts"
import type { Settings } from "../options/Settings.ts"
import { Dependencies } from "../tags/Dependencies.ts"
import * as EnclosingLoads from "../tags/EnclosingLoads.ts"

/** Has all `loads` record a version of each key. A write of the key removes that, and so ends their entries. */
export const recordKeys = <A, R>(
  loads: ReadonlyArray<Dependencies>,
  entries: Entries<A, R>,
  owner: Owners.Owner,
  keys: ReadonlyArray<string>
): Effect.Effect<void> => {
  const [first, ...others] = loads
  // If a write without a tenant ends a tenant's entries too, the keys' versions outside namespaces count as well.
  const followsOutside = Owners.isTenant(owner) && outsideWritesReachTenants(entries)
  return first?.willRead(keys, others, followsOutside) ?? Effect.void
}

/**
 * For a read that may serve several tenants, as a resolver's batch does, so that its keys have no namespace. Each outer
 * load depends on those keys in its own tenant's namespace.
 */
export const recordKeysOfOwnTenants = <A, R>(
  loads: ReadonlyArray<Dependencies>,
  entries: Entries<A, R>,
  keys: ReadonlyArray<string>
): Effect.Effect<void> => {
  const byOwner = Map.groupBy(loads, ({ holder }) => holder.owner ?? Owners.nobody)
  const ofOwners = Array.from(byOwner, ([owner, ownerLoads]) => {
    const ownerKeys = keys.map((key) => Owners.keyOf(owner, key))
    return recordKeys(ownerLoads, entries, owner, ownerKeys)
  })
  return Effect.all(ofOwners, { discard: true })
}

/**
 * Runs the load of a value that all tenants share, and that gets no entry. Such a load usually gives its tags straight
 * to the outer loads. But any tenant's `expireTags` must invalidate this value, so its tags are first collected in the
 * name of its own store, and then passed on.
 */
export const runForAllTenants = <A, R, B, E, S>(
  loads: ReadonlyArray<Dependencies>,
  backend: Backend,
  entries: Entries<A, R>,
  settings: Settings<A>,
  effect: Effect.Effect<B, E, S>
): Effect.Effect<B, E, S> => {
  // The collector acts as a store whose entries hold tags and inherit inner ones, whatever the real store does.
  const holder = { ...describeForLoad(entries, settings), holdsTags: true, inheritsTags: true }
  // A transaction may have taken its snapshot as early as the outer loads began.
  const since = loads.reduce((time, { startedAt = 0 }) => Math.min(time, startedAt), Infinity)
  // The load may create versions of tags. With `isFenced`, `lifetimes` shortens the TTLs of those that were not needed.
  const collector = new Dependencies(backend, holder, since, { isFenced: true })
  const passOn = () => EnclosingLoads.use(loads, collector.ingredient(noTagsOfOptions))
  return collector.lifetimes.around(
    Effect.suspend(() => EnclosingLoads.run(collector, effect, /* flights */ [], passOn))
  )
}

const noTagsOfOptions = () => []
