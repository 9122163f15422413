/** Operations on JSON that has been parsed. */
import type { Json } from "./Json.ts"

/**
 * Freezes JSON that several callers share, or those parts of any value that `isData` accepts. Not recursive, because
 * the JSON may be deeply nested.
 */
export const freeze = (value: unknown, isData?: (part: object) => boolean): void => {
  const stack = [value]
  for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
    if (typeof next !== "object" || next === null || Object.isFrozen(next) || isData?.(next) === false) continue
    Object.freeze(next)
    for (const member of Object.values(next)) if (typeof member === "object") stack.push(member)
  }
}

/** Whether JSON that was read equals an encoded value. Servers keep no order of members, nor undefined ones. */
export const isSame = (stored: unknown, json: unknown): boolean => {
  if (typeof stored !== "object" || typeof json !== "object" || stored === null || json === null) return stored === json
  if (Array.isArray(stored) && Array.isArray(json)) {
    if (stored.length !== json.length) return false
    for (let at = 0; at < stored.length; at++) if (!isSame(stored[at], json[at])) return false
    return true
  }
  let members = 0
  for (const name of Object.keys(json)) {
    const member: unknown = Reflect.get(json, name)
    if (member === undefined) continue
    if (!isSame(Reflect.get(stored, name), member)) return false
    members++
  }
  return Array.isArray(stored) === Array.isArray(json) && members === Object.keys(stored).length
}

/**
 * Copies an encoded value as a server would give it back: without undefined members, and sharing no object with the
 * original.
 */
export const copy = (json: Json): Json => {
  // JSON has no negative zero.
  if (typeof json !== "object" || json === null) return json === 0 ? 0 : json
  if (Array.isArray(json)) return [...json].map(copy)
  // Assigning this member would set the prototype.
  if (Object.hasOwn(json, "__proto__")) return JSON.parse(JSON.stringify(json))
  const members: Record<string, Json> = {}
  for (const name of Object.keys(json)) {
    const member: Json | undefined = Reflect.get(json, name)
    if (member !== undefined) members[name] = copy(member)
  }
  return members
}
