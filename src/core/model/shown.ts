/** How text and values of users and nodes are shown in errors and logs. */
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"

const maximum = 200

/** The first 200 characters: a key of a megabyte, or a web page in one line, must not fill the log. */
export const shorten = (text: string): string => (text.length > maximum ? `${text.slice(0, maximum)}…` : text)

// Matches control characters other than tabs, line separators, and characters that change the direction of text.
const harmful = /(?!\t)[\p{Cc}\p{Zl}\p{Zp}\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff]/gu

/**
 * The text in one line, so that no part of it can pass for a line of the log, and without characters that a terminal
 * would interpret rather than show. They are written as `\n` and `\uXXXX`.
 */
export const escaped = (text: string): string =>
  text.replace(harmful, (character) =>
    character === "\n" ? "\\n" : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`
  )

export const quoted = (text: string): string => escaped(JSON.stringify(shorten(text)))

/** Shows a value in a message, but an object only by its kind. */
export const shown = (value: unknown): string => {
  if (typeof value === "string") return quoted(value)
  if (Duration.isDuration(value)) return Duration.format(value)
  if (typeof value === "function") return "a function"
  if (typeof value !== "object" || value === null) return String(value)
  return Array.isArray(value) ? "an array" : "an object"
}

/** Shows only the kind of a value, such as "a string", for values that may be cached data or secrets. */
export const kindOf = (value: unknown): string =>
  value === undefined || value === null || typeof value === "object" ? shown(value) : `a ${typeof value}`

/** Makes the exception for an invalid argument, which the types or the documentation forbid. It is used as a defect. */
export const illegal = (problem: string): Cause.IllegalArgumentError => new Cause.IllegalArgumentError(problem)
