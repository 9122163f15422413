/** Estimates the memory of a decoded value, which can far exceed its JSON's, as when a number becomes a `Date`. */
import * as ValueKinds from "../cache/codec/ValueKinds.ts"

/**
 * Rough sizes on V8's heap, in bytes. An `opaque` object hides its data, as a `Date` or a `URL` does. A
 * `slot` is a name's place in a hash table or a hidden class, and each new name may make a `hiddenClass` too.
 */
const sizes = {
  reference: 8,
  boxedNumber: 16,
  string: 16,
  object: 24,
  slot: 48,
  closure: 64,
  hiddenClass: 80,
  opaque: 112
}

/** A value counts at most this many times its JSON, since it may refer to things it does not own, such as a service. */
const maxGrowth = 64

/** V8 keeps an object that gets more members than this, one by one, as a hash table. */
const maxFastMembers = 19

/** A copy begins as `{}`, which has room for this many members. */
const minMembers = 4

/** V8 takes two bytes for each character of a text that is not all Latin-1. */
export const ofText = (text: string): number => (/[\u0100-\uffff]/.test(text) ? 2 * text.length : text.length)

/** A copy that keeps no other string alive. In V8, a slice of 13 or more characters points into its whole source. */
export const detached = (text: string): string => (text.length < 13 ? text : [text[0], text.slice(1)].join(""))

/**
 * The bytes that a decoded value counts. `jsonBytes` are those of its entry, or `Infinity` for a plain copy that has no
 * JSON. Names that the schema declares are free, since all values share them, unlike the keys of a record.
 */
export const of = (value: unknown, jsonBytes: number, isDeclared = (_: PropertyKey) => true): number => {
  const ownNames = new Set<PropertyKey>()
  const limit = maxGrowth * jsonBytes
  let bytes = 0
  const visited = new Set<object>()
  const add = (part: unknown) => {
    bytes += sizes.reference
    if (typeof part === "string") bytes += sizes.string + ofText(part)
    else if (typeof part === "bigint") bytes += sizes.object
    else if (typeof part === "function") bytes += sizes.closure
    // A frozen date has own members that hide its setters.
    else if (part instanceof Date) bytes += Object.isFrozen(part) ? 2 * sizes.opaque : sizes.opaque
    else if (typeof part === "object" && part !== null) visited.add(part)
  }
  add(value)
  // The loop also reaches the objects that it adds.
  for (const part of visited) {
    if (bytes >= limit) break
    if (Array.isArray(part)) {
      bytes += sizes.object
      for (let index = 0; index < part.length; index++) add(part[index])
    } else if (part instanceof Map || part instanceof Set) {
      bytes += sizes.opaque
      for (const entry of part.entries()) entry.forEach(add)
    } else if (ArrayBuffer.isView(part) || part instanceof ArrayBuffer) bytes += sizes.opaque + part.byteLength
    else {
      const isStruct = ValueKinds.of(part) === "struct"
      const names = isStruct ? Object.keys(part) : Reflect.ownKeys(part)
      bytes += names.length === 0 && !isStruct ? sizes.opaque : sizes.object
      if (jsonBytes === Infinity) bytes += sizes.reference * Math.max(0, minMembers - names.length)
      for (const name of names) {
        const isNew = !isDeclared(name) && ownNames.size < ownNames.add(name).size
        if (isNew) bytes += sizes.hiddenClass + sizes.string + sizes.reference + String(name).length
        if (isNew || names.length > maxFastMembers) bytes += sizes.slot
        // A descriptor gives the value without running a getter. A plain copy has no getters.
        const member: unknown =
          jsonBytes === Infinity ? Reflect.get(part, name) : Object.getOwnPropertyDescriptor(part, name)?.value
        if (typeof member === "number" && member !== (member | 0)) bytes += sizes.boxedNumber
        add(member)
      }
    }
  }
  return Math.min(bytes, limit)
}
