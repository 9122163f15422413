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

/** The names of the members that lead to a part of a value. An empty path stands for the value itself. */
export type Path = ReadonlyArray<string>

/** The names of an object's enumerable members, symbols included. */
export const namesOf = (part: object): ReadonlyArray<string | symbol> => Reflect.ownKeys({ ...part })

/** Undefined, except in {@link findExactly}. There it has the objects that enclose the part, so that a cycle ends. */
type Exact = Set<object> | undefined

/**
 * As {@link find}, but an instance also differs from a struct with the same members. This is for values whose parts no
 * schema describes, as under `Schema.Unknown`: nothing there says that the class may be lost.
 */
export const findExactly = (original: unknown, copy: unknown): Path | undefined => find(original, copy, new Set())

/**
 * The first part in which a value differs from its decoded copy; undefined if there is none. As in JSON, the order of
 * members does not count, a member that is `undefined` is absent, and -0 is 0.
 */
export const find = (original: unknown, copy: unknown, exact?: Exact): Path | undefined => {
  if (original === copy || Object.is(original, copy)) return undefined
  // Functions count as equal, because each instance of a class has its own copy of an arrow-function method.
  if (typeof original === "function" && typeof copy === "function") return undefined
  if (typeof original !== "object" || typeof copy !== "object" || original === null || copy === null) return []
  if (exact?.has(original) === true) return undefined
  exact?.add(original)
  const path = inObject(original, copy, exact)
  exact?.delete(original)
  return path
}

const inObject = (original: object, copy: object, exact: Exact): Path | undefined => {
  if (isBareDate(original) && isBareDate(copy)) return Object.is(original.getTime(), copy.getTime()) ? undefined : []
  // The schema of an error describes only these members.
  if (exact !== undefined && original instanceof Error && copy instanceof Error)
    return original.name === copy.name && original.message === copy.message ? undefined : []
  if (isList(original)) return isList(copy) ? inList(original, copy, exact) : []
  if (isUnordered(original))
    return isUnordered(copy) ? inAnyOrder(roughlySorted(original), roughlySorted(copy), exact) : []
  // The path ends here, since a secret may be the name of a member.
  if (Redacted.isRedacted(original) && Redacted.isRedacted(copy)) {
    return find(Redacted.value(original), Redacted.value(copy), exact) && []
  }
  if (Object.getPrototypeOf(original) !== Object.getPrototypeOf(copy)) {
    // A struct whose members are all optional accepts a Date too, and keeps nothing of it.
    if (hasJson(original) && namesOf(original).length + namesOf(copy).length === 0) return []
    if (exact !== undefined && (hasClass(original) || hasClass(copy))) return []
    // Schemas accept an instance for a struct and a struct for an instance. Two classes may behave differently.
    return hasClass(original) && hasClass(copy) ? [] : inMembers(original, copy, exact)
  }
  // `Equal.equals` would compare hashes first, which differ for equal Durations in different units.
  if (Equal.isEqual(original) && Equal.isEqual(copy) && original[Equal.symbol](copy)) return undefined
  // An Option or a Result is compared by its members, since its JSON would hide any `Redacted` inside it, and make the
  // order of a Set matter.
  if (Option.isOption(original) || Result.isResult(original)) return inMembers(original, copy, exact)
  if (Chunk.isChunk(original) && Chunk.isChunk(copy)) return inList([...original], [...copy], exact)
  // The members of a Date or a URL do not show its content.
  const isOpaque = Equal.isEqual(original) || namesOf(original).length === 0
  return isOpaque && hasJson(original) && hasJson(copy)
    ? find(original.toJSON(), copy.toJSON(), exact)
    : inMembers(original, copy, exact)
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

const inList = (original: ArrayLike<unknown>, copy: ArrayLike<unknown>, exact: Exact): Path | undefined => {
  if (original.length !== copy.length) return []
  for (let at = 0; at < original.length; at++) {
    const path = find(original[at], copy[at], exact)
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

const inAnyOrder = (original: Array<unknown>, unmatched: Array<unknown>, exact: Exact): Path | undefined => {
  // Both lists are searched from the end, so that items in the same order take one step each.
  for (const item of original.reverse()) {
    let at = unmatched.length - 1
    while (at >= 0 && find(item, unmatched[at], exact) !== undefined) at--
    if (at < 0) return []
    unmatched.splice(at, 1)
  }
  return unmatched.length === 0 ? undefined : []
}

const inMembers = (original: object, copy: object, exact: Exact): Path | undefined => {
  // The tag of an Option or a Result is a member of its prototype.
  const tag = "_tag" in copy ? ["_tag"] : []
  for (const name of new Set([...tag, ...namesOf(original), ...namesOf(copy)])) {
    // If the copy is an instance too, a member that it lacks, such as a result that a getter has cached, is no loss.
    if (exact !== undefined && hasClass(copy) && Reflect.get(copy, name) === undefined) continue
    const path = find(Reflect.get(original, name), Reflect.get(copy, name), exact)
    if (path !== undefined) return [String(name), ...path]
  }
  return undefined
}
