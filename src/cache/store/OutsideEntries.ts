/**
 * Middleware that makes a tenant's write also invalidate the entry that was loaded under the same key **outside** any
 * namespace, by a caller without a tenant. A session is such an entry if it is read before its tenant is known, and it
 * must not survive the logout. A value that was put outside stays, and so do other tenants' entries of that key.
 *
 * A client that **fails open** hides an outage: it calls `onDropped`, and makes up an answer. It does not do so for a
 * `strict` command, which the removal outside therefore is.
 */

import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, KeyResult, Results, WriteOptions } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as FailOpen from "../../core/backend/FailOpen.ts"
import { withWrites } from "../../core/backend/Middleware.ts"
import * as Outage from "../../core/backend/Outage.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import * as DeadOwners from "../partitions/DeadOwners.ts"
import * as BorderRetries from "../removals/BorderRetries.ts"
import { type Reloadable, removers } from "./ReloadableEntries.ts"
import * as SparedTenants from "./SparedTenants.ts"

type Outages = ReadonlyMap<string, NoMoreServers>

const noOutages: Outages = new Map()

const withOutages = <A>(keys: ReadonlyArray<string>, results: ReadonlyArray<KeyResult<A>>, outages: Outages) =>
  results.map((result, at): KeyResult<A> => {
    const outage = outages.get(keys[at] ?? "")
    return outage === undefined ? result : Result.fail(outage)
  })

/** The keys whose nodes are down. The node that stands in for one later passes only plain deletes on to it. */
const unreachableAmong = (backend: Backend, reloadable: Reloadable, keys: ReadonlyArray<string>): Outages =>
  new Map(
    (reloadable === "all" ? [] : keys).flatMap((key) => {
      const outage = DeadOwners.outageOf(backend, key)
      return outage === undefined ? [] : [[key, outage] as const]
    })
  )

/** Removes the entries of keys outside. `toRetry` has the `failed` keys, and those whose nodes were down. */
const removeOutside = Effect.fnUntraced(function* (
  backend: Backend,
  strict: Backend,
  reloadable: Reloadable,
  keys: ReadonlyArray<string>
) {
  // A node may return or go down during the removal, so it is checked both before and after.
  const before = unreachableAmong(backend, reloadable, keys)
  const answers = [...Batch.zip(keys, yield* removers[reloadable](strict, keys))]
  const failed: Outages = new Map(
    answers.flatMap(([key, one]) => (Outage.isOutageResult(one) ? [[key, one.failure] as const] : []))
  )
  return { failed, toRetry: new Map([...before, ...unreachableAmong(backend, reloadable, keys), ...failed]) }
})

/** Removes keys outside, at once or in the background. */
interface Remover {
  readonly remove: (keys: ReadonlyArray<string>) => ReturnType<typeof removeOutside>
  readonly retry: (keys: ReadonlyArray<string>) => Effect.Effect<void>
}

/** Whether a server has carried out a write. If an outage was hidden, a `NOT_FOUND` may be made up. */
const isCarriedOut = (answer: string | undefined, isDropped: boolean) =>
  answer === "STORED" || answer === "REMOVED" || (answer === "NOT_FOUND" && !isDropped)

/**
 * Runs a tenant's write and the removal outside concurrently. It gives the write's results, and the removal's outages
 * by the tenant's keys. The removal is queued for a retry only if the tenant's write was carried out: a failed write is
 * retried by its caller, through this middleware again.
 */
