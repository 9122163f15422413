/**
 * Values as JSON text, and back. `JSON.stringify` replaces or leaves out what it cannot hold, without an error. A store
 * refuses such a value; a plain `put` stores it, and a warning names the place.
 */

import type * as Cause from "effect/Cause"
import type { Json } from "./Json.js"
import { illegal, quoted, shown } from "./shown.js"
import type { JsonText } from "./Wire.js"

// Text

/** The value's JSON text. Throws if it has none (a defect inside an Effect): the compiler normally refuses that. */
export const stringify = (key: string, value: unknown): JsonText => {
  let json: string | undefined
  try {
    json = JSON.stringify(value)
  } catch (error) {
    const [why = ""] = (error instanceof Error ? error.message : String(error)).split("\n")
    throw notJson(key, why)
  }
  if (json === undefined) throw notJson(key, `it is ${typeof value}`)
  return jsonText(json)
}

/** From this length on, bytes cost less than a string. */
const long = 32 * 1024

const encoder = new TextEncoder()

const decoder = new TextDecoder()

/** A JSON text in the form in which it is kept until it is sent. */
export const jsonText = (json: string): JsonText => (json.length < long ? json : encoder.encode(json))

/** {@link jsonText} as a string again. */
export const stringOf = (json: JsonText): string => (typeof json === "string" ? json : decoder.decode(json))

/** The body's size in bytes if it is over the limit. No character takes more than three bytes. */
export const oversizeBytes = (body: JsonText, limit: number): number | undefined => {
  if (body.length * 3 <= limit) return undefined
  const size = typeof body === "string" ? encoder.encode(body).length : body.length
  return size > limit ? size : undefined
}

export const wrapped = (before: string, json: JsonText, after: string): JsonText => {
  if (typeof json === "string") return `${before}${json}${after}`
  const [first, last] = [encoder.encode(before), encoder.encode(after)]
  const bytes = new Uint8Array(first.length + json.length + last.length)
  bytes.set(first)
  bytes.set(json, first.length)
  bytes.set(last, first.length + json.length)
  return bytes
}

/**
 * Reads one JSON document, or undefined. A server writes two documents in one body after a request that it could not
 * parse: that is not accepted.
 */
export const parse = (body: string): Json | undefined => {
  try {
    return JSON.parse(body)
  } catch {
    return undefined
  }
}

export const isRecord = (u: unknown): u is Readonly<Record<string, unknown>> =>
  typeof u === "object" && u !== null && !Array.isArray(u)

// What JSON cannot hold

/** Go reads no more levels, of which a request has two around the value. */
const maxLevels = 9_998

/**
 * Whether a value is nested too deeply for published servers, which would carry out something else. `JSON.stringify`
 * writes half as many levels, or any number: that depends on the release of Node.js.
 */
export const isTooDeep = (value: unknown): boolean => {
  try {
    JSON.stringify(value)
  } catch (error) {
    // Not for a cycle.
    return error instanceof RangeError
  }
  let level = [value]
  for (let depth = 0; level.length > 0; depth++) {
    if (depth > maxLevels) return true
    level = level.flatMap((part) => (typeof part === "object" && part !== null ? Object.values(part) : []))
  }
  return false
}

/** A part of a value that would be read back as something else. */
export interface Flaw {
  readonly path: Array<string | number>
  readonly found: string
  /** What a plain `put` does to it. */
  readonly fate: string
}

const identifier = /^[A-Za-z_$][\w$]*$/

/** Formats a path as in code: `$.prices[0]`. */
export const showPath = (path: ReadonlyArray<string | number>): string =>
  `$${path.map((at) => (typeof at === "number" ? `[${at}]` : identifier.test(at) ? `.${at}` : `[${quoted(at)}]`)).join("")}`

/** Objects that keep what they hold where JSON does not look. */
const opaque = /^\[object (Map|Set|WeakMap|WeakSet|Error|RegExp|Promise|ArrayBuffer|DataView|\w+Array)\]$/

/** The maximum depth of values that a store reads back. */
export const maxDepth = 512

/** The most flaws of one value, and the most places of which a client warns. */
const most = 1000

/** From this number of objects on, each is visited once: cycles end, and small values need no memory for that. */
const few = 1000

/** In a loop over members, V8 answers this form without a lookup. */
const hasOwn = Object.prototype.hasOwnProperty

/** One walk through a value. It runs for each that is stored, so paths are made on the way back from a flaw. */
class Walk {
  readonly flaws: Array<Flaw> = []
  /** Whether parts were left out, because they are too far down. */
  isDeep = false
  #objects = 0
  #seen: Set<object> | undefined = undefined

  /** `isStrict`: the value must be read back as it is, and the first flaw ends the walk. */
  constructor(private readonly isStrict: boolean) {}

