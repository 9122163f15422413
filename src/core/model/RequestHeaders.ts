/** The client's option `headers`: what is sent with every request. */

import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import { kindOf, shown } from "./shown.ts"

export type RequestHeaders = Readonly<Record<string, Redacted.Redacted<string>>>

const validName = /^[!#$%&'*+\-.^_`|~0-9A-Za-z]+$/
const validValue = /^[\t\x20-\x7e]*$/
const transportHeaders = new Set([
  "content-length",
  "content-type",
  "transfer-encoding",
  "connection",
  "host",
  "expect",
  "upgrade"
])

const isPair = (item: unknown): item is readonly [name: string, value: unknown] =>
  Array.isArray(item) && item.length === 2 && typeof item[0] === "string"

/** The names and values of an object; from untyped code, also those of a `Headers` or a Map. */
const pairsOf = (headers: unknown): ReadonlyArray<readonly [name: string, value: unknown]> | undefined => {
  if (typeof headers !== "object" || headers === null || Array.isArray(headers)) return undefined
  if (!Predicate.isIterable(headers)) return Object.entries(headers)
  const items = Array.from(headers)
  return items.every(isPair) ? items : undefined
}

/** Validates the headers, and wraps their values in `Redacted`. A failure is one line that shows no value. */
export const resolve = (headers: unknown): Result.Result<RequestHeaders, string> => {
  const pairs = pairsOf(headers)
  if (pairs === undefined) return Result.fail(`headers must be an object, not ${kindOf(headers)}`)
  const resolved: Array<readonly [name: string, value: Redacted.Redacted<string>]> = []
  for (const [name, value] of pairs) {
    // The name is not shown, since it may be a whole header line with its token.
    if (!validName.test(name)) {
      return Result.fail(`headers: name number ${resolved.length + 1} is not a valid HTTP header name`)
    }
    const text: unknown = Redacted.isRedacted(value) ? Redacted.value(value) : value
    if (typeof text !== "string") {
      return Result.fail(`headers: the value of ${shown(name)} must be a string, or one that is Redacted`)
    }
    if (transportHeaders.has(name.toLowerCase())) return Result.fail(`headers: ${name} is set by the transport`)
    // A secret that was read from a file often ends in a line break.
    const line = text.replace(/\r?\n$/, "")
    if (!validValue.test(line)) {
      return Result.fail(
        `headers: the value of ${shown(name)} holds a character that HTTP does not allow, such as a line break`
      )
    }
    resolved.push([name, Redacted.make(line)])
  }
  return Result.succeed(Object.fromEntries(resolved))
}
