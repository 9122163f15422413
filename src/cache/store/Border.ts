/**
 * What a write in a tenant's namespace does about the same keys outside namespaces, and the other way round: "across
 * the border". It invalidates the entries there that can be loaded again, and leaves those that were put (**written**),
 * which may be the **only copy** of a value. A removal is a defect if it leaves one that its caller evidently means. A
 * store's `rule` is its option `namespace`.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Backend } from "../../core/backend/Backend.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import * as Namespaces from "../context/Namespaces.ts"
import * as Owners from "../context/Owners.ts"
import * as StoreUse from "../context/StoreUse.ts"
import { type Entries, reachesTenants } from "../entry/Entries.ts"
import type { Caller } from "../lookup/Caller.ts"
import * as TenantMarkers from "../tags/TenantMarkers.ts"
import * as Warnings from "../Warnings.ts"
import * as MissedByTenant from "./MissedByTenant.ts"
import * as OutsideEntries from "./OutsideEntries.ts"
import * as SparedTenants from "./SparedTenants.ts"
import type { Views } from "./TenantViews.ts"

/**
 * The kind of a write. It stores given or loaded values, removes entries, or runs a write to the database and then
 * removes them.
 */
export type Way = "put" | "refresh" | "remove" | "invalidating"

type Guard = <B, F, S>(call: Effect.Effect<B, F, S>, keys: ReadonlyArray<string>) => Effect.Effect<B, F, S>

export interface Crossing {
  readonly backend: Backend
  /** Adds the checks to a call, if it needs some. `keys` has its keys by the time that it runs. */
  readonly guard?: Guard | undefined
}

interface Store<A, R, K> {
  readonly views: Views<A, R, K>
  readonly onlyLoads: boolean
}

/** Which entries of a store a load can bring back. */
const loadedOf = <A, R, K>({ onlyLoads, views }: Store<A, R, K>): OutsideEntries.Loaded => {
  const { areCopies, format } = views.root.entries
  return onlyLoads || areCopies === true ? "all" : format.isExact ? "flagged" : "plain"
}

/**
 * Whether no write crosses the border: plain JSON may be an only copy, and a user's wrapper of the client hides which
 * entries were loaded.
 */
const staysApart = <A, R, K>(store: Store<A, R, K>, client: Backend): boolean => {
  const { isOnlyCopy, lacksRule } = store.views.root.entries
  return loadedOf(store) === "plain" && (lacksRule !== true || isOnlyCopy === true || client.wrapper !== undefined)
}

/** The back end for a tenant's writes. */
const toOutside = <A, R, K>(store: Store<A, R, K>, client: Backend): Backend =>
  staysApart(store, client)
    ? client
    : OutsideEntries.ending(client, loadedOf(store), reachesTenants(store.views.root.entries))

const ofTenant = <A, R, K>(store: Store<A, R, K>, client: Backend, entries: Entries<A, R>, way: Way): Crossing => {
  const { lacksRule, name } = entries
  if (store.views.rule === "required") return { backend: client }
  const backend = toOutside(store, client)
  if (loadedOf(store) === "all") return { backend }
  const outside = { client, entries: store.views.root.entries, endsCopies: backend !== client }
  const use = StoreUse.of(client.context, name.text)
  use.isPutByTenants ||= way === "put"
  // Each check costs a request, so a client whose tenants load the store, and nobody else, makes none.
  const isRefusable =
    lacksRule === true && way !== "refresh" && !use.isPutByTenants && (use.isUsedOutside || !use.isLoadedByTenants)
  if (!isRefusable) {
    if (!use.isUsedOutside || use.isWarned) return { backend }
    return { backend, guard: (call, keys) => Effect.tap(call, () => MissedByTenant.check(outside, keys)) }
  }
  const refuse = (keys: ReadonlyArray<string>) => MissedByTenant.refuse(outside, keys)
  // A removal goes out first, since one that is interrupted must be retried. A write to the database does not begin.
  return {
    backend,
    guard: (call, keys) =>
      way === "invalidating" ? Effect.andThen(refuse(keys), call) : Effect.tap(call, () => refuse(keys))
  }
}

const leavesWritten = (store: string) =>
  illegal(
    `a key of the store ${shown(store)} is invalidated outside any namespace, but a tenant's written value of it may be an only copy, and stays: to end it, use GhostDB.withNamespace; to leave it, GhostDB.withoutNamespace or namespace: "optional"`
  )

/** Refuses a removal outside namespaces if a tenant has a written value under one of its keys. */
const refusing =
  (client: Backend, store: string, way: Way): Guard =>
  (call, keys) =>
    Effect.suspend(() => {
      const use = StoreUse.of(client.context, store)
      const refuse = (isMarked: boolean) => {
        use.isChecked = true
        use.hasWrittenValues ||= isMarked
        return isMarked ? Effect.die(leavesWritten(store)) : Effect.void
      }
      const check = TenantMarkers.isAnyMarked(client, keys)
      if (way === "invalidating" && (use.hasWrittenValues || !use.isChecked))
        return Effect.andThen(Effect.flatMap(check, refuse), call)
      // The check goes beside the call, so that a program without tenants waits for no further round trip.
      return Effect.flatMap(Effect.forkChild(check, { startImmediately: true }), (checking) =>
        Effect.tap(call, () => Effect.flatMap(Fiber.join(checking), refuse))
      )
    })

/**
 * For a write outside namespaces, whose caller has probably forgotten its namespace if the store has tenants. It
 * invalidates their loaded entries by itself, since those depend on the same key outside.
 */
const ofOutsider = <A, R, K>({ onlyLoads, views }: Store<A, R, K>, client: Backend, way: Way): Crossing => {
  const [{ context }, { entries }] = [client, views.root]
  const mayHaveTenants = context.isOff !== true && (context.isInProcess !== true || Namespaces.tenants.exist)
  const isRemoval = way === "remove" || way === "invalidating"
  const mayBeWritten = !onlyLoads || entries.origins.declared === false
  const refuse =
    isRemoval && mayHaveTenants && mayBeWritten && reachesTenants(entries)
      ? refusing(client, entries.name.text, way)
      : undefined
  if (!views.expectsNamespace(context)) return { backend: client, guard: refuse }
  const warning = Warnings.missingNamespace(context, entries.name.text)
  return { backend: client, guard: (call, keys) => Effect.tap(refuse?.(call, keys) ?? call, () => warning) }
}

/** The back end by which the outbox removes tenants' keys after a database commit. It has no caller to refuse. */
export const ofRule = <A, R, K>(store: Store<A, R, K>, client: Backend): Backend =>
  store.views.root.entries.lacksRule === true ? toOutside(store, client) : client

export const crossing = <A, R, K>(
  store: Store<A, R, K>,
  client: Backend,
  entries: Entries<A, R>,
  caller: Caller,
  way: Way
): Crossing => {
  if (Owners.isTenant(entries.owner)) return ofTenant(store, client, entries, way)
  if (entries.owner !== Owners.nobody) return { backend: client }
  StoreUse.of(client.context, entries.name.text).isUsedOutside = true
  if (!Namespaces.isLeft(caller.namespace)) return ofOutsider(store, client, way)
  return { backend: reachesTenants(entries) ? SparedTenants.of(client) : client }
}
