/**
 * The commands on many keys. A client of this package, decorated or not, runs them as one operation. For a hand-written
 * service they are built from its commands on one key.
 */

import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import type { Fence } from "../model/Fence.js"
import { fromEither } from "../model/fromEither.js"
import type { KeyError, NoMoreServers } from "../model/GhostDBError.js"
import type { DeleteResult, GhostDBService, StoreResult } from "../model/GhostDBService.js"
import type { Json, Storable } from "../model/Json.js"
import { illegal, shown } from "../model/shown.js"
import { Ttl } from "../model/Ttl.js"
import * as Fibers from "../runtime/Fibers.js"
import type { Entry, KeyResult, ManyKeys } from "./Door.js"
import * as PerClient from "./PerClient.js"
import * as ReservedKeys from "./ReservedKeys.js"

export type { Entry, KeyResult, ManyKeys }

/** A service's commands on many keys. */
export const of = (db: GhostDBService): ManyKeys => PerClient.manyOf(db) ?? oneByOne(db)

const concurrency = 128

/** The same made of a service's commands on one key. */
export const oneByOne = (db: GhostDBService): ManyKeys => {
  const each = <I, A>(
    [first, ...others]: ReadonlyArray<I>,
    command: (item: I) => Effect.Effect<A, NoMoreServers | KeyError>
  ): Effect.Effect<Array<KeyResult<A>>> => {
    if (first === undefined) return Effect.succeed([])
    if (others.length === 0) return Effect.map(Effect.either(command(first)), (result) => [result])
    return Effect.forEach([first, ...others], (item) => Effect.either(command(item)), { concurrency })
  }
  // The callers have checked that the values are JSON.
  const storable = (value: unknown) => value as Storable<Json>
  return {
    isByHand: true,
    get: (keys) => each(keys, db.get),
    put: (entries) => each(entries, ({ key, ttl, value }) => db.put<Json>(key, storable(value), ttl)),
    add: (entries) => each(entries, ({ key, ttl, value }) => db.add<Json>(key, storable(value), ttl)),
    delete: (keys) => each(keys, db.delete)
  }
}

/** A key that is about to be loaded, with the fence of its lookup. */
interface Missed {
  readonly key: string
  readonly fence?: Fence | undefined
}

/**
 * The fences of keys that are about to be loaded, in their order. Where the lookups gave none, it asks for them, in one
 * operation. `isExact`: see `Door.Shared.fences`.
 */
export const fences = (
  db: GhostDBService,
  missed: ReadonlyArray<Missed>,
  isExact: boolean
): Effect.Effect<ReadonlyArray<Fence | undefined>> => {
  const ask = PerClient.of(db).shared.fences
  // A service written by hand may have read another key, or another server, than it writes.
  const isByHand = of(db).isByHand === true
  const without = missed.flatMap(({ fence, key }) => (fence === undefined || isByHand ? [key] : []))
  if (without.length === 0) return Effect.succeed(missed.map(({ fence }) => fence))
  return Effect.map(ask === undefined ? Effect.succeed([]) : ask(without, isExact), (found) => {
    const asked = zip(without, found)
    return missed.map(({ fence, key }) => (asked.has(key) ? asked.get(key) : fence))
  })
}

/** The result of a command on many keys that had only one. */
export const only = <A, E, R>(
  results: Effect.Effect<ReadonlyArray<Either.Either<A, E>>, never, R>
): Effect.Effect<A, E, R> =>
  Effect.flatMap(results, ([result]) =>
    result === undefined ? Effect.dieMessage("a command has no result") : fromEither(result)
  )

/**
 * The keys without duplicates. Throws on invalid input of untyped code (a defect inside an Effect), including a single
 * string, which would be split into characters.
 */
export const distinctKeys = <K>(keys: Iterable<K>): ReadonlyArray<K> => [...new Set(iterable("keys", keys))]

