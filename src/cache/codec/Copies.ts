/**
 * Gives one value to many callers, so that none can change another's. Plain data is frozen and shared. Freezing does
 * not protect a `Date`, a `Map`, a `Set` or bytes, so those are copied for each caller, with all that encloses them.
 */
import * as Option from "effect/Option"
import { maxDepth } from "../../core/model/JsonLosses.ts"
import { isObject } from "./SchemaNodes.ts"

/** A shallow copy. With objects of many shapes, `assign` is several times as fast as a spread, but it would set a prototype. */
export const membersOf = (whole: object): Record<string, unknown> =>
  Object.hasOwn(whole, "__proto__") ? { ...whole } : Object.assign<Record<string, unknown>, object>({}, whole)

/**
 * A new object of the same kind, with `f` applied to its parts. It is undefined for an instance of any other class,
 * which may have private fields.
 */
export const withParts = (whole: object, f: (part: unknown) => unknown): object | undefined => {
  if (Array.isArray(whole)) {
    const copy = [...whole]
    for (let at = 0; at < copy.length; at++) copy[at] = f(copy[at])
    return copy
  }
  const prototype = Object.getPrototypeOf(whole)
  if (prototype === Object.prototype || prototype === null) {
    const copy = membersOf(whole)
    for (const name in copy) {
      const part = copy[name]
      if (isObject(part)) copy[name] = f(part)
    }
    return prototype === null ? Object.setPrototypeOf(copy, null) : copy
  }
  if (whole instanceof Date && prototype === Date.prototype) return new Date(whole.getTime())
  // The method `slice` of a `Buffer` would share its memory.
  if (whole instanceof Uint8Array) return Uint8Array.prototype.slice.call(whole)
  if (whole instanceof Set && prototype === Set.prototype) return new Set(Array.from(whole, (item) => f(item)))
  if (whole instanceof Map && prototype === Map.prototype)
    return new Map(Array.from(whole, ([key, item]) => [f(key), f(item)]))
  return Option.isOption(whole) ? Option.map(whole, f) : undefined
}

/** Whether a part of a sealed value is the same for all callers. All of a process share `None` anyway. */
const isShared = (part: unknown): boolean => Object.isFrozen(part) || part === Option.none()

/** Freezes what is only plain data in a decoded value, and says whether {@link handOut} can copy all the rest. */
export const seal = (value: unknown, depth = 0): boolean => {
  if (!isObject(value) || value === Option.none()) return true
  // A transformation may have made a cycle.
  if (depth > maxDepth) return false
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Date.prototype) return !Object.isFrozen(value)
  const isData = prototype === Object.prototype || prototype === Array.prototype || Option.isOption(value)
  const parts: Array<unknown> = isData ? (Array.isArray(value) ? value : Object.values(value)) : []
  if (!isData && withParts(value, (part) => parts.push(part)) === undefined) return false
  let isAllShared = isData
  for (const part of parts) {
    if (!isObject(part)) continue
    if (!seal(part, depth + 1)) return false
    isAllShared &&= isShared(part)
  }
  if (!isAllShared) return !Object.isFrozen(value)
  Object.freeze(value)
  return true
}

/** A caller's own form of a value that {@link seal} has accepted. */
export const handOut = <A>(value: A): A => {
  if (!isObject(value)) return value
  // The copy has the shape of the original.
  if (value instanceof Date) return new Date(value.getTime()) as A
  return Object.isFrozen(value) ? value : (withParts(value, handOut) as A)
}
