/**
 * What a plain `put` loses: `JSON.stringify` replaces or leaves out what JSON cannot hold, without an error. The value is stored
 * nevertheless, and a warning names the place.
 */
import * as Cause from "effect/Cause"
import { shown } from "../model/shown.js"
import { isTooDeep } from "../model/Wire.js"
import { showPath } from "./ExactJson.js"

/** A part of a value that is read back as something else. */
interface LostPart {
  readonly path: ReadonlyArray<string | number>
  readonly found: string
  /** What happens to it. */
  readonly fate: string
}

const asNull = "is stored as null"

/** The most places of which a client warns. */
const maxPlaces = 1000

/** Objects that keep what they hold where JSON does not look. */
const opaque = /^\[object (Map|Set|WeakMap|WeakSet|Error|RegExp|Promise|ArrayBuffer|DataView|\w+Array)\]$/

/** How a part that is no plain object or array is lost; undefined if it is not. */
const lossOf = (part: unknown): Omit<LostPart, "path"> | undefined => {
  switch (typeof part) {
    case "number":
      return Number.isFinite(part) ? undefined : { found: String(part), fate: asNull }
    case "string":
      return part.isWellFormed()
        ? undefined
        : { found: "half of a character (a lone surrogate)", fate: "is stored as U+FFFD" }
    case "function":
    case "symbol":
      return { found: `a ${typeof part}`, fate: "is not stored" }
    case "object": {
      if (part === null || Array.isArray(part)) return undefined
      const prototype: unknown = Object.getPrototypeOf(part)
      if (prototype === Object.prototype || prototype === null) return undefined
      if (part instanceof Date)
        return Number.isNaN(part.getTime()) ? { found: "an invalid Date", fate: asNull } : undefined
      if ("toJSON" in part) return undefined
      const [, kind] = opaque.exec(Object.prototype.toString.call(part)) ?? []
      return kind === undefined
        ? undefined
        : { found: `a value of type ${kind}`, fate: "is stored without its content" }
    }
    default:
      return undefined
  }
}

/** From this number of objects on, each is visited once: cycles end, and small values need no memory for that. */
const few = 1000

const maxDepth = 1000

/** The objects of one value that have been visited. */
class Visits {
  /** Whether some were not, because they are too far down. */
  isDeep = false
  private count = 0
  private seen: Set<object> | undefined

  /** Whether to visit the parts of an object. */
  enters(object: object, depth: number): boolean {
    if (depth > maxDepth) {
      this.isDeep = true
      return false
    }
    if (++this.count <= few) return true
    this.seen ??= new Set()
    if (this.seen.has(object)) return false
    this.seen.add(object)
    return true
  }
}

/** Whether something may be lost. This runs for each value that is stored, so it finds no paths, and makes no objects. */
const mayLose = (value: unknown, visits: Visits, depth: number): boolean => {
  if (typeof value === "string") return !value.isWellFormed()
  if (typeof value === "number") return !Number.isFinite(value)
  if (typeof value !== "object") return typeof value !== "boolean"
  if (value === null) return false
  if (Array.isArray(value)) {
    if (!visits.enters(value, depth)) return false
    for (let at = 0; at < value.length; at++) if (mayLose(value[at], visits, depth + 1)) return true
    return false
  }
  if (Object.getPrototypeOf(value) !== Object.prototype && lossOf(value) !== undefined) return true
  if (!visits.enters(value, depth)) return false
  for (const name in value) {
    const member: unknown = value[name as keyof typeof value]
    if (member !== undefined && mayLose(member, visits, depth + 1)) return true
  }
  return false
}

/** Adds what is lost, in order. An undefined member is left out, and is read back as undefined. */
const collect = (value: unknown, path: LostPart["path"], visits: Visits, losses: Array<LostPart>): void => {
  const loss = lossOf(value)
  if (loss !== undefined) losses.push({ path, ...loss })
  if (loss !== undefined || losses.length >= maxPlaces || typeof value !== "object" || value === null) return
  if ("toJSON" in value || !visits.enters(value, path.length)) return
  if (!Array.isArray(value)) {
    for (const [name, member] of Object.entries(value)) collect(member, [...path, name], visits, losses)
    return
  }
  for (const [at, item] of value.entries()) {
    if (item === undefined) losses.push({ path: [...path, at], found: "undefined", fate: asNull })
    else collect(item, [...path, at], visits, losses)
  }
}

/** What is lost of a value. A getter that throws is left to `JSON.stringify`. */
const lossesOf = (value: unknown, visits: Visits): ReadonlyArray<LostPart> => {
  const losses: Array<LostPart> = []
  // A function is not stored at all.
  if (typeof value === "function" || typeof value === "symbol") return losses
  try {
    if (mayLose(value, visits, 0)) collect(value, [], new Visits(), losses)
  } catch {
    return []
  }
  return losses
}

/** The defect of a value that cannot be stored. */
export const notJson = (key: string, why: string): Cause.IllegalArgumentException =>
  new Cause.IllegalArgumentException(`the value for the key ${shown(key)} is not JSON: ${why}`)

const none: ReadonlyArray<string> = []

/** What the values of one client lose, once for each place. */
export class Losses {
  private readonly reported = new Set<string>()

  /** A warning for each new place at which JSON cannot hold the value. Throws if it is nested too deeply. */
  warnings(command: string, key: string, value: unknown): ReadonlyArray<string> {
    const visits = new Visits()
    const losses = lossesOf(value, visits)
    if (visits.isDeep && isTooDeep(value)) throw notJson(key, "it is nested too deeply")
    if (losses.length === 0) return none
    return losses.flatMap(({ fate, found, path }) => {
      // The items of an array are one place; of a value without parts, the key is the place.
      const place = path.length === 0 ? [key] : path.map((at) => (typeof at === "number" ? 0 : at))
      const id = JSON.stringify([command, found, path.length, ...place])
      if (this.reported.has(id) || this.reported.size >= maxPlaces) return []
      this.reported.add(id)
      return [`GhostDB ${command}: of the value for the key ${shown(key)}, ${found} at ${showPath(path)} ${fate}`]
    })
  }
}
