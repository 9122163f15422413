/** Values as JSON text, and back. */

import type * as Cause from "effect/Cause"
import type { Json } from "./Json.ts"
import { illegal } from "./shown.ts"
import { shownKey } from "./shownKey.ts"
import type { JsonText } from "./Wire.ts"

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

/** From this many characters on, a JSON text is cheaper to keep as UTF-8 bytes than as a string. */
const long = 32 * 1024

const encoder = new TextEncoder()

const decoder = new TextDecoder()

/** Converts JSON to the form in which it is kept until it is sent: a string if it is short, and else UTF-8 bytes. */
export const jsonText = (json: string): JsonText => (json.length < long ? json : encoder.encode(json))

export const stringOf = (json: JsonText): string => (typeof json === "string" ? json : decoder.decode(json))

/**
 * The size of a JSON text in bytes if it exceeds `limit`, and otherwise undefined. A short text is not encoded to find
 * out, since no character takes more than three bytes.
 */
export const oversizeBytes = (body: JsonText, limit: number): number | undefined => {
  if (body.length * 3 <= limit) return undefined
  const size = typeof body === "string" ? encoder.encode(body).length : body.length
  return size > limit ? size : undefined
}

/** Puts texts around a JSON text, in whichever of the two forms that has. */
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

export const notJson = (key: string, why: string): Cause.IllegalArgumentError =>
  illegal(`the value for the key ${shownKey(key)} is not JSON: ${why}`)