/** Entries by key; the last of several entries for a key wins. Throws like {@link distinctKeys}. */
export const distinctEntries = <K, A>(entries: Iterable<readonly [key: K, value: A]>): ReadonlyMap<K, A> =>
  new Map(iterable("entries [key, value]", entries))

/** The iterable; throws if it is none, or a string. */
export const iterable = <A>(what: string, items: Iterable<A>): Iterable<A> => {
  if (typeof items !== "string" && Predicate.isIterable(items)) return items
  throw illegal(`many ${what} are an array or another iterable, not ${shown(items)}`)
}

/** {@link ManyKeys.get} as a map, in the order of the keys, without duplicates. */
export const getMap = (
  db: GhostDBService,
  keys: Iterable<string>
): Effect.Effect<ReadonlyMap<string, KeyResult<Option.Option<Json>>>> =>
  Effect.suspend(() => {
    const distinct = distinctKeys(keys)
    return Effect.map(of(db).get(distinct.map(ReservedKeys.ofUser)), (results) => zip(distinct, results))
  })

/** {@link ManyKeys.put} or `add` of entries with one TTL, as a map. The last of several entries for a key wins. */
export const writeMap = (
  db: GhostDBService,
  command: "put" | "add",
  entries: Iterable<readonly [key: string, value: unknown]>,
  ttl: Ttl = Ttl.forever
): Effect.Effect<ReadonlyMap<string, KeyResult<StoreResult>>> =>
  Effect.suspend(() => {
    const distinct = distinctEntries(entries)
    return Effect.map(
      of(db)[command](Array.from(distinct, ([key, value]) => ({ key: ReservedKeys.ofUser(key), value, ttl }))),
      (results) => zip(distinct.keys(), results)
    )
  })

/** {@link ManyKeys.delete} as a map. */
export const deleteMap = (
  db: GhostDBService,
  keys: Iterable<string>
): Effect.Effect<ReadonlyMap<string, KeyResult<DeleteResult>>> =>
  Effect.suspend(() => {
    const distinct = distinctKeys(keys)
    return Effect.map(of(db).delete(distinct.map(ReservedKeys.ofUser)), (results) => zip(distinct, results))
  })

/** Maps the keys to the results, which are in the same order. */
export const zip = <K, A>(keys: Iterable<K>, results: ReadonlyArray<A>): ReadonlyMap<K, A> => {
  const map = new Map<K, A>()
  let index = 0
  // There is a result for each key.
  for (const key of keys) map.set(key, results[index++] as A)
  return map
}

/** The values that exist. Fails with the first error, in the order of the keys. */
export const somes = <K, A, E>(
  results: ReadonlyMap<K, Either.Either<Option.Option<A>, E>>
): Either.Either<ReadonlyMap<K, A>, E> => {
  const values = new Map<K, A>()
  for (const [key, result] of results) {
    if (Either.isLeft(result)) return Either.left(result.left)
    if (result.right._tag === "Some") values.set(key, result.right.value)
  }
  return Either.right(values)
}

/**
 * The results of effects, in their order. Effects that are already results, as with synchronous schemas, need no fiber.
 */
export const eithers = <A, E, R>(
  effects: ReadonlyArray<Effect.Effect<A, E, R>>
): Effect.Effect<ReadonlyArray<Either.Either<A, E>>, never, R> =>
  Effect.suspend(() => {
    const results: Array<Either.Either<A, E>> = new Array(effects.length)
    const others: Array<readonly [index: number, effect: Effect.Effect<A, E, R>]> = []
    effects.forEach((effect, index) => {
      const result = Fibers.resultOf(effect)
      if (result !== undefined) results[index] = result
      else others.push([index, effect])
    })
    const run = ([index, effect]: (typeof others)[number]) =>
      Effect.map(Effect.either(effect), (result) => {
        results[index] = result
      })
    return others.length === 0
      ? Effect.succeed(results)
      : Effect.as(Effect.forEach(others, run, { concurrency, discard: true }), results)
  })
