/**
 * The order of the properties, and of the items of Sets and Maps, in a cached function's arguments. `{ a, b }` and
 * `{ b, a }` have the same cache key, so that an invalidation reaches the results for both. But the function can see
 * the order, as in the columns to sort by, so a result must serve only calls with the same order. Each order therefore
 * gets a **suffix** for the schema version under which its result is stored in the key's entry.
 */
import * as Chunk from "effect/Chunk"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import * as Sha256 from "../../core/model/Sha256.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { isUnordered } from "../codec/Difference.ts"
import { isObject, isPlain } from "../codec/ValueKinds.ts"

/** The position of each property name that the arguments' schema declares. */
type Positions = ReadonlyMap<PropertyKey, number>

/** The names of an object's members. One that is `undefined` counts as missing. */
const namesOf = (part: object) => Object.keys(part).filter((name) => Reflect.get(part, name) !== undefined)

const partsOf = (part: object): ReadonlyArray<unknown> => {
  if (Redacted.isRedacted(part)) return [Redacted.value(part)]
  if (Array.isArray(part) || isUnordered(part) || Chunk.isChunk(part)) return [...part]
  return ArrayBuffer.isView(part) ? [] : namesOf(part).map((name) => Reflect.get(part, name))
}

const isCollection = (part: object) => part instanceof Set || part instanceof Map

/**
 * Spells out the order: properties by their names, and the items of a Set or Map, which have no names, by their values.
 * So `withValues` is true inside a Set or Map.
 */
const textOf = (part: unknown, withValues: boolean): string => {
  if (!isObject(part)) return withValues ? `${typeof part}${JSON.stringify(String(part))}` : ""
  const parts = partsOf(part)
  if (parts.length === 0) {
    const hasJson = Predicate.hasProperty(part, "toJSON") || ArrayBuffer.isView(part)
    return withValues && hasJson ? JSON.stringify(part) : "()"
  }
  const names = isPlain(part) || (withValues && !Array.isArray(part)) ? JSON.stringify(namesOf(part)) : ""
  return `${names}(${parts.map((one) => textOf(one, withValues || isCollection(part))).join()})`
}

const isAscending = <A>(items: ReadonlyArray<A>, precedes: (one: A, other: A) => boolean): boolean =>
  // The index is that of the item before, which exists.
  items.slice(1).every((item, at) => precedes(items[at] as A, item))

/** Whether properties come as the schema has them, and all others and the items of Sets and Maps are sorted. */
const isUsual = (part: unknown, positions: Positions): boolean => {
  if (!isObject(part)) return true
  const parts = partsOf(part)
  const positionOf = (name: string) => positions.get(name) ?? Infinity
  const isInOrder = isCollection(part)
    ? isAscending(parts, (one, other) => textOf(one, true) <= textOf(other, true))
    : !isPlain(part) ||
      isAscending(namesOf(part), (a, b) => (positionOf(a) === positionOf(b) ? a < b : positionOf(a) < positionOf(b)))
  return isInOrder && parts.every((one) => isUsual(one, positions))
}

/** Suffixes are cached, since a digest costs more than a cache hit. Most programs have a few short orders. */
const cacheLimits = { orders: 64, length: 1000 }

/**
 * Makes the function that gives the suffix for a call's arguments. It is empty for the usual order. Otherwise it is `~`
 * and a digest, so that it reveals no argument's value.
 */
export const make = (positions: () => Positions): ((args: unknown) => string) => {
  const suffixes = new Lru<string, string>(cacheLimits.orders)
  return (args) => {
    if (!isObject(args) || isUsual(args, positions())) return ""
    const text = textOf(args, false)
    const suffix = suffixes.use(text) ?? `~${Sha256.hex(text).slice(0, 32)}`
    if (text.length <= cacheLimits.length) suffixes.set(text, suffix)
    return suffix
  }
}

/** Whether two schema versions differ at most in their suffixes, and so in the order of the arguments. */
export const isSibling = (one: string, other: string): boolean => one.split("~")[0] === other.split("~")[0]

/**
 * Reorders the properties in `copy`, in place, to match `original`. The copy is a key that was encoded and decoded
 * again, which has put each struct's properties in the schema's order.
 */
export const restore = (original: unknown, copy: unknown): void => {
  if (original === copy || !isObject(original) || !isObject(copy)) return
  if (!isPlain(copy)) {
    const originals = partsOf(original)
    for (const [at, part] of partsOf(copy).entries()) restore(originals[at], part)
    return
  }
  const [wanted, own] = [Object.keys(original).filter((name) => Object.hasOwn(copy, name)), Object.keys(copy)]
  for (const name of wanted) restore(Reflect.get(original, name), Reflect.get(copy, name))
  if (wanted.every((name, at) => name === own[at])) return
  for (const name of wanted) {
    const member = Object.getOwnPropertyDescriptor(copy, name) ?? {}
    if (Reflect.deleteProperty(copy, name)) Object.defineProperty(copy, name, member)
  }
}
