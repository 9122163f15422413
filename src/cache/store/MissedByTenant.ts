/**
 * Notices when a tenant writes a key that also has a written entry outside any namespace. That entry may be somebody's
 * only copy, so it stays. But it may also be the session that was `put` before its tenant was known, and that a logout
 * is meant to end. So a removal is refused, unless the program shows that tenants have written entries of their own.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as WithReadTimeout from "../../core/backend/WithReadTimeout.ts"
import type { Json } from "../../core/model/Json.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import { envelopes, type Format, holdsWritten } from "../entry/EntryFormat.ts"
import * as Warnings from "../Warnings.ts"

/** What a client has done with a store. */
export interface Use {
  isUsedOutside: boolean
  isPutByTenants: boolean
  isWarned: boolean
}

const storesOf = ClientContext.slot(() => new Map<string, Use>())

/** The most stores that a client remembers, since a program may make a store for each of its users. */
const mostStores = 1000

/** A check waits at most this many milliseconds for its answer. */
const readTimeout = 500

export const useOf = (context: ClientContext.ClientContext, store: string): Use => {
  const stores = storesOf(context)
  let use = stores.get(store)
  if (use === undefined) {
    use = { isUsedOutside: false, isPutByTenants: false, isWarned: false }
    if (stores.size < mostStores) stores.set(store, use)
  }
  return use
}

/** The entries that these keys of a tenant have outside any namespace, if they hold written values. */
const writtenOutside = (backend: Backend, keys: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<Json>> => {
  const outside = keys.map((key) => ReservedKeys.outOfNamespace(String(key)).text)
  // A near cache must not keep these misses, or a later read of such a key would be answered with the kept miss.
  const options = { strict: true, skipsMemory: true, holdFor: 0 } as const
  return Effect.map(WithReadTimeout.within(backend, readTimeout).getMany(outside, options), (reads) =>
    reads
      .map(Result.getOrUndefined)
      .flatMap((read) => (read?._tag === "Hit" && holdsWritten(read.value) ? [read.value] : []))
  )
}

const warn = ({ context }: Backend, store: string): Effect.Effect<void> => {
  useOf(context, store).isWarned = true
  return Warnings.missedOutside(context, store)
}

/** Warns if one of these keys of a tenant has a written entry outside any namespace too. */
export const check = (backend: Backend, store: string, keys: ReadonlyArray<string>): Effect.Effect<void> =>
  Effect.flatMap(writtenOutside(backend, keys), (found) => (found.length === 0 ? Effect.void : warn(backend, store)))

/** This is {@link check} for a removal, which dies instead. An envelope without the time of a write may be a load's. */
export const refuse = Effect.fnUntraced(function* (
  backend: Backend,
  store: string,
  { isExact }: Format,
  keys: ReadonlyArray<string>
) {
  const found = yield* writtenOutside(backend, keys)
  if (found.length === 0) return
  const now = yield* Clock.currentTimeMillis
  const isPut = (json: Json) => envelopes.writtenAt(envelopes.writtenIn(json) ?? null, now) > -Infinity
  if (isExact && !found.some(isPut)) return yield* warn(backend, store)
  return yield* Effect.die(
    illegal(
      `a tenant invalidates a key of the store ${shown(store)}, whose entry outside any namespace may be an only copy, and stays: to end it, use GhostDB.withoutNamespace or give the store namespace: "common"; to leave it, namespace: "optional"`
    )
  )
})
