/** The text of an encoded key. Processes of all releases must find the same text for a key. */

import * as Sha256 from "../../core/model/Sha256.ts"
import { illegal } from "../../core/model/shown.ts"
import * as Difference from "../codec/Difference.ts"
import { isPlain } from "../codec/ValueKinds.ts"

/** A string is quoted if it is empty, or looks like the JSON of another kind of key. */
const needsQuotes = /^(?:["[{]|(?:true|false|null|undefined)?$)/

/** The text of a key. A string is used as it is where that is unambiguous. Anything else is written as {@link json}. */
export const of = (key: unknown): string =>
  typeof key === "string" && key.isWellFormed() && !needsQuotes.test(key) ? key : json(key)

/** JSON with its members in order, in which `NaN` and `undefined` do not become `null`. */
export const json = (part: unknown): string => {
  if (typeof part === "string") return JSON.stringify(part)
  if (part === null || ["number", "boolean", "bigint", "undefined"].includes(typeof part)) return String(part)
  if (Array.isArray(part)) return `[${Array.from(part, json).join(",")}]`
  if (typeof part !== "object" || !isPlain(part)) {
    // Other objects are refused, since they would share a text: all Maps, for instance, would be one key.
    const kind = Object.prototype.toString.call(part)
    throw illegal(`the schema of a key must encode it as JSON, not as ${kind}`)
  }
  if (Difference.namesOf(part).some((name) => typeof name === "symbol")) {
    throw illegal("the schema of a key must encode it as JSON, which has no members named by symbols")
  }
  const members = Object.entries(part).filter(([, member]) => member !== undefined)
  const texts = members.map(([name, member]) => `${JSON.stringify(name)}:${json(member)}`)
  return `{${texts.sort().join(",")}}`
}

/**
 * The text of a key that holds a secret. No other key has this form, because it is not JSON and a string that begins
 * with a brace is quoted. The prefix is hashed too, so that two stores do not show that they hold the same secret.
 */
export const digest = (prefix: string, text: string): string => `{sha256:${Sha256.hex(`${prefix}${text}`)}}`

/** Whether a key in the cluster ends with a {@link digest}. */
export const hasDigest = (key: string): boolean => key.startsWith("{sha256:", key.length - 73)
