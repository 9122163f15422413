/** Compares a key or a value with what its encoded form decodes to, in order to find what the encoding has lost. */

import * as Chunk from "effect/Chunk"
import * as Equal from "effect/Equal"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Order from "effect/Order"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"

/** The names of the members that lead to a part of a value. */
export type Path = ReadonlyArray<string>

/** The names of an object's enumerable members, symbols included. */
export const namesOf = (part: object): ReadonlyArray<string | symbol> => Reflect.ownKeys({ ...part })

/** In an exact comparison, the objects that enclose the part at hand, so that a cycle ends. */
type Exact = Set<object> | undefined

/** As {@link find}, but an instance also differs from a struct with the same members. */
export const findExactly = (given: unknown, copy: unknown): Path | undefined => find(given, copy, new Set())

/**
 * The first part in which a value differs from its decoded copy; undefined if there is none. As in JSON, the order of
 * members does not count, a member that is `undefined` is absent, and -0 is 0.
 */
export const find = (given: unknown, copy: unknown, exact?: Exact): Path | undefined => {
  if (given === copy || Object.is(given, copy)) return undefined
  // Functions count as equal, because each instance of a class has its own copy of an arrow-function method.
  if (typeof given === "function" && typeof copy === "function") return undefined
  if (typeof given !== "object" || typeof copy !== "object" || given === null || copy === null) return []
  if (exact?.has(given) === true) return undefined
  exact?.add(given)
  const path = inObject(given, copy, exact)
  exact?.delete(given)
  return path
}

const inObject = (given: object, copy: object, exact: Exact): Path | undefined => {
  if (isBareDate(given) && isBareDate(copy)) return Object.is(given.getTime(), copy.getTime()) ? undefined : []
  // The schema of an error describes only these members.
  if (exact !== undefined && given instanceof Error && copy instanceof Error)
    return given.name === copy.name && given.message === copy.message ? undefined : []
  if (isList(given)) return isList(copy) ? inList(given, copy, exact) : []
  if (isUnordered(given)) return isUnordered(copy) ? inAnyOrder(roughlySorted(given), roughlySorted(copy), exact) : []
  // The path ends here, since a secret may be the name of a member.
  if (Redacted.isRedacted(given) && Redacted.isRedacted(copy)) {
    return find(Redacted.value(given), Redacted.value(copy), exact) && []
  }
  if (Object.getPrototypeOf(given) !== Object.getPrototypeOf(copy)) {
    // A struct whose members are all optional accepts a Date too, and keeps nothing of it.
    if (hasJson(given) && namesOf(given).length + namesOf(copy).length === 0) return []
    if (exact !== undefined && (hasClass(given) || hasClass(copy))) return []
    // Schemas accept an instance for a struct and a struct for an instance. Two classes may behave differently.
    return hasClass(given) && hasClass(copy) ? [] : inMembers(given, copy, exact)
  }
  // `Equal.equals` would compare hashes first, which differ for equal Durations in different units.
  if (Equal.isEqual(given) && Equal.isEqual(copy) && given[Equal.symbol](copy)) return undefined
  // An Option or a Result is compared by its members, since its JSON would hide any `Redacted` inside it, and make the
  // order of a Set matter.
  if (Option.isOption(given) || Result.isResult(given)) return inMembers(given, copy, exact)
  if (Chunk.isChunk(given) && Chunk.isChunk(copy)) return inList([...given], [...copy], exact)
  // The members of a Date or a URL do not show its content.
  const isOpaque = Equal.isEqual(given) || namesOf(given).length === 0
  return isOpaque && hasJson(given) && hasJson(copy)
    ? find(given.toJSON(), copy.toJSON(), exact)
    : inMembers(given, copy, exact)
}

const isBareDate = (part: object): part is Date =>
  Object.getPrototypeOf(part) === Date.prototype && Object.keys(part).length === 0

const isList = (part: object): part is ArrayLike<unknown> => Array.isArray(part) || part instanceof Uint8Array

/** Whether a part is a Set or a Map, of the language or of Effect. */
export const isUnordered = (part: object): part is Iterable<unknown> =>
  part instanceof Map || part instanceof Set || HashMap.isHashMap(part) || HashSet.isHashSet(part)

/** It asks for the name, since an object of another realm has that realm's `Object`. */
const hasClass = (part: object): boolean => (Object.getPrototypeOf(part)?.constructor ?? Object).name !== "Object"

const hasJson = (part: object): part is { readonly toJSON: () => unknown } =>
  Predicate.hasProperty(part, "toJSON") && typeof part.toJSON === "function"

const inList = (given: ArrayLike<unknown>, copy: ArrayLike<unknown>, exact: Exact): Path | undefined => {
  if (given.length !== copy.length) return []
  for (let at = 0; at < given.length; at++) {
    const path = find(given[at], copy[at], exact)
    if (path !== undefined) return [String(at), ...path]
  }
  return undefined
}

/** Puts equal items of two collections at about the same place, so that matching them does not take quadratic time. */
const roughlySorted = (items: Iterable<unknown>): Array<unknown> => {
  const hinted = Array.from(items, (item) => {
    const parts = typeof item === "object" && item !== null ? Object.values(item) : [item]
    const plain = parts.filter((part) => typeof part === "string" || typeof part === "number")
    return { item, hint: plain.sort().join() }
  })
  return hinted.sort((one, other) => Order.String(one.hint, other.hint)).map(({ item }) => item)
}

const inAnyOrder = (given: Array<unknown>, unmatched: Array<unknown>, exact: Exact): Path | undefined => {
  // Both lists are searched from the end, so that items in the same order take one step each.
  for (const item of given.reverse()) {
    let at = unmatched.length - 1
    while (at >= 0 && find(item, unmatched[at], exact) !== undefined) at--
    if (at < 0) return []
    unmatched.splice(at, 1)
  }
  return unmatched.length === 0 ? undefined : []
}

const inMembers = (given: object, copy: object, exact: Exact): Path | undefined => {
  // The tag of an Option or a Result is a member of its prototype.
  const tag = "_tag" in copy ? ["_tag"] : []
  for (const name of new Set([...tag, ...namesOf(given), ...namesOf(copy)])) {
    // A member that an instance's own transformation leaves out, such as a cached result, is as good as undeclared.
    if (exact !== undefined && hasClass(copy) && Reflect.get(copy, name) === undefined) continue
    const path = find(Reflect.get(given, name), Reflect.get(copy, name), exact)
    if (path !== undefined) return [String(name), ...path]
  }
  return undefined
}
