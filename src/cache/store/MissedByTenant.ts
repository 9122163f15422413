/**
 * Notices when a tenant writes a key that also has a written entry outside any namespace, which the write leaves. A
 * session is such an entry if it is `put` before its tenant is known, and it would survive the logout.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as WithReadTimeout from "../../core/backend/WithReadTimeout.ts"
import { holdsWritten } from "../entry/EntryFormat.ts"
import * as Warnings from "../Warnings.ts"

/** The stores that a client has used outside any namespace, by name, and whether the warning has been logged. */
const storesOf = ClientContext.slot(() => new Map<string, boolean>())

/** The most stores that a client remembers, since a program may make a store for each of its users. */
const mostStores = 1000

/** A check reads at most `mostKeys` keys of a call, and waits at most `readTimeout` milliseconds for them. */
const [mostKeys, readTimeout] = [100, 500]

export const noteUse = (context: ClientContext.ClientContext, store: string): void => {
  const stores = storesOf(context)
  if (!stores.has(store) && stores.size < mostStores) stores.set(store, false)
}

/**
 * Whether a tenant's writes to a store have to be checked. A check costs a request, so the checks end once the warning
 * is logged.
 */
export const isSuspect = ({ context }: Backend, store: string): boolean => storesOf(context).get(store) === false

/** Warns if one of these keys of a tenant has a written entry outside any namespace too. */
export const check = (backend: Backend, store: string, keys: ReadonlyArray<string>): Effect.Effect<void> => {
  const outside = keys.slice(0, mostKeys).map((key) => ReservedKeys.outOfNamespace(String(key)).text)
  // A near cache must not keep these misses, or a later read of such a key would be answered with the kept miss.
  const options = { strict: true, holdFor: 0 } as const
  return Effect.flatMap(WithReadTimeout.within(backend, readTimeout).getMany(outside, options), (reads) => {
    const found = reads.map(Result.getOrUndefined)
    if (!found.some((read) => read?._tag === "Hit" && holdsWritten(read.value))) return Effect.void
    storesOf(backend.context).set(store, true)
    return Warnings.missedOutside(backend.context, store)
  })
}
