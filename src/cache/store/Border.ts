/**
 * Decides what a write does across the **border** between tenants' namespaces and the keys **outside** any namespace.
 * One key can have an entry on each side: a session is cached outside before its tenant is known, and the logout then
 * removes it in the tenant's namespace.
 *
 * A write invalidates the entries on the other side that can be loaded again. It leaves those that were put
 * (**written**), which may be the **only copy** of a value. A removal that finds such an entry on the other side would
 * silently miss it, so it is **refused** with a defect that asks the user which side is meant.
 *
 * A store's `rule` is its option `namespace`, and `views.root` is the store as callers outside see it. A write outside
 * is taken to be meant for the tenants too, unless the store has a `rule` or belongs to an `Outbox.query`.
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
import * as MissedByTenant from "./MissedByTenant.ts"
import * as OutsideEntries from "./OutsideEntries.ts"
import * as SparedTenants from "./SparedTenants.ts"
import type { Views } from "./TenantViews.ts"

/** `"invalidating"` runs a write to the database, and then removes entries. */
export type WriteKind = "put" | "refresh" | "remove" | "invalidating"

type WithChecks = <B, F, S>(call: Effect.Effect<B, F, S>, keys: ReadonlyArray<string>) => Effect.Effect<B, F, S>

export interface WritePlan {
  readonly backend: Backend
  /** Adds the checks to a call, if it needs some. `keys` has its keys by the time that it runs. */
  readonly withChecks?: WithChecks | undefined
}

interface Store<A, R, K> {
  readonly views: Views<A, R, K>
  /** True if the store's user cannot `put`. */
  readonly onlyLoads: boolean
}

/**
 * Which entries a load can bring back: all, if none is put or the user has said that all are in the database
 * (`areCopies`). Otherwise those whose envelope flags them as loaded, or the plain JSON that this client has loaded.
 */
const reloadableOf = <A, R, K>({ onlyLoads, views }: Store<A, R, K>): OutsideEntries.Reloadable => {
  const { areCopies, format } = views.root.entries
  return onlyLoads || areCopies === true ? "all" : format.hasEnvelope ? "flagged" : "plain"
}

/**
 * Whether a tenant's writes leave all entries outside alone. That holds for plain JSON if the store has a `rule`, if
 * its values live only in the cache, or if a user's wrapper of the client hides which entries were loaded.
 */
const skipsOutside = <A, R, K>(store: Store<A, R, K>, client: Backend): boolean => {
  const { isOnlyCopy, lacksNamespaceRule } = store.views.root.entries
  if (reloadableOf(store) !== "plain") return false
  return lacksNamespaceRule !== true || isOnlyCopy === true || client.wrapper !== undefined
}

/** The back end for a tenant's writes. It also invalidates the entry that was loaded under the same key outside. */
const tenantBackend = <A, R, K>(store: Store<A, R, K>, client: Backend): Backend =>
  skipsOutside(store, client)
    ? client
    : OutsideEntries.wrap(client, reloadableOf(store), outsideWritesReachTenants(store.views.root.entries))

/** A tenant's write. If it leaves a written entry outside, the user gets a warning, or for a removal a defect. */
const planForTenant = <A, R, K>(
  store: Store<A, R, K>,
  client: Backend,
  entries: Entries<A, R>,
  kind: WriteKind
): WritePlan => {
  const { lacksNamespaceRule, name } = entries
  if (store.views.rule === "required") return { backend: client }
  const backend = tenantBackend(store, client)
  if (reloadableOf(store) === "all") return { backend }
  const outside = { client, entries: store.views.root.entries, removesLoaded: backend !== client }
  const usage = StoreUse.of(client.context, name.text)
  usage.isPutByTenants ||= kind === "put"
  // Each check costs a request. So a client makes none if it has seen tenants load the store, and no use outside.
  const mayHaveOutside = usage.isUsedOutside || !usage.isLoadedByTenants
  // If tenants put values of their own, a removal probably means those, so an entry outside only earns a warning.
  const isRefusable = lacksNamespaceRule === true && kind !== "refresh" && !usage.isPutByTenants && mayHaveOutside
  if (!isRefusable) {
    if (!usage.isUsedOutside || usage.isWarned) return { backend }
    return { backend, withChecks: (call, keys) => Effect.tap(call, () => MissedByTenant.warnIfAny(outside, keys)) }
  }
  const refuse = (keys: ReadonlyArray<string>) => MissedByTenant.refuse(outside, keys)
  // A removal is sent before the check, since one that is interrupted must be retried. A write to the database comes
  // after the check, so that a refused one never begins.
  return {
    backend,
    withChecks: (call, keys) =>
      kind === "invalidating" ? Effect.andThen(refuse(keys), call) : Effect.tap(call, () => refuse(keys))
  }
}

const tenantValueError = (store: string) =>
  illegal(
    `a key of the store ${shown(store)} is invalidated outside any namespace, but a tenant's written value of it may be an only copy, and stays: to end it, use GhostDB.withNamespace; to leave it, GhostDB.withoutNamespace or namespace: "optional"`
  )

/** Refuses a removal outside namespaces if a marker entry shows that a tenant has put a value under one of its keys. */
const refusing =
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

/**
 * A write outside namespaces, whose caller has probably forgotten its namespace if the store has tenants. It needs no
 * special back end: the tenants' loaded entries depend on the same key outside, and so are invalidated with it.
 */
const planOutside = <A, R, K>({ onlyLoads, views }: Store<A, R, K>, client: Backend, kind: WriteKind): WritePlan => {
  const [{ context }, { entries }] = [client, views.root]
  const mayHaveTenants = context.isOff !== true && (context.isInProcess !== true || Namespaces.tenants.exist)
  const isRemoval = kind === "remove" || kind === "invalidating"
  // With `transactional: false`, which `declared` reflects, even a loaded value may be an only copy.
  const mayBeWritten = !onlyLoads || entries.origins.declared === false
  const refuse =
    isRemoval && mayHaveTenants && mayBeWritten && outsideWritesReachTenants(entries)
      ? refusing(client, entries.name.text, kind)
      : undefined
  if (!views.expectsNamespace(context)) return { backend: client, withChecks: refuse }
  const warning = Warnings.missingNamespace(context, entries.name.text)
  return { backend: client, withChecks: (call, keys) => Effect.tap(refuse?.(call, keys) ?? call, () => warning) }
}

/** The back end by which the outbox removes tenants' keys after a database commit. It has no caller to refuse. */
export const backendForOutbox = <A, R, K>(store: Store<A, R, K>, client: Backend): Backend =>
  store.views.root.entries.lacksNamespaceRule === true ? tenantBackend(store, client) : client

/**
 * Chooses the back end and the checks of a write. `entries.owner` is a tenant, `nobody` for a caller outside, or
 * `everybody` for entries that all tenants share, which have no border.
 */
export const planWrite = <A, R, K>(
  store: Store<A, R, K>,
  client: Backend,
  entries: Entries<A, R>,
  caller: Caller,
  kind: WriteKind
): WritePlan => {
  if (Owners.isTenant(entries.owner)) return planForTenant(store, client, entries, kind)
  if (entries.owner !== Owners.nobody) return { backend: client }
  StoreUse.of(client.context, entries.name.text).isUsedOutside = true
  if (!Namespaces.isOutsideByChoice(caller.namespace)) return planOutside(store, client, kind)
  // The caller has chosen `withoutNamespace`, so it gets a back end that leaves the tenants' entries of its keys valid.
  return { backend: outsideWritesReachTenants(entries) ? SparedTenants.of(client) : client }
}
