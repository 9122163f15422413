/**
 * The **fingerprint** of an argument or a service that no schema describes: the text that stands for it in a key.
 * **Values that a function can tell apart get different fingerprints.** Data counts by its whole content and order, so
 * `{ a: 1n }` gives `{"a":1n,}`. Anything else, such as a function, counts by a number that is given to its identity.
 */

import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as ValueKinds from "../../cache/codec/ValueKinds.ts"
import * as Sha256 from "../../core/model/Sha256.ts"

/** Gives the text of a function, a symbol or an instance. */
export type Identify = (value: WeakKey) => string

/** Deeper data counts by its identity. */
const maxDepth = 100

const ofMembers = (value: object, print: (part: unknown) => string): string => {
  let text = "{"
  for (const key of Reflect.ownKeys(value)) text += `${print(key)}:${print(Reflect.get(value, key))},`
  return `${text}}`
}

/** The global `Headers` is not named, since Node.js loads its whole HTTP client for that. */
const isHeaders = (value: object): boolean =>
  value.constructor?.name === "Headers" && Reflect.get(value, Symbol.toStringTag) === "Headers"

/** The text of an object that counts by its content. It is undefined for one that must count by its identity. */
const ofData = (value: object, print: (part: unknown) => string): string | undefined => {
  if (ValueKinds.isProxy(value)) return undefined
  if (ValueKinds.isPlain(value)) return ofMembers(value, print)
  if (Array.isArray(value)) return `[${Array.from(value, (item) => print(item))}]`
  if (ValueKinds.of(value) === "date") return `Date(${Number(value)})`
  const { constructor } = value
  if (constructor === RegExp || constructor === URL || constructor === URLSearchParams)
    return `${constructor.name}(${print(String(value))})`
  if (constructor === Map || constructor === Set || isHeaders(value))
    return constructor.name + print([...Object(value)])
  if (value instanceof Uint8Array) return `${constructor.name}(${value.toBase64()})`
  if (Option.isOption(value)) return Option.isSome(value) ? `Some(${print(value.value)})` : "None"
  if (Redacted.isRedacted(value)) return `Redacted(${Sha256.hex(print(Redacted.value(value)))})`
  return ValueKinds.isOfDataClass(value)
    ? print(constructor) + ofMembers(value, print)
    : ValueKinds.textOfImmutable(value)
}

const ofPrimitive = (value: unknown): string => {
  if (typeof value === "string") return JSON.stringify(value)
  if (typeof value === "symbol") return `Symbol(${JSON.stringify(Symbol.keyFor(value))})`
  return typeof value === "bigint" ? `${value}n` : Object.is(value, -0) ? "-0" : String(value)
}

const hasIdentity = (value: unknown): value is WeakKey =>
  typeof value === "object"
    ? value !== null
    : typeof value === "function" || (typeof value === "symbol" && Symbol.keyFor(value) === undefined)

export const of = (whole: unknown, identify: Identify): string => {
  if (!hasIdentity(whole)) return ofPrimitive(whole)
  const ancestors: Array<WeakKey> = []
  const print = (value: unknown): string => {
    if (!hasIdentity(value)) return ofPrimitive(value)
    // A cycle is written as the depth of the object that it leads back to.
    if (ancestors.includes(value)) return `^${ancestors.indexOf(value)}`
    if (typeof value !== "object" || ancestors.length === maxDepth) return identify(value)
    ancestors.push(value)
    try {
      return ofData(value, print) ?? identify(value)
    } catch {
      // A getter has thrown.
      return identify(value)
    } finally {
      ancestors.pop()
    }
  }
  return print(whole)
}

const identities = new WeakMap<WeakKey, string>()
let count = 0

/** No other text has this character outside a string. */
const identityPrefix = "\u0001"

const byIdentity = (value: WeakKey): string =>
  identities.getOrInsertComputed(value, () => `${identityPrefix}${++count}`)

/** Whether a text stands for anything but data. JSON escapes that character in strings. */
export const isOfIdentity = (text: string): boolean => text.includes(identityPrefix)

/** The fingerprints of the services that have no data, which never change, and so are computed once. */
const constantTexts = new WeakMap<WeakKey, string>()

const hasOnlyMethods = (value: object): boolean =>
  Reflect.ownKeys(value).length > 0 &&
  Reflect.ownKeys(value).every((key) => typeof Object.getOwnPropertyDescriptor(value, key)?.value === "function")

export const ofService = (value: unknown): string => {
  if (!hasIdentity(value)) return ofPrimitive(value)
  const known = constantTexts.get(value)
  if (known !== undefined) return known
  const text = of(value, byIdentity)
  // The text is constant if it is just the service's own identity, or if the service is an object of only methods. An
  // instance of a data class also begins with an identity, that of its class, but its members may change.
  if (text.startsWith(identityPrefix) ? text === identities.get(value) : hasOnlyMethods(Object(value)))
    constantTexts.set(value, text)
  return text
}

/** An argument with more instances is too expensive to compare on each hit. */
const maxInstances = 500

/** Methods that identify the clients of pg, PGlite, Drizzle, Kysely and Prisma. Other clients are functions. */
const clientMethods = [
  ["query", "connect"],
  ["query", "transaction"],
  ["select", "transaction"],
  ["selectFrom", "transaction"],
  ["$queryRaw", "$executeRaw"]
]

/** Whether it is a client of a database. The cache sees the SQL that it sends, so its inner state need not count. */
export const isClient = (value: object): boolean =>
  clientMethods.some((names) => names.every((name) => typeof Reflect.get(value, name) === "function"))

/** The text of a client's public members. Those that begin with `_` are inner state, such as a pool's connections. */
const ofClient = (client: object): string =>
  of(
    Object.entries(client).filter(([name]) => !name.startsWith("_")),
    byIdentity
  )

/**
 * The fingerprint of an argument. A caller may change an instance between two calls, so all its members count too. If
 * they do not show its state, the text cannot serve as a key, and `onHidden` gets a description of that part.
 */
export const ofArgument = (whole: unknown, onHidden?: (part: string) => void): string => {
  if (!hasIdentity(whole)) return ofPrimitive(whole)
  let seen: Set<object> | undefined
  let hidden: string | undefined
  const contentOf = (value: object): string => {
    if (isClient(value)) return ofClient(value)
    // Plain data gets here only if `of` could not print its content.
    if (ValueKinds.isPlain(value) || Array.isArray(value)) hidden ??= "a proxy, a getter that throws, or too deep data"
    else if (ValueKinds.hidesState(value)) hidden ??= `an instance of ${value.constructor?.name || "a class"}`
    return hidden === undefined ? ofMembers(value, (part) => of(part, identify)) : ""
  }
  const identify: Identify = (value) => {
    if (typeof value !== "object" || seen?.has(value) === true) return byIdentity(value)
    seen ??= new Set()
    if (seen.add(value).size > maxInstances) hidden ??= `more than ${maxInstances} instances`
    try {
      return byIdentity(value) + contentOf(value)
    } catch {
      hidden ??= "a getter that throws"
      return byIdentity(value)
    }
  }
  const text = of(whole, identify)
  if (hidden !== undefined) onHidden?.(hidden)
  return text
}
