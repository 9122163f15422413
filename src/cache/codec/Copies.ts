/**
 * Gives one value to many callers, so that none can change another's. Plain data is frozen and shared. Freezing does
 * not protect a `Date`, a `Map`, a `Set` or bytes, so those are copied for each caller, with all that encloses them.
 */
import * as Option from "effect/Option"
import { maxDepth } from "../../core/model/JsonLosses.ts"
import * as ValueKinds from "./ValueKinds.ts"

/** Whether a part of a sealed value is the same for all callers. `None` is a singleton anyway. */
const isShared = (part: unknown): boolean => Object.isFrozen(part) || part === Option.none()

/**
 * Freezes the parts of a decoded value that hold only plain data, and says whether {@link handOut} can copy all the
 * rest. `handOut` shares every frozen object, so a part that needs a copy but is frozen already is refused.
 */
export const seal = (value: unknown, depth = 0): boolean => {
  if (!ValueKinds.isObject(value) || value === Option.none()) return true
  // A transformation may have made a cycle.
  if (depth > maxDepth) return false
  if (ValueKinds.of(value) === "date") return !Object.isFrozen(value)
  const isData = ValueKinds.isOfJson(value) || Option.isOption(value)
  const parts: Array<unknown> = isData ? (Array.isArray(value) ? value : Object.values(value)) : []
  // `withParts` only collects the parts here. It gives undefined for an instance, which may have private fields.
  if (!isData && ValueKinds.withParts(value, (part) => parts.push(part)) === undefined) return false
  let isAllShared = isData
  for (const part of parts) {
    if (!ValueKinds.isObject(part)) continue
    if (!seal(part, depth + 1)) return false
    isAllShared &&= isShared(part)
  }
  if (!isAllShared) return !Object.isFrozen(value)
  Object.freeze(value)
  return true
}

/** A caller's own form of a value that {@link seal} has accepted. */
export const handOut = <A>(value: A): A => {
  if (!ValueKinds.isObject(value)) return value
  // The copy has the shape of the original.
  if (value instanceof Date) return new Date(value.getTime()) as A
  return Object.isFrozen(value) ? value : (ValueKinds.withParts(value, handOut) as A)
}
