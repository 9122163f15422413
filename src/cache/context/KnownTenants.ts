/** The tenants that have read a store through a client, whichever of several objects for that store they have used. */
import * as ClientContext from "../../core/backend/ClientContext.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import type { Owner } from "./Owners.ts"

const [mostStores, mostTenants] = [1000, 1000]

const storesOf = ClientContext.slot(() => new Lru<string, Lru<Owner, true>>(mostStores))

export const add = (context: ClientContext.ClientContext, store: string, tenant: Owner): void => {
  const stores = storesOf(context)
  const tenants = stores.use(store) ?? new Lru<Owner, true>(mostTenants)
  tenants.set(tenant, true)
  stores.set(store, tenants)
}

export const of = (context: ClientContext.ClientContext, store: string): Lru<Owner, true> | undefined =>
  storesOf(context).get(store)
