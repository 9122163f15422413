/** What passes between a client and a node: JSON text, the body of a request, a reply. */
import type { Json } from "./Json.js"

/**
 * A whole HTTP reply, as far as the protocol reads it.
 *
 * @category models
 * @since 0.1.0
 */
export interface Reply {
  /** The HTTP status code. */
  readonly status: number
  readonly body: string
}

/**
 * A JSON document; a long one as UTF-8 bytes. Each garbage collection would copy the strings of all commands in flight;
 * bytes lie outside the heap.
 *
 * @category models
 * @since 0.1.0
 */
export type JsonText = string | Uint8Array

/**
 * The body of a request, or a function that makes it when the request can be written, so that a waiting request holds
 * no encoded copy of its value. With undefined the request is withheld: it is not sent, and its reply is {@link
 * withheld}. An exception of the function is a defect of the command.
 *
 * @category models
 * @since 0.1.0
 */
export type Body = JsonText | (() => JsonText | undefined)

/**
 * Makes the body.
 *
 * @category functions
 * @since 0.1.0
 */
export const textOf = (body: Body): JsonText | undefined => (typeof body === "function" ? body() : body)

/**
 * The reply to a request that its {@link Body} withheld. No other reply has its status.
 *
 * @category constants
 * @since 0.1.0
 */
export const withheld: Reply = { status: 0, body: "" }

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

/** From this length on, bytes cost less than a string. */
const long = 32 * 1024

const encoder = new TextEncoder()

const decoder = new TextDecoder()

/** A JSON text in the form in which it is kept until it is sent. */
export const jsonText = (json: string): JsonText => (json.length < long ? json : encoder.encode(json))

/** {@link jsonText} as a string again. */
export const stringOf = (json: JsonText): string => (typeof json === "string" ? json : decoder.decode(json))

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
