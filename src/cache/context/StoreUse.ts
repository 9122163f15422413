/**
 * What a client has seen of a store, in tenants' namespaces and outside them. A write on one side may have to check or
 * end an entry on the other, which costs a request. These flags say when that is worth it.
 */
import * as ClientContext from "../../core/backend/ClientContext.ts"

export class StoreUse {
  isUsedOutside = false
  isPutByTenants = false
  isLoadedByTenants = false
  /** Whether the client has stored or found a tenant's entry that a write of its key outside would invalidate. */
  hasFollowers = false
  /** Whether it has stored or found a value that a tenant has put, or the marker entry that records such a put. */
  hasWrittenValues = false
  /** Whether a removal outside namespaces has looked for such a marker. */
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
