/**
 * The tenants that have loaded entries of a store, each with the time until which it may have some, in milliseconds
 * since 1970. Times only rise, so lists merge in any order. Its JSON is a stored format.
 */
import type { Json } from "../../core/model/Json.ts"
import * as Owners from "../context/Owners.ts"
import { membersOf } from "./EntryFormat.ts"

export type TenantList = ReadonlyMap<Owners.Owner, number>

export const empty: TenantList = new Map()

/** A write sends a command for each name. The tenants beyond so many are listed together, as `Owners.everybody`. */
export const mostNames = 1000

export const merge = (self: TenantList, other: TenantList, now: number): TenantList => {
  const all = new Map<Owners.Owner, number>()
  for (const [owner, until] of [...self, ...other]) {
    const isNamed = all.has(owner) || all.size < mostNames
    const name = isNamed ? owner : Owners.everybody
    if (until > Math.max(now, all.get(name) ?? 0)) all.set(name, until)
  }
  return all
}

/** Whether the list accounts for an entry of this tenant that lives until that time. */
export const covers = (self: TenantList, tenant: Owners.Owner, until: number): boolean =>
  Math.max(self.get(tenant) ?? 0, self.get(Owners.everybody) ?? 0) >= until

export const toJson = (self: TenantList): Json => ({ tenants: Object.fromEntries(self) })

/** Any other JSON counts as an empty list. */
export const fromJson = (json: Json): TenantList =>
  new Map(
    Object.entries(membersOf(membersOf(json).tenants)).filter((pair): pair is [string, number] =>
      Number.isFinite(pair[1])
    )
  )
