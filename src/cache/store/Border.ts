/**
 * Chooses the back end of a write in a store with tenants. A key can have an entry on each side of a **border**: in a
 * tenant's namespace, and **outside** any namespace. For example, a session is cached outside before its tenant is
 * known, and the logout then removes it in the tenant's namespace.
 *
 * So a write also invalidates the entries on the other side, if they can be loaded again:
 *
 * | option `namespace` | a tenant's write ends the entry outside | a write outside ends the tenants' entries |
 * | ------------------ | --------------------------------------- | ----------------------------------------- |
 * | none               | yes                                     | yes, except in `withoutNamespace`         |
 * | `"optional"`       | yes                                     | no                                        |
 *
 * There is no border with `"required"`, which allows no callers outside, or with `"common"`, where all callers share
 * one entry. A write outside also spares the tenants of an `Outbox.query`, and of a store with `transactional: false`.
 * An entry that no load can bring back, such as a put session, stays. `BorderChecks.ts` reports that.
 */
import type { Backend } from "../../core/backend/Backend.ts"
import * as Namespaces from "../context/Namespaces.ts"
import * as Owners from "../context/Owners.ts"
import { type Entries, outsideWritesReachTenants } from "../entry/Entries.ts"
import type { Caller } from "../lookup/Caller.ts"
import * as OutsideEntries from "./OutsideEntries.ts"
import type { Reloadable } from "./ReloadableEntries.ts"
import * as SparedTenants from "./SparedTenants.ts"
import type { Views } from "./TenantViews.ts"

export interface Store<A, R, K> {
  /** `views.root` is the store as callers outside see it, and `views.rule` is its option `namespace`. */
  readonly views: Views<A, R, K>
  /** True if the store's user cannot `put`. */
  readonly onlyLoads: boolean
}

/** Which entries a load can bring back. `areCopies` is the user's word that even put values are in the database. */
export const reloadableOf = <A, R, K>({ onlyLoads, views }: Store<A, R, K>): Reloadable => {
  const { areCopies, format } = views.root.entries
  if (onlyLoads || areCopies === true) return "all"
  return format.hasEnvelope ? "flagged" : "plain"
}

/** Whether a tenant's write can find the loaded entries outside. Plain JSON does not show that it was loaded. */
const canFindReloadable = <A, R, K>(store: Store<A, R, K>, client: Backend): boolean => {
  if (reloadableOf(store) !== "plain") return true
  // The client remembers its loads for this only in a store with neither `namespace` nor `transactional: false`. And a
  // user's wrapper of the client hides which entries they have stored.
  const { isOnlyCopy, lacksNamespaceRule } = store.views.root.entries
  return lacksNamespaceRule === true && isOnlyCopy !== true && client.wrapper === undefined
}

/** The back end for a tenant's writes, which also invalidates what was loaded under the same key outside. */
const tenantBackend = <A, R, K>(store: Store<A, R, K>, client: Backend): Backend =>
  canFindReloadable(store, client)
    ? OutsideEntries.wrap(client, reloadableOf(store), outsideWritesReachTenants(store.views.root.entries))
    : client

/** The back end by which the outbox removes tenants' keys after a database commit. */
export const backendForOutbox = <A, R, K>(store: Store<A, R, K>, client: Backend): Backend =>
  store.views.root.entries.lacksNamespaceRule === true ? tenantBackend(store, client) : client

/** The back end for a caller's write of these entries, whose owner is `nobody` if the caller is outside. */
export const backendOf = <A, R, K>(
  store: Store<A, R, K>,
  client: Backend,
  entries: Entries<A, R>,
  { namespace }: Caller
): Backend => {
  if (Owners.isTenant(entries.owner)) return store.views.rule === "required" ? client : tenantBackend(store, client)
  // Tenants' loaded entries depend on the same key outside, so it is sparing them that needs a special back end.
  const isWithoutNamespace = entries.owner === Owners.nobody && Namespaces.isOutsideByChoice(namespace)
  return isWithoutNamespace && outsideWritesReachTenants(entries) ? SparedTenants.of(client) : client
}
