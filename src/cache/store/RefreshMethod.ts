/**
 * A store's method `refresh`, which runs an effect and returns its value. What it stores depends on the caller:
 *
 * - Usually the value replaces the key's entry (`Refresh.ts`).
 * - In a transaction, the key is removed. In a load that an audit repeats to check a cached value, nothing is written.
 *   The caller's `operations` see to both (`TransactionRule.ts`).
 * - An **isolated** caller is in a database driver's transaction, or may have lost its tenant by accident, as across a
 *   `runPromise`. Its value may be uncommitted or any tenant's, so the key is removed here.
 *
 * The call may run inside the **outer loads** of other entries, whose values are then made of this value. They must
 * depend on it, just as if they had read it from the cache.
 */
import * as Effect from "effect/Effect"
import * as Batch from "../../core/backend/Batch.ts"
import * as misuse from "../../core/model/misuse.ts"
import * as Namespaces from "../context/Namespaces.ts"
import * as Owners from "../context/Owners.ts"
import * as Entries from "../entry/Entries.ts"
import * as Caller from "../lookup/Caller.ts"
import * as PendingRead from "../lookup/PendingRead.ts"
import * as Settings from "../options/Settings.ts"
import * as Warnings from "../Warnings.ts"
import { type Parts, withOptions } from "./Access.ts"
import { type WriteAccess, writing } from "./WriteAccess.ts"

export const make =
  <Self, A, E, R, K>(parts: Parts<Self, A, E, R, K>) =>
  (id: K, effect: Effect.Effect<A, E, R>, options?: Settings.AnyOptions<A, E, R>) =>
    withOptions(parts, "refresh", id, options, (settings) =>
      writing(parts, (access) => refresh(parts, access, id, effect, settings), "refresh")
    )

const refresh = <Self, A, E, R, K>(
  { options, views }: Parts<Self, A, E, R, K>,
  access: WriteAccess<A, R, K>,
  id: K,
  effect: Effect.Effect<A, E, R>,
  callSettings: Settings.Settings<A, E, R>
) => {
  const { backend, caller, encodeKey, entries, operations } = access
  const encoded = encodeKey(id)
  const settings = Settings.ofOwner(callSettings, entries.owner)
  const isolation = Caller.isolationOf(caller, views.rule, options.transactional)
  const isInTransaction = Caller.transactionFor(caller, options.transactional) !== undefined
  const removesKey = isInTransaction || isolation !== undefined
  const hasOwnOperations = isInTransaction || caller.auditing?.load !== undefined

  // An outer load for all tenants must not cache what it has made of one tenant's data.
  const mayBeTenantData = Owners.isTenant(entries.owner) || isolation === "namespace"
  if (mayBeTenantData) Namespaces.recordTenantRead(caller.namespace, caller.loads)
  // This is undefined unless an outer load inherits tags.
  const outer = PendingRead.of(caller.loads, backend, entries, settings)
  // If no entry collects the tags that the effect declares, `unstored` passes them to the outer loads.
  const load = removesKey && outer !== undefined ? outer.unstored(checked(effect)) : effect

  const refreshed =
    isolation === undefined || hasOwnOperations
      ? operations.refresh(backend, entries, encoded.key, encoded.id, load, settings, caller)
      : loadAndRemove(access, isolation, encoded.key, load)
  const value = Effect.flatMap(refreshed, (value) => {
    outer?.loaded(() => Entries.tagKeysOf(entries, settings, [value], encoded.id))
    // A `GhostDB.store` encodes and decodes the value, so that the caller gets what a hit would give.
    return Entries.delivered(backend, entries, value)
  })
  if (outer === undefined) return value
  // Both give the outer loads the key's known tags if the effect fails. `follow` also lets any later write of the key
  // invalidate their entries, which this call's own removal would do at once.
  return removesKey ? outer.run([encoded], value, hasValue) : outer.follow([encoded], value, hasValue)
}

/** Each success of a refresh has a value. */
const hasValue = () => true

const checked = <A, E, R>(effect: Effect.Effect<A, E, R>) => misuse.effect("refresh takes an effect", effect)

const loadAndRemove = <A, E, R, K>(
  { backend, entries, operations }: WriteAccess<A, R, K>,
  isolation: Caller.Isolation,
  key: string,
  effect: Effect.Effect<A, E, R>
) => {
  const warning =
    isolation === "namespace" ? Warnings.readWithoutNamespace(backend.context, entries.name.text) : Effect.void
  return Effect.tap(Effect.andThen(warning, checked(effect)), () => Batch.only(operations.delete(backend, [key])))
}
