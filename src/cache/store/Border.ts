/**
 * What a write does about the entries of its keys on the other side of a tenant's border. It ends those that can be
 * loaded again, by `OutsideEntries.ts`. A removal is a defect if it leaves one that its caller evidently means.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Backend } from "../../core/backend/Backend.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import * as Namespaces from "../context/Namespaces.ts"
import * as Owners from "../context/Owners.ts"
import type { Entries } from "../entry/Entries.ts"
import * as KnownTenants from "../entry/KnownTenants.ts"
import { mostNames } from "../entry/TenantList.ts"
import type { Caller } from "../lookup/Caller.ts"
import * as Warnings from "../Warnings.ts"
import * as MissedByTenant from "./MissedByTenant.ts"
import * as OutsideEntries from "./OutsideEntries.ts"
import type { Views } from "./TenantViews.ts"

/** A call stores given or loaded values, removes entries, or runs a write to the database and then removes them. */
export type Way = "put" | "refresh" | "remove" | "invalidating"

export interface Crossing {
  readonly backend: Backend
  /** Adds the checks to a call, if it needs some. `keys` has its keys by the time that it runs. */
  readonly guard?: <B, F, S>(call: Effect.Effect<B, F, S>, keys: ReadonlyArray<string>) => Effect.Effect<B, F, S>
}

interface Store<A, R, K> {
  readonly views: Views<A, R, K>
  readonly onlyLoads: boolean
}

/** Which entries of a store a load can bring back. */
const loadedOf = <A, R, K>({ onlyLoads, views }: Store<A, R, K>): OutsideEntries.Loaded => {
  const { areCopies, format } = views.root.entries
  return onlyLoads || areCopies === true ? "all" : format.isExact ? "marked" : "plain"
}

/** Whether no write crosses the border: plain JSON may be an only copy, and a wrapper hides which entries were loaded. */
const staysApart = <A, R, K>(store: Store<A, R, K>, client: Backend): boolean => {
  const { family, isOnlyCopy } = store.views.root.entries
  return loadedOf(store) === "plain" && (family === undefined || isOnlyCopy === true || client.wrapper !== undefined)
}

/** The back end for a tenant's writes. */
const toOutside = <A, R, K>(store: Store<A, R, K>, client: Backend): Backend => {
  if (staysApart(store, client)) return client
  const loaded = loadedOf(store)
  if (loaded === "plain") return OutsideEntries.endingPlain(client)
  return loaded === "all" ? OutsideEntries.endingAll(client) : OutsideEntries.endingLoaded(client)
}

const ofTenant = <A, R, K>(store: Store<A, R, K>, client: Backend, entries: Entries<A, R>, way: Way): Crossing => {
  const { family, name } = entries
  if (store.views.rule === "required") return { backend: client }
  const backend = toOutside(store, client)
  if (loadedOf(store) === "all") return { backend }
  const outside = { client, entries: store.views.root.entries, endsCopies: backend !== client }
  const use = MissedByTenant.useOf(client.context, name.text)
  use.isPutByTenants ||= way === "put"
  // Each check costs a request, so a client whose tenants load the store, and nobody else, makes none.
  const isRefusable =
    family !== undefined &&
    way !== "refresh" &&
    !use.isPutByTenants &&
    (use.isUsedOutside || !KnownTenants.of(client.context, family).hasAny)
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

const tooMany = (store: string) =>
  illegal(
    `the store ${shown(store)} has over ${mostNames} tenants, whose entries an invalidation outside any namespace cannot reach: use GhostDB.withNamespace or a tag, or give the store namespace: "optional" if no tenant is meant`
  )

/** The back end for writes outside namespaces, if they may have to reach tenants. */
const toTenants = <A, R, K>(store: Store<A, R, K>, client: Backend, clock: Clock.Clock): Backend | undefined => {
  const { views } = store
  const { family } = views.root.entries
  if (family === undefined) return undefined
  if (!views.expectsNamespace(client.context) && !KnownTenants.of(client.context, family).isOutdated(client, clock))
    return undefined
  return staysApart(store, client) ? client : OutsideEntries.endingTenants(client, views, loadedOf(store))
}

/** The caller has probably forgotten its namespace, if the store has tenants. */
const ofOutsider = <A, R, K>(store: Store<A, R, K>, client: Backend, { clock }: Caller, way: Way): Crossing => {
  const { views } = store
  const { family, name } = views.root.entries
  const backend = toTenants(store, client, clock)
  if (family === undefined || backend === undefined) return { backend: client }
  const mustReachAll = backend !== client && (way === "remove" || way === "invalidating")
  const check = Effect.suspend(() => {
    if (mustReachAll && KnownTenants.of(client.context, family).hasUnnamed(clock.currentTimeMillisUnsafe()))
      return Effect.die(tooMany(name.text))
    return views.expectsNamespace(client.context) ? Warnings.missingNamespace(client.context, name.text) : Effect.void
  })
  // A client that has just started learns of the tenants only with its removal.
  return {
    backend,
    guard: (call) => Effect.tap(way === "invalidating" ? Effect.andThen(check, call) : call, () => check)
  }
}

/** The back end for the keys of an outbox's rule, which has no caller to refuse. `hasTenants` if it names their tenants. */
export const ofRule = <A, R, K>(
  store: Store<A, R, K>,
  hasTenants: boolean,
  client: Backend,
  clock: Clock.Clock
): Backend => {
  if (store.views.root.entries.family === undefined) return client
  return hasTenants ? toOutside(store, client) : (toTenants(store, client, clock) ?? client)
}

export const crossing = <A, R, K>(
  store: Store<A, R, K>,
  client: Backend,
  entries: Entries<A, R>,
  caller: Caller,
  way: Way
): Crossing => {
  if (Owners.isTenant(entries.owner)) return ofTenant(store, client, entries, way)
  if (entries.owner !== Owners.nobody) return { backend: client }
  MissedByTenant.useOf(client.context, entries.name.text).isUsedOutside = true
  return Namespaces.isLeft(caller.namespace) ? { backend: client } : ofOutsider(store, client, caller, way)
}
