/**
 * Middleware that makes a tenant's write also invalidate the entry that was loaded under the same key **outside** any
 * namespace, by a caller without a tenant. A session is such an entry if it is read before its tenant is known, and it
 * must not survive the logout. An entry that was put (**written**) there is somebody's own data, and stays. So do other
 * tenants' entries of that key.
 *
 * An entry's envelope, the JSON around its value, has a flag if it was loaded. `writtenIn` gives what is left of a
 * key's JSON without the loaded parts, and `Sparing.remove` removes only those parts. A `strict` command reports an
 * outage even on a client that fails open. Without that option, such a client calls `onDropped`, and makes up an
 * answer.
 */

import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, KeyResult, Read, Results, WriteOptions } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as FailOpen from "../../core/backend/FailOpen.ts"
import { withWrites } from "../../core/backend/Middleware.ts"
import * as Outage from "../../core/backend/Outage.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import * as JsonValue from "../../core/model/JsonValue.ts"
import { envelopes, nothing } from "../entry/EntryFormat.ts"
import * as DeadOwners from "../partitions/DeadOwners.ts"
import * as PlainCopies from "../partitions/PlainCopies.ts"
import * as BorderRetries from "../removals/BorderRetries.ts"
import * as Sparing from "../removals/Sparing.ts"
import * as SparedTenants from "./SparedTenants.ts"