const onBothSides = Effect.fnUntraced(function* <A extends string>(
  { remove, retry }: Remover,
  keys: ReadonlyArray<string>,
  options: WriteOptions | undefined,
  write: (options: WriteOptions | undefined) => Results<A>
) {
  const entryKeys = keys.filter((key) => typeof key === "string" && !ReservedKeys.isTagVersion(key))
  const pairs = entryKeys.flatMap((own) => {
    const outside = ReservedKeys.stripNamespace(own)
    return outside === undefined ? [] : { own, outside }
  })
  if (pairs.length === 0) return [yield* write(options), noOutages] as const
  let isDropped = false
  const onDropped = () => {
    isDropped = true
    options?.onDropped?.()
  }
  // A retry's batch may have the same key for several tenants, and one removal outside serves them all.
  const removal = remove([...new Set(pairs.map(({ outside }) => outside))])
  const written = write({ ...options, onDropped })
  const [results, { failed, toRetry }] = yield* Effect.zip(written, removal, { concurrent: true })
  if (toRetry.size === 0) return [results, noOutages] as const
  const answers = Batch.zip(keys, results.map(Result.getOrUndefined))
  yield* retry(
    pairs.flatMap(({ outside, own }) =>
      toRetry.has(outside) && isCarriedOut(answers.get(own), isDropped) ? outside : []
    )
  )
  const byOwnKey: Outages = new Map(
    pairs.flatMap(({ outside, own }) => {
      const outage = failed.get(outside)
      return outage === undefined ? [] : [[own, outage] as const]
    })
  )
  return [results, byOwnKey] as const
})

/**
 * A `put` or an `add` on both sides. If only the removal outside fails, it records the outage, and still succeeds.
 * Reported as a failure, it would be retried as a removal, although its value is stored.
 */
const storing =
  (backend: Backend, remover: Remover, command: "put" | "add"): Backend["put"] =>
  (entries, options) => {
    const keys = entries.map(({ key }) => key)
    const both = onBothSides(remover, keys, options, (options) => backend[command](entries, options))
    return Effect.flatMap(both, ([results, outages]) => {
      const [first] = outages.values()
      return Effect.as(first === undefined ? Effect.void : Outage.record(backend.context, first, outages.size), results)
    })
  }

/** A `delete` on both sides. An outage outside counts as an outage of the tenant's key. */
const deleting =
  (backend: Backend, remover: Remover): Backend["delete"] =>
  (keys, options) => {
    const both = onBothSides(remover, keys, options, (options) => backend.delete(keys, options))
    return Effect.flatMap(both, ([own, outages]) => {
      if (outages.size === 0) return Effect.succeed(own)
      const results = withOutages(keys, own, outages)
      if (!backend.failsOpen || options?.strict === true) return Effect.succeed(results)
      options?.onDropped?.()
      return FailOpen.orElse(backend, () => "NOT_FOUND" as const, results)
    })
  }

const make = (backend: Backend, reloadable: Reloadable, sparesTenants: boolean): Backend => {
  const strict = FailOpen.strict(sparesTenants ? SparedTenants.of(backend) : backend)
  const remove: Remover["remove"] = (keys) => removeOutside(backend, strict, reloadable, keys)
  // An ordinary retry would make reads treat the key as removed, and so hide the value that the tenant has just put.
  const retry = BorderRetries.make(backend, (keys) =>
    Effect.map(remove(keys), ({ toRetry }) => withOutages(keys, keys.map(Result.succeed), toRetry))
  )
  const remover = { remove, retry }
  const addOnBothSides = storing(backend, remover, "add")
  return withWrites(backend, {
    // An `add` usually replaces nothing, and so removes nothing outside. But a strict one is part of a removal that is
    // sent again (`Sparing.remove`), which ends the key's running loads in that way.
    add: (entries, options) => (options?.strict === true ? addOnBothSides : backend.add)(entries, options),
    put: storing(backend, remover, "put"),
    delete: deleting(backend, remover)
  })
}

/** Removals are grouped by their back end, so each back end has one middleware of each kind. */
const made = new WeakMap<Backend, Map<string, Backend>>()

/**
 * The back end for a tenant's writes. Pass `sparesTenants` if tenants' entries end with a write of their key outside.
 * The removal outside then leaves the other tenants' entries valid.
 */
export const wrap = (backend: Backend, reloadable: Reloadable, sparesTenants: boolean): Backend =>
  made
    .getOrInsertComputed(backend, () => new Map())
    .getOrInsertComputed(`${reloadable} ${sparesTenants}`, () => make(backend, reloadable, sparesTenants))
