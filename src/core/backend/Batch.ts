/** Helpers for the arguments and the results of commands on many keys. */
import * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import { illegal, shown } from "../model/shown.ts"
import { Ttl } from "../model/Ttl.ts"
import type { Entry } from "./Backend.ts"

/** Returns the iterable. It throws on anything else from untyped code, and on a string, which would be split up. */
export const iterable = <A>(what: string, items: Iterable<A>): Iterable<A> => {
  if (typeof items !== "string" && Predicate.isIterable(items)) return items
  throw illegal(`many ${what} are an array or another iterable, not ${shown(items)}`)
}

/**
 * Wraps an iterable so that an effect can read it each time it runs, as in a retry. Each run reads the source again,
 * since a collection may have changed. If the source can be read only once, like `map.keys()`, later runs get the same
 * items, or the same error. An argument that is not iterable is returned as it is, for {@link iterable} to reject.
 */
export const repeatable = <A>(items: Iterable<A>): Iterable<A> => {
  if (Array.isArray(items) || typeof items === "string" || !Predicate.isIterable(items)) return items
  let savedItems: ReadonlyArray<A> = []
  let failure: { readonly thrown: unknown } | undefined
  return {
    [Symbol.iterator]: () => {
      if (failure !== undefined) throw failure.thrown
      try {
        const read = [...items]
        if (read.length === 0) return savedItems.values()
        savedItems = isUsedUp(items) ? read : []
        return read.values()
      } catch (thrown) {
        failure = { thrown }
        throw thrown
      }
    }
  }
}

/**
 * Whether reading an iterable has used it up. Only a second reading tells, because a view of an iterator looks like a
 * collection.
 */
const isUsedUp = (items: Iterable<unknown>): boolean => {
  try {
    for (const _ of items) return false
    return true
  } catch {
    return true
  }
}

export const distinctKeys = <K>(keys: Iterable<K>): ReadonlyArray<K> => [...new Set(iterable("keys", keys))]

/** Keeps one entry for each key, as single commands in turn would: the last of a `put`, and the first of an `add`. */
export const distinctEntries = <K, A>(
  command: "put" | "add",
  entries: Iterable<readonly [key: K, value: A]>
): ReadonlyMap<K, A> => {
  const all = iterable("entries [key, value]", entries)
  if (command === "put") return new Map(all)
  const firsts = new Map<K, A>()
  for (const entry of all) {
    // A map refuses what is no entry, such as a text, which would come apart into its letters.
    for (const [key, value] of new Map([entry])) if (!firsts.has(key)) firsts.set(key, value)
  }
  return firsts
}

export const zip = <K, A>(keys: Iterable<K>, results: ReadonlyArray<A>): ReadonlyMap<K, A> => {
  const map = new Map<K, A>()
  let index = 0
  // There is a result for each key.
  for (const key of keys) map.set(key, results[index++] as A)
  return map
}

/** Unwraps the result of a batch of one key. */
export const only = <A, E, R>(
  results: Effect.Effect<ReadonlyArray<Result.Result<A, E>>, never, R>
): Effect.Effect<A, E, R> =>
  Effect.flatMap(results, ([result]) =>
    result === undefined ? Effect.die(new Error("a command has no result")) : Effect.fromResult(result)
  )

/** Wraps a command on one key as a batch, so that a back end can send such a batch by its faster single-key path. */
export const ofOne = <A, E>(command: Effect.Effect<A, E>): Effect.Effect<ReadonlyArray<Result.Result<A, E>>> =>
  Effect.match(command, { onFailure: (error) => [Result.fail(error)], onSuccess: (answer) => [Result.succeed(answer)] })

/** Keeps the values that exist, or gives the first error in the order of the keys. */
export const somes = <K, A, E>(
  results: ReadonlyMap<K, Result.Result<Option.Option<A>, E>>
): Result.Result<ReadonlyMap<K, A>, E> => {
  const values = new Map<K, A>()
  for (const [key, result] of results) {
    if (Result.isFailure(result)) return Result.fail(result.failure)
    if (result.success._tag === "Some") values.set(key, result.success.value)
  }
  return Result.succeed(values)
}

/**
 * The seconds that an entry lives. Throws on an invalid TTL. A TTL of 0 stores nothing, and is valid in two cases: an
 * `add` then tests whether the key is free, and a `put` with a fence is a conditional removal.
 */
export const secondsOf = (command: "put" | "add", { fence, ttl }: Entry): number =>
  ttl === 0 && (command === "add" || fence !== undefined) ? 0 : Ttl.toSeconds(ttl)