/** Removes the loaded entries of keys, and keeps their running loads from storing. */
type Remove = (backend: Backend, keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<KeyResult<unknown>>>

/** The `add` of this entry stores nothing. If the key has no entry, it makes the server refuse its running loads. */
const emptyEntry = (key: string) => ({ key, value: nothing, ttl: 0 })

/**
 * Removes what was loaded under each key, and leaves what was written. `envelopesOf` tells the two apart. Most keys
 * have no entry, and need only one `add`.
 */
const removeLoaded = Effect.fnUntraced(function* (
  backend: Backend,
  keys: ReadonlyArray<string>,
  envelopesOf: (key: string) => Sparing.Envelopes
) {
  const added = Batch.zip(keys, yield* backend.add(keys.map(emptyEntry)))
  const results = new Map<string, KeyResult<unknown>>(added)
  const occupied = [...added].flatMap(([key, one]) => (Result.isSuccess(one) && one.success !== "STORED" ? key : []))
  if (occupied.length === 0) return [...results.values()]
  // The keys to remove, each with what its removal spares: here every written value, however old (`allWritten`).
  const due = new Map<string, Sparing.Spare>()
  // A key with only a written entry is left alone. Even a removal that spares the entry counts as a write, and would
  // keep a running `refresh` of it from storing.
  for (const [key, read] of Batch.zip(occupied, yield* backend.getMany(occupied, { fresh: true }))) {
    const envelopes = envelopesOf(key)
    if (Result.isFailure(read)) results.set(key, read)
    else if (mayBeLoaded(read.success, envelopes)) due.set(key, { since: Sparing.allWritten, envelopes })
  }
  const removed = yield* Sparing.remove(backend, [...due.keys()], due)
  for (const [key, result] of Batch.zip(due.keys(), removed)) results.set(key, result)
  return [...results.values()]
})

/** Whether a key that has refused the `add` may hold a loaded entry, or have a running load. */
const mayBeLoaded = (read: Read, { writtenIn }: Sparing.Envelopes): boolean =>
  read._tag === "Miss" || !JsonValue.isSame(writtenIn(read.value), read.value)

const removeFlagged: Remove = (backend, keys) => removeLoaded(backend, keys, () => envelopes)

/** Plain JSON is not flagged as loaded, so it is removed only if it is what this client has loaded. */
const removePlain: Remove = (backend, keys) =>
  PlainCopies.duringRemoval(backend.context, keys, (isLoaded) =>
    removeLoaded(backend, keys, (key) => ({
      ...envelopes,
      writtenIn: (json) => (isLoaded(key, json) ? undefined : json)
    }))
  )

const deleteAll: Remove = (backend, keys) => backend.delete(keys)

type Outages = ReadonlyMap<string, NoMoreServers>

const noOutages: Outages = new Map()

const withOutages = <A>(keys: ReadonlyArray<string>, results: ReadonlyArray<KeyResult<A>>, outages: Outages) =>
  results.map((result, at): KeyResult<A> => {
    const outage = outages.get(keys[at] ?? "")
    return outage === undefined ? result : Result.fail(outage)
  })

/** Which entries of a store can be loaded again: all, those with the flag, or the plain JSON of this client's loads. */
export type Reloadable = "all" | "flagged" | "plain"

const removers: Record<Reloadable, Remove> = { all: deleteAll, flagged: removeFlagged, plain: removePlain }

const make = (backend: Backend, reloadable: Reloadable, sparesTenants: boolean): Backend => {
  // The back end for the removal outside. `SparedTenants` keeps that removal from ending other tenants' entries too.
  const strict = FailOpen.strict(sparesTenants ? SparedTenants.of(backend) : backend)
  const removeReloadable = removers[reloadable]
  /**
   * The keys whose nodes are down. The node that stands in for one passes only plain deletes on to it later, so the
   * other kinds of removal must be retried.
   */
  const unreachableAmong = (keys: ReadonlyArray<string>): Outages =>
    new Map(
      (reloadable === "all" ? [] : keys).flatMap((key) => {
        const outage = DeadOwners.outageOf(backend, key)
        return outage === undefined ? [] : [[key, outage] as const]
      })
    )
  /** Removes the entries of keys outside. It gives the outages, and as `due` all keys that need a retry. */
  const removeOutside = Effect.fnUntraced(function* (keys: ReadonlyArray<string>) {
    const before = unreachableAmong(keys)
    const answers = [...Batch.zip(keys, yield* removeReloadable(strict, keys))]
    const outages: Outages = new Map(
      answers.flatMap(([key, one]) => (Outage.isOutageResult(one) ? [[key, one.failure] as const] : []))
    )
    return { outages, due: new Map([...before, ...unreachableAmong(keys), ...outages]) }
  })
  // Queues keys for another removal outside, without hiding the values that the tenant has just stored.
  const retry = BorderRetries.make(backend, (keys) =>
    Effect.map(removeOutside(keys), ({ due }) => withOutages(keys, keys.map(Result.succeed), due))
  )
  /**
   * Runs a tenant's write and the removal outside concurrently. It gives the write's results, and the removal's outages
   * by the tenant's keys. The removal is queued for a retry only if the tenant's write was carried out: a failed write
   * is retried by its caller, through this middleware again.
   */
  const onBothSides = Effect.fnUntraced(function* <A extends string>(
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
    const removal = removeOutside([...new Set(pairs.map(({ outside }) => outside))])
    const [results, { due, outages }] = yield* Effect.zip(write({ ...options, onDropped }), removal, {
      concurrent: true
    })
    if (due.size === 0) return [results, noOutages] as const
    const answers = Batch.zip(keys, results.map(Result.getOrUndefined))
    // Whether a server has carried out the tenant's write. After `onDropped`, a `NOT_FOUND` may be made up.
    const isDone = (answer?: string) =>
      answer === "STORED" || answer === "REMOVED" || (answer === "NOT_FOUND" && !isDropped)
    yield* retry(pairs.flatMap(({ outside, own }) => (due.has(outside) && isDone(answers.get(own)) ? outside : [])))
    const failed: Outages = new Map(
      pairs.flatMap(({ outside, own }) => {
        const outage = outages.get(outside)
        return outage === undefined ? [] : [[own, outage] as const]
      })
    )
    return [results, failed] as const
  })
  // If only the removal outside fails, a `put` or `add` records the outage, and still succeeds. Reported as a failure,
  // it would be retried as a removal, although its value is stored.
  const storing =
    (command: "put" | "add"): Backend["put"] =>
    (entries, options) =>
      Effect.flatMap(
        onBothSides(
          entries.map(({ key }) => key),
          options,
          (options) => backend[command](entries, options)
        ),
        ([results, outages]) => {
          const [first] = outages.values()
          return Effect.as(
            first === undefined ? Effect.void : Outage.record(backend.context, first, outages.size),
            results
          )
        }
      )
  return withWrites(backend, {
    // A strict `add` is a repeated removal in the form of `emptyEntry`, and so must reach the key outside too. Any
    // other `add` replaces nothing, and so removes nothing.
    add: (entries, options) => (options?.strict === true ? storing("add") : backend.add)(entries, options),
    put: storing("put"),
    delete: (keys, options) =>
      Effect.flatMap(
        onBothSides(keys, options, (options) => backend.delete(keys, options)),
        ([own, outages]) => {
          if (outages.size === 0) return Effect.succeed(own)
          const results = withOutages(keys, own, outages)
          if (!backend.failsOpen || options?.strict === true) return Effect.succeed(results)
          options?.onDropped?.()
          return FailOpen.orElse(backend, () => "NOT_FOUND" as const, results)
        }
      )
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
