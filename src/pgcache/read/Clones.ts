/**
 * Deep copies of the arguments and results of cached queries. A cached result is given to many callers, and each must
 * be free to change its own. `structuredClone` would lose classes, such as those of the drivers' results.
 *
 * Cached strings are copied too (`detached`), since in V8 a slice keeps its whole source string in memory.
 */
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as ValueKinds from "../../cache/codec/ValueKinds.ts"
import { isObject } from "../../cache/codec/ValueKinds.ts"
import { maxDepth } from "../../core/model/JsonLosses.ts"
import { detached } from "../../near/DecodedSize.ts"

type Copy = (part: unknown) => unknown

/** The rows of postgres.js are an array with these further members. */
const resultMembers = ["count", "state", "command", "columns", "statement"]

const ofPostgresJs = (list: ReadonlyArray<unknown>, copy: Copy): object | undefined => {
  if (!resultMembers.every((name) => name in list)) return undefined
  const made: Array<unknown> = Reflect.construct(list.constructor, [])
  for (const item of list) made.push(copy(item))
  for (const name of resultMembers) Reflect.set(made, name, Reflect.get(list, name))
  return made
}

/** Whether it is an instance of pg that is only its members: a column's description, or an interval. */
const isDataOfPg = (value: object): boolean =>
  value.constructor?.name === "Field" ? "dataTypeID" in value : value.constructor?.name === "PostgresInterval"

/** The result of pg also has its parsers, which all copies share. */
const ofPgResult = (whole: object, copy: Copy): object | undefined => {
  if (!("rows" in whole && "fields" in whole && "parseRow" in whole)) return undefined
  const made = { ...whole, rows: copy(whole.rows), fields: copy(whole.fields) }
  return Object.setPrototypeOf(made, Object.getPrototypeOf(whole))
}

/**
 * A new object of the same kind, with `copy` applied to its members, or the object itself if it is immutable. It is
 * undefined if the object may hide state, as in private fields. `onlyObjects` skips the primitive members, for speed.
 */
const copyWith = (whole: object, copy: Copy, onlyObjects = false): object | undefined => {
  // The kind goes by the exact prototype: a "struct" is what `{}` makes, a "dictionary" has no prototype, and a
  // subclass of `Array` is no "array".
  const kind = ValueKinds.of(whole)
  if (Array.isArray(whole)) {
    if (kind !== "array") return ofPostgresJs(whole, copy)
    const made = whole.slice()
    for (let at = 0; at < made.length; at++)
      if (onlyObjects ? isObject(made[at]) : at in made) made[at] = copy(made[at])
    return made
  }
  // Most results have nothing but rows and dates.
  if (kind === "date") return ValueKinds.withParts(whole, copy)
  if (kind === "struct" || kind === "dictionary" || ValueKinds.isOfDataClass(whole) || isDataOfPg(whole)) {
    const made = ValueKinds.membersOf(whole)
    for (const name in made) {
      const part = made[name]
      if (!onlyObjects || isObject(part)) made[name] = copy(part)
    }
    return kind === "struct" ? made : Object.setPrototypeOf(made, Object.getPrototypeOf(whole))
  }
  if (whole.constructor === URL) return new URL(String(whole))
  if (Result.isResult(whole)) return Result.mapBoth(whole, { onFailure: copy, onSuccess: copy })
  const isImmutable =
    whole === Option.none() || Redacted.isRedacted(whole) || ValueKinds.textOfImmutable(whole) !== undefined
  return isImmutable ? whole : (ValueKinds.withParts(whole, copy) ?? ofPgResult(whole, copy))
}

/** A caller's own copy of a result that {@link tryCopyResult} has copied. */
export const handOut: Copy = (value) => (isObject(value) ? copyWith(value, handOut, true) : value)

/** A copy of a value that a schema has decoded, and that therefore has no cycle and hides nothing. */
export const ofData = <A>(value: A): A =>
  // The copy has the shape of the original.
  (typeof value === "string" ? detached(value) : isObject(value) ? (copyWith(value, ofData) ?? value) : value) as A

/**
 * Whether a copy would lack some members: those of a proxy, the named members of an array, or symbols and members that
 * are not enumerable. Long arrays are not checked, since that lists all their indexes.
 */
const hidesMembers = (value: object): boolean =>
  ValueKinds.isProxy(value) ||
  (Array.isArray(value)
    ? value.constructor === Array && value.length < 1000 && Object.keys(value).length > value.length
    : ValueKinds.isPlain(value) && Reflect.ownKeys(value).length > Object.keys(value).length)

/** A copy of what a query's function has returned, or else a description of the part that cannot be copied. */
export const tryCopyResult = (whole: unknown): Result.Result<unknown, string> => {
  let [uncopyable, depth] = [undefined as string | undefined, 0]
  const copy: Copy = (value) => {
    if (typeof value === "string") return detached(value)
    if (typeof value === "function") uncopyable ??= "a function"
    if (!isObject(value) || uncopyable !== undefined) return value
    if (++depth > maxDepth) uncopyable = "a cycle"
    const made = hidesMembers(value) ? undefined : copyWith(value, copy)
    depth--
    if (made === undefined) uncopyable ??= `an instance of ${value.constructor?.name || "a class"}`
    return made
  }
  const made = Result.try({ try: () => copy(whole), catch: () => "a getter that throws" })
  return uncopyable === undefined ? made : Result.fail(uncopyable)
}

/**
 * A copy of the data in an argument, which the caller or the query's function might change later. A part that is more
 * than data is passed on as it is: an object with methods, an instance of an unknown class, or a cycle. So is a frozen
 * object of primitives, which cannot change.
 */
export const ofArgument = (value: unknown, ancestors: ReadonlyArray<object> = []): unknown => {
  if (!isObject(value) || ancestors.includes(value) || ancestors.length > maxDepth || hidesMembers(value)) return value
  const members = Object.values(ValueKinds.isPlain(value) ? value : {})
  if (members.some((member) => typeof member === "function")) return value
  if (Object.isFrozen(value) && members.length > 0 && !members.some(isObject)) return value
  const inner = [...ancestors, value]
  return copyWith(value, (part) => ofArgument(part, inner)) ?? value
}
