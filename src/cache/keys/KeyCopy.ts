/** Copies of keys, which the caller cannot change while a load runs. */

import { namesOf } from "../codec/Difference.ts"
import { isObject, isPlain } from "../codec/ValueKinds.ts"

/** Copies arrays and plain objects deeply. Any other part is replaced by the result of `leaf`. */
export const plain = <A>(part: A, leaf: (part: unknown) => unknown = (part) => part): A => {
  const isStruct = isObject(part) && isPlain(part)
  const copy = Array.isArray(part)
    ? part.map((item) => plain(item, leaf))
    : isStruct
      ? Object.fromEntries(Object.entries(part).map(([name, member]) => [name, plain(member, leaf)]))
      : leaf(part)
  // The copy has the shape of the original.
  return copy as A
}

/** Copies arrays and plain objects, without the members that are `undefined`. */
export const withoutUndefined = <A>(part: A): A => {
  // The copy has the shape of the original.
  if (Array.isArray(part)) return part.map(withoutUndefined) as A
  if (!isObject(part) || !isPlain(part)) return part
  const members = namesOf(part).map((name) => [name, withoutUndefined(Reflect.get(part, name))])
  return Object.fromEntries(members.filter(([, member]) => member !== undefined))
}

/** Gives a decoded key the methods of the original: the schema of a struct decodes an instance to a plain object. */
export const restoreClasses = (original: unknown, copy: unknown): void => {
  if (original === copy || !isObject(original) || !isObject(copy)) return
  if (!Array.isArray(copy) && !isPlain(copy)) return
  for (const [name, member] of Object.entries(copy)) restoreClasses(Reflect.get(original, name), member)
  if (!Array.isArray(copy) && !isPlain(original)) Reflect.setPrototypeOf(copy, Object.getPrototypeOf(original))
}
