/**
 * The order of the properties, and of the items of Sets and Maps, in a function's arguments. The text of a key ignores
 * it, so that an invalidation reaches the results for all orders. But a function can see it, as in the columns to sort
 * by, so a result is only for its own order.
 */
import * as Chunk from "effect/Chunk"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import * as Sha256 from "../../core/model/Sha256.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { isUnordered } from "../codec/Difference.ts"
import { isObject, isPlain } from "../codec/ValueKinds.ts"

/** The position of each name that a schema declares. */
type Positions = ReadonlyMap<PropertyKey, number>

/** The names of an object's members. One that is `undefined` counts as missing. */
const namesOf = (part: object) => Object.keys(part).filter((name) => Reflect.get(part, name) !== undefined)

const partsOf = (part: object): ReadonlyArray<unknown> => {
  if (Redacted.isRedacted(part)) return [Redacted.value(part)]
  if (Array.isArray(part) || isUnordered(part) || Chunk.isChunk(part)) return [...part]
  return ArrayBuffer.isView(part) ? [] : namesOf(part).map((name) => Reflect.get(part, name))
}

const isCollection = (part: object) => part instanceof Set || part instanceof Map

/** Spells out the order: properties by their names, and the items of a Set or Map by their `contents`. */
const textOf = (part: unknown, contents: boolean): string => {
  if (!isObject(part)) return contents ? `${typeof part}${JSON.stringify(String(part))}` : ""
  const parts = partsOf(part)
  if (parts.length === 0) {
    const hasJson = Predicate.hasProperty(part, "toJSON") || ArrayBuffer.isView(part)
    return contents && hasJson ? JSON.stringify(part) : "()"
  }
  const names = isPlain(part) || (contents && !Array.isArray(part)) ? JSON.stringify(namesOf(part)) : ""
  return `${names}(${parts.map((one) => textOf(one, contents || isCollection(part))).join()})`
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

/** The names of orders are cached, since a digest costs more than a hit. Most programs have a few short ones. */
const cacheLimits = { orders: 64, length: 1000 }

/** Makes the function that names the order of arguments. The usual order has the empty name, and none shows a value. */
export const make = (positions: () => Positions): ((args: unknown) => string) => {
  const names = new Lru<string, string>(cacheLimits.orders)
  return (args) => {
    if (!isObject(args) || isUsual(args, positions())) return ""
    const text = textOf(args, false)
    const name = names.use(text) ?? `~${Sha256.hex(text).slice(0, 32)}`
    if (text.length <= cacheLimits.length) names.set(text, name)
    return name
  }
}

/** Whether two versions of an entry are those of one schema, so that only the names of their orders differ. */
export const isSibling = (one: string, other: string): boolean => one.split("~")[0] === other.split("~")[0]

/** Gives the objects in a decoded key the order of the original's properties. A struct is decoded in its own order. */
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
