/**
 * What a client has seen of how a store is used. Each tenant has its keys in a namespace, and a caller without a
 * tenant, such as a job, is **outside** namespaces. One key can thus have a tenant's entry and an entry outside, and a
 * write of either may have to check or end the other. That costs a request, and these flags say when it pays.
 *
 * A removal outside ends the entries that tenants have loaded for its key. A value that a tenant has put may have no
 * other source, so it has a **marker** instead: a small entry that makes such a removal fail.
 */
import * as ClientContext from "../../core/backend/ClientContext.ts"

export class StoreUse {
  /** Whether a caller outside has read or written the store, so that a tenant's write may miss an entry outside. */
  isUsedOutside = false
  /** Whether a tenant has put a value. A tenant's removal then probably means that value, and not one outside. */
  isPutByTenants = false
  /** Whether a tenant has loaded a value. Without `isUsedOutside`, tenants' writes then look for no entry outside. */
  isLoadedByTenants = false
  /** Whether the client has stored or found a tenant's entry that ends when a caller outside writes its key. */
  hasFollowers = false
  /** Whether it has stored or found a value that a tenant has put, or the marker of such a value. */
  hasWrittenValues = false
  /** Whether a removal outside has looked for a marker. The first `invalidating` waits for that answer. */
  isChecked = false
  /** Whether the log has warned that a tenant's write could not remove a value that was put outside namespaces. */
  isWarned = false
}

const storesOf = ClientContext.slot(() => new Map<string, StoreUse>())

/** The most stores that a client remembers, since a program may make a store for each of its users. */
const maxStores = 1000

export const of = (context: ClientContext.ClientContext, store: string): StoreUse => {
  const stores = storesOf(context)
  let use = stores.get(store)
  if (use === undefined) {
    use = new StoreUse()
    if (stores.size < maxStores) stores.set(store, use)
  }
  return use
}
