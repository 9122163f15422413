/**
 * Classifies the objects in a value, for all code that copies, freezes, compares or prints one. It tells those that are
 * nothing but their parts from those that may hide some state.
 */
import * as BigDecimal from "effect/BigDecimal"
import * as Data from "effect/Data"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as NodeInternals from "../../core/runtime/NodeInternals.ts"

export const isObject = (value: unknown): value is object => typeof value === "object" && value !== null

/** A `struct` is what `{}` makes, and a `dictionary` has no prototype. A subclass of any of these is an `instance`. */
export type Kind = "struct" | "dictionary" | "array" | "date" | "set" | "map" | "instance"

export const of = (value: object): Kind => {
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype) return "struct"
  if (prototype === Array.prototype) return "array"
  if (prototype === Date.prototype) return "date"
  if (prototype === null) return "dictionary"
  return prototype === Set.prototype ? "set" : prototype === Map.prototype ? "map" : "instance"
}

/** Whether it is an object of no class. */
export const isPlain = (value: object): boolean => {
  const kind = of(value)
  return kind === "struct" || kind === "dictionary"
}

/** Whether `JSON.parse` makes objects of this kind. An instance may fill in members lazily, so it is never frozen. */
export const isOfJson = (value: object): boolean => {
  const kind = of(value)
  return kind === "struct" || kind === "array"
}

// Copies

/** A shallow copy. On many shapes `assign` is much faster than a spread, but `__proto__` would set the prototype. */
export const membersOf = (whole: object): Record<string, unknown> =>
  Object.hasOwn(whole, "__proto__") ? { ...whole } : Object.assign<Record<string, unknown>, object>({}, whole)

/**
 * A new object of the same kind, with `f` applied to its parts. A plain object's parts are its members that are
 * objects. It is undefined for an instance of any other class, which may have private fields.
 */
export const withParts = (whole: object, f: (part: unknown) => unknown): object | undefined => {
  if (Array.isArray(whole)) {
    const copy = [...whole]
    for (let at = 0; at < copy.length; at++) copy[at] = f(copy[at])
    return copy
  }
  const kind = of(whole)
  if (kind === "struct" || kind === "dictionary") {
    const copy = membersOf(whole)
    for (const name in copy) {
      const part = copy[name]
      if (isObject(part)) copy[name] = f(part)
    }
    return kind === "struct" ? copy : Object.setPrototypeOf(copy, null)
  }
  if (kind === "date" && whole instanceof Date) return new Date(whole.getTime())
  // The method `slice` of a `Buffer` would share its memory.
  if (whole instanceof Uint8Array) return Uint8Array.prototype.slice.call(whole)
  if (kind === "set" && whole instanceof Set) return setWith(whole, f)
  if (kind === "map" && whole instanceof Map) return mapWith(whole, f)
  return Option.isOption(whole) ? Option.map(whole, f) : undefined
}

// Inside `withParts`, these closures would make each of its calls allocate a scope.
const setWith = (set: Set<unknown>, f: (part: unknown) => unknown) => new Set(Array.from(set, (item) => f(item)))

const mapWith = (map: Map<unknown, unknown>, f: (part: unknown) => unknown) =>
  new Map(Array.from(map, ([key, item]) => [f(key), f(item)]))

// Instances

const ofRuntime: ((value: object) => boolean) | undefined = Object(NodeInternals.builtin("node:util")).types?.isProxy

/** Whether {@link isProxy} works, as on Node.js and its like. */
export const showsProxies = (): boolean => ofRuntime !== undefined

/** A proxy may answer for members that it does not list. */
export const isProxy: (value: object) => boolean = ofRuntime ?? (() => false)

/** Matches the source of a built-in class, or of one with private members, also as compilers write those. */
const hiding = /\.#[\w$]|[pP]rivate(?:Field|Get|Add)|\[native code\]/

const hasPrivateMembers = (constructor: unknown): boolean =>
  typeof constructor === "function" &&
  constructor !== Object &&
  constructor !== Function.prototype &&
  (hiding.test(Function.prototype.toString.call(constructor)) || hasPrivateMembers(Object.getPrototypeOf(constructor)))

const hidingClasses = new WeakMap<object, boolean>()

/** Whether an object that is not plain may have state which its members do not show. One without members does. */
export const hidesState = (value: object): boolean =>
  isProxy(value) ||
  Reflect.ownKeys(value).length === 0 ||
  hidingClasses.getOrInsertComputed(Object.getPrototypeOf(value), ({ constructor }) => hasPrivateMembers(constructor))

const dataClasses = new WeakMap<object, boolean>()

/** Whether it is of a `Schema.Class` or a `Data.Class` without private members. */
export const isOfDataClass = (value: object): boolean =>
  dataClasses.getOrInsertComputed(
    Object.getPrototypeOf(value),
    ({ constructor }) =>
      (value instanceof Data.Class || Schema.isSchema(constructor)) &&
      !(value instanceof Error) &&
      !hasPrivateMembers(constructor)
  )

/** The text of a value that cannot change, such as a `DateTime`. It is undefined for any other object. */
export const textOfImmutable = (value: object): string | undefined => {
  if (DateTime.isDateTime(value)) return String(value)
  if (Duration.isDuration(value)) return `Duration(${Duration.toNanos(value)} ${Duration.toMillis(value)})`
  if (BigDecimal.isBigDecimal(value)) return `BigDecimal(${value.value} ${value.scale})`
  const tag = String(Reflect.get(value, Symbol.toStringTag))
  return tag.startsWith("Temporal.") ? `${tag}(${value})` : undefined
}
