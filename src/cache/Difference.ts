/** Compares a key with what its encoded form decodes to, in order to find what the encoding has lost. */

import * as Equal from "effect/Equal"
import * as Predicate from "effect/Predicate"

/** The names of the members that lead to a part of a value. */
export type Path = ReadonlyArray<string>

export const isPlainObject = (part: object): boolean => [Object.prototype, null].includes(Object.getPrototypeOf(part))

/** The names of an object's enumerable members, symbols included. */
export const namesOf = (part: object): ReadonlyArray<string | symbol> => Reflect.ownKeys({ ...part })

/**
 * The first part in which a key differs from its decoded copy; undefined if there is none. As in JSON, the order of
 * members does not count, a member that is `undefined` is absent, and -0 is 0.
 */
export const find = (given: unknown, copy: unknown): Path | undefined => {
  if (given === copy || Object.is(given, copy)) return undefined
  if (typeof given !== "object" || typeof copy !== "object" || given === null || copy === null) return []
  if (isCollection(given) || isCollection(copy)) {
    return isCollection(given) && isCollection(copy) ? inItems([...given], [...copy]) : []
  }
  // A schema of a struct takes an instance with its members, and a schema of a class takes a plain object.
  if (isPlainObject(given) || isPlainObject(copy)) return inMembers(given, copy)
  if (Object.getPrototypeOf(given) !== Object.getPrototypeOf(copy)) return []
  if (Equal.isEqual(given) && Equal.equals(given, copy)) return undefined
  // The members of a Date, a URL or one of Effect's collections do not show its content.
  const isOpaque = Equal.isEqual(given) || namesOf(given).length === 0
  return isOpaque && hasJson(given) && hasJson(copy) ? find(given.toJSON(), copy.toJSON()) : inMembers(given, copy)
}

const isCollection = (part: object): part is Iterable<unknown> =>
  Array.isArray(part) || part instanceof Map || part instanceof Set || part instanceof Uint8Array

const hasJson = (part: object): part is { readonly toJSON: () => unknown } =>
  Predicate.hasProperty(part, "toJSON") && typeof part.toJSON === "function"

const inItems = (given: ReadonlyArray<unknown>, copy: ReadonlyArray<unknown>): Path | undefined => {
  for (let at = 0; at < Math.max(given.length, copy.length); at++) {
    const path = find(given[at], copy[at])
    if (path !== undefined) return [String(at), ...path]
  }
  return given.length === copy.length ? undefined : []
}

const inMembers = (given: object, copy: object): Path | undefined => {
  for (const name of new Set([...namesOf(given), ...namesOf(copy)])) {
    const path = find(Reflect.get(given, name), Reflect.get(copy, name))
    if (path !== undefined) return [String(name), ...path]
  }
  return undefined
}
