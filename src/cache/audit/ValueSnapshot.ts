/**
 * Copies the data of a decoded value into JSON, so that a later copy shows what has changed. It leaves out whatever an
 * object may fill in by itself when it is read, such as a cached hash.
 */

import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import type { Json } from "../../core/model/Json.ts"
import { isPlain } from "../codec/ValueKinds.ts"

export const of = (value: unknown): Json => {
  const visited = new Set<object>()
  const copy = (part: unknown): Json => {
    if (typeof part !== "object" || part === null) return `${typeof part} ${String(part)}`
    if (visited.has(part)) return "visited"
    visited.add(part)
    if (part instanceof Date) return `date ${part.getTime()}`
    if (ArrayBuffer.isView(part)) return new Uint8Array(part.buffer, part.byteOffset, part.byteLength).join()
    if (isCollection(part)) return Array.from(part, copy)
    // A descriptor gives the value without running a getter.
    const member = (name: string) => [name, copy(Object.getOwnPropertyDescriptor(part, name)?.value)]
    return Object.fromEntries(dataMembers(part).map(member))
  }
  return copy(value)
}

/** The names of an object's data. Any member of an instance may be a cache, except the fields of a `Schema.Class`. */
const dataMembers = (part: object): ReadonlyArray<string> => {
  if (isPlain(part) || isWrapper(part)) return Object.keys(part)
  const ownClass: unknown = Object.getPrototypeOf(part).constructor
  if (Predicate.hasProperty(ownClass, "fields")) return Object.keys(Object(ownClass.fields))
  return ownClass === Object && isDataStruct(part) ? Object.keys(part) : []
}

/** Whether an object is a collection of JavaScript or of Effect. Effects are iterable too, but have no items. */
const isCollection = (part: object): part is Iterable<unknown> =>
  Array.isArray(part) ||
  part instanceof Map ||
  part instanceof Set ||
  (Predicate.isIterable(part) &&
    Equal.isEqual(part) &&
    !Effect.isEffect(part) &&
    !isWrapper(part) &&
    !(part instanceof Error))

const isWrapper = (part: unknown): boolean => Option.isOption(part) || Result.isResult(part)

/**
 * Whether an object without a class has only data. Any function may keep a cache in such an object, as those of
 * `DateTime` and `BigDecimal` do. Among Effect's values, a `Data.struct` has none, and so needs no `toJSON`.
 */
const isDataStruct = (part: object): boolean => Equal.isEqual(part) && !("toJSON" in part)
