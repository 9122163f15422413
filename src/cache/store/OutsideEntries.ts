/**
 * Makes a tenant's write also invalidate the entry that was loaded under its key outside any tenant's namespace. A
 * session is such an entry if it is read before its tenant is known, and it must not survive the logout. An entry that
 * was put (**written**) there is somebody's own data, and stays. So do the other tenants' entries of that key.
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

/** Ends the loaded entries of keys, and their running loads. */
type End = (backend: Backend, keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<KeyResult<unknown>>>

/** The `add` of this entry stores nothing, but makes the server refuse the running loads of a free key. */
const vacancy = (key: string) => ({ key, value: nothing, ttl: 0 })

/** Ends the entries that `envelopesOf` does not take for written. Most keys have none, and need only one `add`. */
const endLoaded = Effect.fnUntraced(function* (
  backend: Backend,
  keys: ReadonlyArray<string>,
  envelopesOf: (key: string) => Sparing.Envelopes
) {
  const added = Batch.zip(keys, yield* backend.add(keys.map(vacancy)))
  const results = new Map<string, KeyResult<unknown>>(added)
  const taken = [...added].flatMap(([key, one]) => (Result.isSuccess(one) && one.success !== "STORED" ? key : []))
  if (taken.length === 0) return [...results.values()]
  const due = new Map<string, Sparing.Spare>()
  // A removal counts as a write, which would undo a `refresh` of a written entry. So such a key is left alone.
  for (const [key, read] of Batch.zip(taken, yield* backend.getMany(taken, { fresh: true }))) {
    const envelopes = envelopesOf(key)
    if (Result.isFailure(read)) results.set(key, read)
    else if (mayBeLoaded(read.success, envelopes)) due.set(key, { since: Sparing.allWritten, envelopes })
  }
  const removed = yield* Sparing.remove(backend, [...due.keys()], due)
  for (const [key, result] of Batch.zip(due.keys(), removed)) results.set(key, result)
  return [...results.values()]
})

/** Whether a key that is taken may hold a loaded entry, or have a running load. */
const mayBeLoaded = (read: Read, { writtenIn }: Sparing.Envelopes): boolean =>
  read._tag === "Miss" || !JsonValue.isSame(writtenIn(read.value), read.value)

const endFlagged: End = (backend, keys) => endLoaded(backend, keys, () => envelopes)

/** Plain JSON has no flag, so it ends only if it is what this client has loaded. */
const endPlain: End = (backend, keys) =>
  PlainCopies.ending(backend.context, keys, (isLoaded) =>
    endLoaded(backend, keys, (key) => ({ ...envelopes, writtenIn: (json) => (isLoaded(key, json) ? undefined : json) }))
  )

const deleteAll: End = (backend, keys) => backend.delete(keys)

type Outages = ReadonlyMap<string, NoMoreServers>

const noOutages: Outages = new Map()

const failing = <A>(keys: ReadonlyArray<string>, results: ReadonlyArray<KeyResult<A>>, outages: Outages) =>
  results.map((result, at): KeyResult<A> => {
    const outage = outages.get(keys[at] ?? "")
    return outage === undefined ? result : Result.fail(outage)
  })

/** Which entries of a store can be loaded again: all, those with the flag, or the plain JSON of this client's loads. */
export type Loaded = "all" | "flagged" | "plain"

const ends: Record<Loaded, End> = { all: deleteAll, flagged: endFlagged, plain: endPlain }

const crossing = (backend: Backend, loaded: Loaded, sparesTenants: boolean): Backend => {
  const strict = FailOpen.strict(sparesTenants ? SparedTenants.of(backend) : backend)
  const end = ends[loaded]
  /** A node that stands in for a key's owner passes on only plain removals, so any other must reach the owner. */
  const awayAmong = (keys: ReadonlyArray<string>): Outages =>
    new Map(
      (loaded === "all" ? [] : keys).flatMap((key) => {
        const outage = DeadOwners.outageOf(backend, key)
        return outage === undefined ? [] : [[key, outage] as const]
      })
    )
  /** Ends the entries of keys outside. It gives the outages of that, and the keys that are `due` once more. */
  const endOutside = Effect.fnUntraced(function* (keys: ReadonlyArray<string>) {
    const before = awayAmong(keys)
    const answers = [...Batch.zip(keys, yield* end(strict, keys))]
    const outages: Outages = new Map(
      answers.flatMap(([key, one]) => (Outage.isOutageResult(one) ? [[key, one.failure] as const] : []))
    )
    return { outages, due: new Map([...before, ...awayAmong(keys), ...outages]) }
  })
  const retry = BorderRetries.make(backend, (keys) =>
    Effect.map(endOutside(keys), ({ due }) => failing(keys, keys.map(Result.succeed), due))
  )
  /**
   * Runs a write together with its counterpart outside namespaces. A key that has failed on its own side is left to the
   * write's caller.
   */
  const beside = Effect.fnUntraced(function* <A extends string>(
    keys: ReadonlyArray<string>,
    options: WriteOptions | undefined,
    write: (options: WriteOptions | undefined) => Results<A>
  ) {
    const ofEntries = keys.filter((key) => typeof key === "string" && !ReservedKeys.isTagVersion(key))
    const pairs = ofEntries.flatMap((own) => {
      const outside = ReservedKeys.outside(own)
      return outside === undefined ? [] : { own, outside }
    })
    if (pairs.length === 0) return [yield* write(options), noOutages] as const
    let isDropped = false
    const onDropped = () => {
      isDropped = true
      options?.onDropped?.()
    }
    // A retry may have the same key of several tenants.
    const crossed = endOutside([...new Set(pairs.map(({ outside }) => outside))])
    const [results, { due, outages }] = yield* Effect.zip(write({ ...options, onDropped }), crossed, {
      concurrent: true
    })
    if (due.size === 0) return [results, noOutages] as const
    const answers = Batch.zip(keys, results.map(Result.getOrUndefined))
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
  // A write that reported a failure would be retried as a removal, although its value is stored.
  const storing =
    (command: "put" | "add"): Backend["put"] =>
    (entries, options) =>
      Effect.flatMap(
        beside(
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
    // A strict `add` is how a repeated removal ends an entry.
    add: (entries, options) => (options?.strict === true ? storing("add") : backend.add)(entries, options),
    put: storing("put"),
    delete: (keys, options) =>
      Effect.flatMap(
        beside(keys, options, (options) => backend.delete(keys, options)),
        ([own, outages]) => {
          if (outages.size === 0) return Effect.succeed(own)
          const results = failing(keys, own, outages)
          if (!backend.failsOpen || options?.strict === true) return Effect.succeed(results)
          options?.onDropped?.()
          return FailOpen.orElse(backend, () => "NOT_FOUND" as const, results)
        }
      )
  })
}

/** Removals are grouped by their back end, so each back end has one middleware of each kind. */
const made = new WeakMap<Backend, Map<string, Backend>>()

/** The back end for a tenant's writes. `sparesTenants` if other tenants' entries depend on the keys outside. */
export const ending = (backend: Backend, loaded: Loaded, sparesTenants: boolean): Backend =>
  made
    .getOrInsertComputed(backend, () => new Map())
    .getOrInsertComputed(`${loaded} ${sparesTenants}`, () => crossing(backend, loaded, sparesTenants))
