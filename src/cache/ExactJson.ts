import type { Json } from "../model/Json.js"
import { quoted } from "../model/shown.js"

/** A part of a value that JSON cannot represent exactly, and its path: `$.prices[0]`. */
export interface Unstorable {
  readonly path: ReadonlyArray<string | number>
  readonly found: string
}

const identifier = /^[A-Za-z_$][\w$]*$/

/** Formats a path as in code. */
export const showPath = (path: ReadonlyArray<string | number>): string =>
  path.reduce<string>(
    (shown, at) =>
      `${shown}${typeof at === "string" && identifier.test(at) ? `.${at}` : `[${typeof at === "string" ? quoted(at) : at}]`}`,
    "$"
  )

/**
 * The first part of a value that JSON cannot represent exactly: a number that is not finite, a string with a lone surrogate,
 * anything that is not JSON. Undefined if there is none.
 */
export const unstorable = (json: unknown): Unstorable | undefined => {
  const open: Array<{ readonly json: unknown; readonly path: Unstorable["path"] }> = [{ json, path: [] }]
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    const { json, path } = next
    const found = problem(json)
    if (found !== undefined) return { path, found }
    if (typeof json !== "object" || json === null) continue
    if (path.length > maxDepth) return { path: path.slice(0, 3), found: `nesting of more than ${maxDepth} levels` }
    const members: ReadonlyArray<readonly [string | number, unknown]> = Array.isArray(json)
      ? json.map((member, at) => [at, member] as const)
      : Object.entries(json)
    for (const [name, member] of members.toReversed()) {
      if (typeof name === "string" && !name.isWellFormed()) {
        return { path: [...path, name], found: "a member name with a lone surrogate" }
      }
      // Undefined optional members are omitted.
      if (member === undefined && typeof name === "string") continue
      open.push({ json: member, path: [...path, name] })
    }
  }
  return undefined
}

/** The maximum depth of values that are read back. */
const maxDepth = 512

const problem = (json: unknown): string | undefined => {
  switch (typeof json) {
    case "number":
      return Number.isFinite(json) ? undefined : String(json)
    case "string":
      return json.isWellFormed() ? undefined : "a string with a lone surrogate"
    case "boolean":
      return undefined
    case "object":
      if (json === null || Array.isArray(json)) return undefined
      return "toJSON" in json && typeof json.toJSON === "function" ? "an object with a toJSON method" : undefined
    default:
      return json === undefined ? "undefined" : `a ${typeof json}`
  }
}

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