  visit(part: unknown, depth: number): void {
    if (typeof part === "string") {
      if (part.isWellFormed()) return
      this.#add(
        this.isStrict ? "a string with a lone surrogate" : "half of a character (a lone surrogate)",
        "is stored as U+FFFD"
      )
    } else if (typeof part === "number" || part === undefined) {
      if (!Number.isFinite(part)) this.#add(String(part))
    } else if (typeof part !== "object") {
      if (typeof part !== "boolean" && (this.isStrict || typeof part !== "bigint"))
        this.#add(`a ${typeof part}`, "is not stored")
    } else if (Array.isArray(part)) {
      if (this.#enters(part, depth)) for (let at = 0; at < part.length; at++) this.#member(at, part[at], depth)
    } else if (part !== null && this.#hasMembers(part) && this.#enters(part, depth)) {
      for (const name in part) {
        const member: unknown = part[name as keyof typeof part]
        // An undefined member is left out, and is read back as undefined.
        if (member !== undefined && hasOwn.call(part, name)) this.#member(name, member, depth)
      }
    }
  }

  #member(name: string | number, member: unknown, depth: number): void {
    const { flaws, isStrict } = this
    const before = flaws.length
    if (before >= (isStrict ? 1 : most)) return
    if (isStrict && typeof name === "string" && !name.isWellFormed()) this.#add("a member name with a lone surrogate")
    else this.visit(member, depth + 1)
    for (let at = before; at < flaws.length; at++) flaws[at]?.path.unshift(name)
  }

  /** Whether an object is stored as its members. */
  #hasMembers(part: object): boolean {
    if ("toJSON" in part && typeof part.toJSON === "function") {
      if (this.isStrict) this.#add("an object with a toJSON method")
      else if (part instanceof Date && Number.isNaN(part.getTime())) this.#add("an invalid Date")
      return false
    }
    if (this.isStrict || Object.getPrototypeOf(part) === Object.prototype) return true
    const [, kind] = opaque.exec(Object.prototype.toString.call(part)) ?? []
    if (kind !== undefined) this.#add(`a value of type ${kind}`, "is stored without its content")
    return kind === undefined
  }

  #enters(part: object, depth: number): boolean {
    if (depth > maxDepth) {
      this.isDeep = true
      if (this.isStrict) this.#add(`nesting of more than ${maxDepth} levels`)
      return false
    }
    if (this.isStrict || ++this.#objects <= few) return true
    this.#seen ??= new Set()
    return this.#seen.size < this.#seen.add(part).size
  }

  #add(found: string, fate = "is stored as null"): void {
    this.flaws.push({ path: [], found, fate })
  }
}

/** The first part of a value that JSON cannot represent exactly; undefined if there is none. */
export const unstorable = (json: unknown): Flaw | undefined => {
  const walk = new Walk(true)
  walk.visit(json, 0)
  const [flaw] = walk.flaws
  return flaw !== undefined && walk.isDeep ? { ...flaw, path: flaw.path.slice(0, 3) } : flaw
}

/** The defect of a value that cannot be stored. */
const notJson = (key: string, why: string): Cause.IllegalArgumentException =>
  illegal(`the value for the key ${shown(key)} is not JSON: ${why}`)

const none: ReadonlyArray<string> = []

/** What the values of one client lose, once for each place. */
export class Losses {
  readonly #reported = new Set<string>()

  /** A warning for each new place at which JSON cannot hold the value. Throws if it is nested too deeply. */
  warnings(command: string, key: string, value: unknown): ReadonlyArray<string> {
    // These are not stored at all.
    if (typeof value === "function" || typeof value === "symbol" || value === undefined) return none
    const walk = new Walk(false)
    try {
      walk.visit(value, 0)
    } catch {
      // A getter that throws is left to `JSON.stringify`.
      return none
    }
    if (walk.isDeep && isTooDeep(value)) throw notJson(key, "it is nested too deeply")
    if (walk.flaws.length === 0) return none
    return walk.flaws.flatMap(({ fate, found, path }) => {
      // The items of an array are one place; of a value without parts, the key is the place.
      const place = path.length === 0 ? [key] : path.map((at) => (typeof at === "number" ? 0 : at))
      const id = JSON.stringify([command, found, path.length, ...place])
      if (this.#reported.has(id) || this.#reported.size >= most) return []
      this.#reported.add(id)
      return [`GhostDB ${command}: of the value for the key ${shown(key)}, ${found} at ${showPath(path)} ${fate}`]
    })
  }
}

// JSON that was read

/** Freezes JSON that several callers share. Not recursive, because the JSON may be deeply nested. */
export const freeze = (json: Json): void => {
  const open: Array<unknown> = [json]
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    if (typeof next !== "object" || next === null || Object.isFrozen(next)) continue
    Object.freeze(next)
    for (const member of Object.values(next)) if (typeof member === "object") open.push(member)
  }
}

/** Whether JSON that was read equals an encoded value. Servers keep no order of members, nor undefined ones. */
export const isSame = (stored: unknown, json: unknown): boolean => {
  if (typeof stored !== "object" || typeof json !== "object" || stored === null || json === null) return stored === json
  const members = Object.entries(json).filter(([, member]) => member !== undefined)
  return (
    Array.isArray(stored) === Array.isArray(json) &&
    members.length === Object.keys(stored).length &&
    members.every(([name, member]) => isSame(Reflect.get(stored, name), member))
  )
}
