/** Turns the loader of `getOrElseMany`, in any of its forms, into the `Source` that a load asks for its values. */

import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import * as Batch from "../../core/backend/Batch.ts"
import * as misuse from "../../core/model/misuse.ts"
import { illegal, kindOf, shown } from "../../core/model/shown.ts"
import * as SharedBatch from "../../core/runtime/SharedBatch.ts"
import * as Difference from "../codec/Difference.ts"
import { isPlain } from "../codec/ValueKinds.ts"
import type { Alone, Source } from "../load/LoadSource.ts"
import * as EnclosingLoads from "../tags/EnclosingLoads.ts"
import type { Loader } from "./StoreOf.ts"

/** `ids` has the keys in the user's form, by their texts in the cluster. */
export const sourceOf = <K, A, E, R>(
  store: string,
  ids: ReadonlyMap<string, K>,
  keyOf: (id: K) => string,
  loader: Loader<K, A, E, R>
): Source<A, E, R> => {
  // Only keys from `ids` are looked up, so the map has this key.
  const idOf = (key: string) => ids.get(key) as K
  /** A loader that fails does not say for which key, so a failure belongs to a key only if each batch had just one. */
  let largestBatch = 0
  const load = (wanted: ReadonlyArray<string>) => {
    largestBatch = Math.max(largestBatch, wanted.length)
    return Effect.map(pairsOf(loader, wanted.map(idOf)), (pairs) => valuesByKey(store, ids, wanted, pairs, keyOf))
  }
  const joinBatch = batching(load)
  return {
    method: "getOrElseMany",
    get isOwnFailure() {
      return largestBatch === 1
    },
    idOf,
    load: (missing, alone) =>
      alone === undefined ? load(missing.map(({ key }) => key)) : joinBatch((add) => add(alone.key, alone))
  }
}

/**
 * Lets keys that each have a load of their own (`Alone`), as under a lock or in the background, still share one run of
 * the loader. It gives a function by which a load adds its key to the current batch, and gets the batch's values.
 */
const batching = <A, E, R>(load: (keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyMap<string, A>, E, R>) => {
  const ifUnanswered = Exit.succeed(new Map<string, A>())
  return SharedBatch.make<Alone, ReadonlyMap<string, A>, E, R>((batch, answer) => {
    const [keys, all] = [[...batch.keys()], Array.from(batch.values(), ({ item }) => item)]
    // The loader runs as part of each key's load, so all depend on what it reads, and all their flights wait for it.
    const [flights, dependencies] = [all.map((one) => one.flight), all.map((one) => one.dependencies)]
    for (const one of dependencies) one.isOfBatch = all.length > 1
    return Effect.map(EnclosingLoads.within(dependencies, load(keys), flights), (values) => {
      for (const key of keys) answer(key, Exit.succeed(values))
    })
  }, ifUnanswered)
}

/** A key without what databases ignore or add when they compare: case, accents, blanks, dashes and leading zeros. */
const normalized = (key: string): string =>
  key
    .normalize("NFKD")
    .toLowerCase()
    .replace(/(?<![\p{L}\d])0+(?=\d)|[\p{M}\s"{}-]/gu, "")

/**
 * A loader's values by their keys. It throws if a value seems meant for a `wanted` key but does not match it, as with
 * `"ANN"` for `"ann"`, since that key would wrongly count as absent.
 */
const valuesByKey = <K, A>(
  store: string,
  ofCall: ReadonlyMap<string, K>,
  wanted: ReadonlyArray<string>,
  pairs: ReadonlyArray<readonly [K, A]>,
  keyOf: (id: K) => string
): ReadonlyMap<string, A> => {
  const mistake = (text: string) => illegal(`getOrElseMany: the loader of the store ${shown(store)} returned ${text}`)
  const values = new Map<string, A>()
  for (const [id, value] of pairs) {
    const key = keyOf(id)
    if (values.has(key) && Difference.findExactly(values.get(key), value) !== undefined && wanted.includes(key))
      throw mistake("different rows for one key; return one value for each key, such as the list of its rows")
    values.set(key, value)
  }
  const missed = wanted.filter((key) => !values.has(key))
  if (missed.length === 0) return values
  const alike = new Set(missed.map(normalized))
  // If there are no more rows than keys, each was meant for one of them. More rows may simply be a whole table.
  const isLost = (key: string) => !ofCall.has(key) && (values.size <= wanted.length || alike.has(normalized(key)))
  if (!values.keys().some(isLost)) return values
  throw mistake(
    "a row that matches no key, and none for one of its keys; give keys and rows the same type and letter case, and return only the rows that were asked for"
  )
}

const expected = "getOrElseMany takes a function that returns an effect"

/** Calls a loader of any form. If untyped code gives a wrong loader or result, the defect says what was expected. */
const pairsOf = <K, A, E, R>(
  loader: Loader<K, A, E, R>,
  ids: ReadonlyArray<K>
): Effect.Effect<ReadonlyArray<readonly [K, A]>, E, R> => {
  if (Effect.isEffect(loader)) throw illegal(`${expected}, not an effect`)
  if (typeof loader !== "function" && Predicate.hasProperty(loader, "rows")) {
    const { key, rows } = loader
    if (typeof key !== "function" || typeof rows !== "function") {
      throw illegal("a loader of rows is { rows: (keys) => effect, key: (row) => key }")
    }
    return Effect.map(misuse.effect(expected, rows(ids)), (all) =>
      Array.from(Batch.iterable("rows", all), (row) => [key(row), row] as const)
    )
  }
  return Effect.map(misuse.effect(expected, typeof loader === "function" ? loader(ids) : loader), (values) => {
    // The names in a record are strings, so a numeric key is matched by its text.
    if (isRecord<A>(values)) {
      const asked = new Set<unknown>(ids)
      return Object.entries(values).flatMap(([name, value]) => {
        const own = [name, Number(name)].filter((id) => String(id) === name && asked.has(id))
        return (own.length === 0 ? [name] : own).map((id) => [id as K, value] as const)
      })
    }
    const pairs = Arr.fromIterable(Batch.iterable("values [key, value]", values))
    for (const pair of pairs) {
      if (Array.isArray(pair)) continue
      throw illegal(
        `a loader returns pairs [key, value], not ${kindOf(pair)}; for rows, pass { rows: loader, key: (row) => row.id }`
      )
    }
    return pairs
  })
}

const isRecord = <A>(values: unknown): values is { readonly [key: string]: A } =>
  Predicate.isObject(values) && !Predicate.isIterable(values) && isPlain(values)
