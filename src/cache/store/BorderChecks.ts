/**
 * Reports a write that seems meant for an entry which it leaves in place. A key can have an entry in a tenant's
 * namespace and one **outside** any namespace, and a write on one side does not end a value that was put on the other
 * (see `Border.ts`). A logout would then silently miss its session. So such a removal is **refused**, by a defect that
 * asks the user which side is meant. A store with the option `namespace` has answered that, and refuses nothing.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Backend } from "../../core/backend/Backend.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import * as Namespaces from "../context/Namespaces.ts"
import * as Owners from "../context/Owners.ts"
import * as StoreUse from "../context/StoreUse.ts"
import { type Entries, outsideWritesReachTenants } from "../entry/Entries.ts"
import type { Caller } from "../lookup/Caller.ts"
import * as TenantMarkers from "../tags/TenantMarkers.ts"
import * as Warnings from "../Warnings.ts"
import { reloadableOf, type Store } from "./Border.ts"
import * as MissedByTenant from "./MissedByTenant.ts"

/** `"invalidating"` runs a write to the database, and then removes entries. */
export type WriteKind = "put" | "refresh" | "remove" | "invalidating"

export const isRemoval = (kind: WriteKind): boolean => kind === "remove" || kind === "invalidating"

/** Adds checks to a call. `keys` has the call's keys by the time that it runs. */
type WithChecks = <B, F, S>(call: Effect.Effect<B, F, S>, keys: ReadonlyArray<string>) => Effect.Effect<B, F, S>

/** The checks of a write, if it needs any. `client` is the plain back end, and `backend` the write's own. */
export const of = <A, R, K>(
  store: Store<A, R, K>,
  client: Backend,
  { backend, caller, entries }: { backend: Backend; caller: Caller; entries: Entries<A, R> },
  kind: WriteKind
): WithChecks | undefined => {
  if (Owners.isTenant(entries.owner)) return ofTenant(store, client, backend, kind)
  if (entries.owner === Owners.everybody) return undefined
  StoreUse.of(client.context, entries.name.text).isUsedOutside = true
  return Namespaces.isOutsideByChoice(caller.namespace) ? undefined : ofOutside(store, client, kind)
}

/** A tenant's write. If it leaves a value that was put outside, the user gets a warning, or for a removal a defect. */
const ofTenant = <A, R, K>(
  store: Store<A, R, K>,
  client: Backend,
  backend: Backend,
  kind: WriteKind
): WithChecks | undefined => {
  if (store.views.rule === "required" || reloadableOf(store) === "all") return undefined
  const { entries } = store.views.root
  const outside = { client, entries, removesLoaded: backend !== client }
  const usage = StoreUse.of(client.context, entries.name.text)
  usage.isPutByTenants ||= kind === "put"
  // Each check costs a request. So a client makes none if it has seen tenants load the store, and no use outside.
  const mayHaveOutside = usage.isUsedOutside || !usage.isLoadedByTenants
  // If tenants put values of their own, a removal probably means those, so an entry outside only earns a warning.
  const isRefusable = isRemoval(kind) && entries.lacksNamespaceRule === true && !usage.isPutByTenants && mayHaveOutside
  if (!isRefusable) {
    if (!usage.isUsedOutside || usage.isWarned) return undefined
    return (call, keys) => Effect.tap(call, () => MissedByTenant.warnIfAny(outside, keys))
  }
  // A write to the database comes after the check, so that a refused one never begins. A removal is sent before the
  // check, since one that is interrupted must be retried.
  if (kind === "invalidating") return (call, keys) => Effect.andThen(MissedByTenant.refuse(outside, keys), call)
  return (call, keys) => Effect.tap(call, () => MissedByTenant.refuse(outside, keys))
}

/** A write outside, whose caller has probably forgotten its namespace if the store has tenants. */
const ofOutside = <A, R, K>(store: Store<A, R, K>, client: Backend, kind: WriteKind): WithChecks | undefined => {
  const { context } = client
  const { entries } = store.views.root
  // Other processes may have tenants, unless the cache is in this one.
  const mayHaveTenants = context.isOff !== true && (context.isInProcess !== true || Namespaces.tenants.exist)
  // With `transactional: false`, which `declared` reflects, even a loaded value may be an only copy.
  const mayHaveOnlyCopies = !store.onlyLoads || entries.origins.declared === false
  const isRefusable = isRemoval(kind) && mayHaveTenants && mayHaveOnlyCopies && outsideWritesReachTenants(entries)
  const refuse = isRefusable ? refusingIfMarked(client, entries.name.text, kind) : undefined
  if (!store.views.expectsNamespace(context)) return refuse
  const warning = Warnings.missingNamespace(context, entries.name.text)
  return (call, keys) => Effect.tap(refuse?.(call, keys) ?? call, () => warning)
}

const tenantValueError = (store: string) =>
  illegal(
    `a key of the store ${shown(store)} is invalidated outside any namespace, but a tenant's written value of it may be an only copy, and stays: to end it, use GhostDB.withNamespace; to leave it, GhostDB.withoutNamespace or namespace: "optional"`
  )

/** Refuses a removal outside namespaces if a marker entry shows that a tenant has put a value under one of its keys. */
const refusingIfMarked =
  (client: Backend, store: string, kind: WriteKind): WithChecks =>
  (call, keys) =>
    Effect.suspend(() => {
      const usage = StoreUse.of(client.context, store)
      const refuse = (isMarked: boolean) => {
        usage.isChecked = true
        usage.hasWrittenValues ||= isMarked
        return isMarked ? Effect.die(tenantValueError(store)) : Effect.void
      }
      const check = TenantMarkers.isAnyMarked(client, keys)
      // A write to the database waits for the check if that is the store's first, or if tenants have put values.
      if (kind === "invalidating" && (usage.hasWrittenValues || !usage.isChecked))
        return Effect.andThen(Effect.flatMap(check, refuse), call)
      // The check goes beside the call, so that a program without tenants waits for no further round trip.
      return Effect.flatMap(Effect.forkChild(check, { startImmediately: true }), (checking) =>
        Effect.tap(call, () => Effect.flatMap(Fiber.join(checking), refuse))
      )
    })
