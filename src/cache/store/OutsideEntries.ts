/**
 * A tenant's write also ends the entry that was loaded under its key outside any namespace. A session is such an entry
 * if it is read before its tenant is known, and it must not survive the logout. A written entry there is somebody's own
 * data, and stays.
 *
 * The other way round, a write outside namespaces ends the loaded entries of the tenants that `KnownTenants.ts` lists. A
 * version that all tenants shared would cost each of their hits a further key.
 */

import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, KeyResult, Read, Results, WriteOptions } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as FailOpen from "../../core/backend/FailOpen.ts"
import { withMiddleware } from "../../core/backend/Middleware.ts"
import * as Outage from "../../core/backend/Outage.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import * as JsonValue from "../../core/model/JsonValue.ts"
import * as Owners from "../context/Owners.ts"
import { envelopes, nothing } from "../entry/EntryFormat.ts"
import type * as KnownTenants from "../entry/KnownTenants.ts"
import * as DeadOwners from "../partitions/DeadOwners.ts"
import * as PlainCopies from "../partitions/PlainCopies.ts"
import * as BorderRetries from "../removals/BorderRetries.ts"
import * as Sparing from "../removals/Sparing.ts"

/** Ends the loaded entries of keys, and their running loads. */
type End = (backend: Backend, keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<KeyResult<unknown>>>

/** The `add` of this entry stores nothing, and voids the fences of a free key. */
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

const endMarked: End = (backend, keys) => endLoaded(backend, keys, () => envelopes)

/** Plain JSON has no mark, so it ends only if it is what this client has loaded. */
const endPlain: End = (backend, keys) =>
  PlainCopies.ending(backend.context, keys, (isLoaded) =>
    endLoaded(backend, keys, (key) => ({ ...envelopes, writtenIn: (json) => (isLoaded(key, json) ? undefined : json) }))
  )

/** The other side of the border. */
interface Across {
  /** Finds the keys there whose loaded entries a key's write ends. With an `outage`, there may be more. */
  readonly find: (backend: Backend) => Effect.Effect<{
    readonly othersOf: (key: string) => ReadonlyArray<string>
    readonly outage?: NoMoreServers | undefined
  }>
  readonly alias: BorderRetries.Alias
}

type Outages = ReadonlyMap<string, NoMoreServers>

const noOutages: Outages = new Map()

const failing = <A>(keys: ReadonlyArray<string>, results: ReadonlyArray<KeyResult<A>>, outages: Outages) =>
  results.map((result, at): KeyResult<A> => {
    const outage = outages.get(keys[at] ?? "")
    return outage === undefined ? result : Result.fail(outage)
  })

const crossing = (backend: Backend, end: End, across: Across): Backend => {
  const strict = FailOpen.strict(backend)
  /** Ends the keys' other entries, and gives the outages of that, by the write's keys. */
  const endOthers = Effect.fnUntraced(function* (
    keys: ReadonlyArray<string>,
    othersOf: (key: string) => ReadonlyArray<string>
  ): Effect.fn.Return<Outages> {
    const own = new Map(keys.map((key) => [key, othersOf(key)]))
    // A retry may have the same key of several tenants.
    const others = [...new Set([...own.values()].flat())]
    const answers = new Map(Batch.zip(others, others.length === 0 ? [] : yield* end(strict, others)))
    return new Map(
      [...own].flatMap(([key, theirs]) => {
        const outage = theirs.flatMap((one) => answers.get(one) ?? []).find(Outage.isOutageResult)
        return outage === undefined ? [] : [[key, outage.failure] as const]
      })
    )
  })
  /** A fallback node passes on only a plain removal, so any other must reach the owner itself. */
  const awayAmong = (keys: ReadonlyArray<string>, othersOf: (key: string) => ReadonlyArray<string>): Outages =>
    new Map(
      (end === deleteAll ? [] : keys).flatMap((key) =>
        othersOf(key)
          .flatMap((one) => DeadOwners.outageOf(backend, one) ?? [])
          .map((outage) => [key, outage] as const)
      )
    )
  const retry = BorderRetries.make(
    backend,
    across.alias,
    Effect.fnUntraced(function* (keys) {
      const { othersOf, outage } = yield* across.find(backend)
      if (outage !== undefined) return keys.map(() => Result.fail(outage))
      const [before, outages] = [awayAmong(keys, othersOf), yield* endOthers(keys, othersOf)]
      return failing(keys, keys.map(Result.succeed), new Map([...before, ...awayAmong(keys, othersOf), ...outages]))
    })
  )
  /** Runs a write beside its crossing. A key that has failed on its own side is left to the write's caller. */
  const beside = Effect.fnUntraced(function* <A extends string>(
    keys: ReadonlyArray<string>,
    options: WriteOptions | undefined,
    write: (options: WriteOptions | undefined) => Results<A>
  ) {
    const ofEntries = keys.filter((key) => typeof key === "string" && !ReservedKeys.isTagVersion(key))
    if (ofEntries.length === 0) return [yield* write(options), noOutages] as const
    let isDropped = false
    const onDropped = () => {
      isDropped = true
      options?.onDropped?.()
    }
    const crossed = Effect.flatMap(across.find(backend), ({ othersOf, outage }) => {
      const before = awayAmong(ofEntries, othersOf)
      return Effect.map(endOthers(ofEntries, othersOf), (outages) => {
        const due = new Map([...before, ...awayAmong(ofEntries, othersOf), ...outages])
        return { outages, unfinished: outage === undefined ? [...due.keys()] : ofEntries }
      })
    })
    const [results, { outages, unfinished }] = yield* Effect.zip(write({ ...options, onDropped }), crossed, {
      concurrent: true
    })
    if (unfinished.length > 0) {
      const answers = Batch.zip(keys, results.map(Result.getOrUndefined))
      const isDone = (answer?: string) =>
        answer === "STORED" || answer === "REMOVED" || (answer === "NOT_FOUND" && !isDropped)
      yield* retry(unfinished.filter((key) => isDone(answers.get(key))))
    }
    return [results, outages] as const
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
  const { count, fences, get, getMany, holds, release, base = backend } = backend
  return withMiddleware(backend, {
    // A strict `add` is how a repeated removal ends an entry.
    add: (entries, options) => (options?.strict === true ? storing("add") : backend.add)(entries, options),
    base,
    count,
    fences,
    get,
    getMany,
    holds,
    release,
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

const deleteAll: End = (backend, keys) => backend.delete(keys)

/** Removals are grouped by their back end, so each back end has one such middleware. */
const middleware = (end: End, across: Across) => {
  const made = new WeakMap<Backend, Backend>()
  return (backend: Backend): Backend => made.getOrInsertComputed(backend, () => crossing(backend, end, across))
}

const outsideOf = (key: string): ReadonlyArray<string> => {
  const outside = ReservedKeys.outside(key)
  return outside === undefined ? [] : [outside]
}

const toOutside: Across = {
  find: () => Effect.succeed({ othersOf: outsideOf }),
  // The alias is that key in a further namespace, so its crossing leads to the same entry.
  alias: { of: (key) => BorderRetries.ofOutside.of(ReservedKeys.outOfNamespace(key).text), keyOf: (alias) => alias }
}

/** The back end for a tenant's writes to a store whose entries say whether they were loaded. */
export const endingLoaded = middleware(endMarked, toOutside)

/** The back end for a tenant's writes to a store whose values can all be loaded again. */
export const endingAll = middleware(deleteAll, toOutside)

/** The back end for a tenant's writes to a store of plain JSON. */
export const endingPlain = middleware(endPlain, toOutside)

interface Tenants {
  readonly tenants: (backend: Backend) => Effect.Effect<KnownTenants.Names>
}

const ofStores = new WeakMap<Tenants, (backend: Backend) => Backend>()

const ends = { all: deleteAll, marked: endMarked, plain: endPlain }

/** Which entries of a store can be loaded again: all, those with the mark, or the plain JSON of this client's loads. */
export type Loaded = keyof typeof ends

/** The back end for the writes of a caller who is outside any namespace, and has not said that it means to be. */
export const endingTenants = (backend: Backend, views: Tenants, entries: Loaded): Backend => {
  const toTenants: Across = {
    find: (backend) =>
      Effect.map(views.tenants(backend), ({ names, outage }) => ({
        othersOf: (key: string) => names.map((tenant) => Owners.keyOf(tenant, key)),
        outage
      })),
    alias: BorderRetries.ofTenants
  }
  return ofStores.getOrInsertComputed(views, () => middleware(ends[entries], toTenants))(backend)
}
