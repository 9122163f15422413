/**
 * Makes a decoded value unchangeable, so that a near cache with `shareValues` can give it to all callers. It copies
 * nothing, unlike `Copies.ts`, since that option is there to make a hit cost the same for any size of value.
 */
import * as Equal from "effect/Equal"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as ValueKinds from "./ValueKinds.ts"

const refuse = (): never => {
  throw new TypeError("Cannot change a value that a near cache with shareValues gives to all callers: change a copy")
}

/** `Object.freeze` does not stop the methods of a `Date`, a `Map` or a `Set`, so own members that throw hide them. */
const guards = new Map<unknown, PropertyDescriptorMap>(
  [Date, Map, Set].map(({ prototype }) => {
    const names = Object.getOwnPropertyNames(prototype).filter((name) =>
      /^(set|add|delete|clear|getOrInsert)/.test(name)
    )
    return [prototype, Object.fromEntries(names.map((name) => [name, { value: refuse }]))]
  })
)

/** Whether all that an object holds is in its members. */
const isRecord = (part: object): boolean =>
  ValueKinds.of(part) === "array" ||
  ValueKinds.isPlain(part) ||
  (Option.isOption(part) && Option.isSome(part)) ||
  Result.isResult(part)

/** The fields that an instance of a `Schema.Class` has. Its other members may be caches, which its getters fill. */
const fieldsOf = (part: object): ReadonlyArray<string> | undefined =>
  Schema.isSchema(part.constructor) && Predicate.hasProperty(part.constructor, "fields")
    ? Object.keys(Object(part.constructor.fields)).filter((name) => Object.hasOwn(part, name))
    : undefined

/** Freezes a value, and says whether it could. Bytes, and instances of any class but a `Schema.Class`, prevent it. */
export const freeze = (value: unknown): boolean => {
  const parts = new Set([value])
  const toFreeze: Array<object> = []
  const instances = new Map<object, ReadonlyArray<string>>()
  // The loop also visits what it adds.
  for (const part of parts) {
    if (!ValueKinds.isObject(part)) continue
    if (isRecord(part)) {
      toFreeze.push(part)
      for (const member of Object.values(part)) if (ValueKinds.isObject(member)) parts.add(member)
      continue
    }
    const fields = fieldsOf(part)
    if (fields !== undefined) {
      instances.set(part, fields)
      for (const name of fields) parts.add(Reflect.get(part, name))
      continue
    }
    // Effect's own values offer no way to change them, and some fill in members lazily.
    if (guards.has(Object.getPrototypeOf(part)) && Object.isExtensible(part)) toFreeze.push(part)
    else if (!Equal.isEqual(part)) return false
    if (Redacted.isRedacted(part)) parts.add(Redacted.value(part))
    else if (Predicate.isIterable(part)) for (const item of part) parts.add(item)
  }
  for (const part of toFreeze)
    Object.freeze(Object.defineProperties(part, guards.get(Object.getPrototypeOf(part)) ?? {}))
  for (const [part, fields] of instances) {
    for (const name of fields) Object.defineProperty(part, name, { writable: false, configurable: false })
  }
  return true
}
