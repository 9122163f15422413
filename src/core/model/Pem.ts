/**
 * Checks and repairs the form of PEM texts. Node.js takes an empty text for a missing one, and silently skips an
 * authority that it cannot read. It then trusts other authorities than those that were meant, so servers and clients
 * check their texts first.
 */

import * as Redacted from "effect/Redacted"
import { kindOf } from "./shown.ts"

export type Kind = "certificate" | "private key"

const block = /-----BEGIN ([A-Z0-9 ]+)-----(?:(?!-----).)*-----END \1-----/gs

/**
 * Repairs a file in UTF-16 that was read as UTF-8. PEM is ASCII, so nothing is lost: each character has gained a zero
 * byte, and the byte-order mark has become two replacement characters.
 */
export const fromUtf16 = (text: string): string =>
  text.includes("\0") ? text.replaceAll("\0", "").replaceAll("\ufffd\ufffd", "") : text

/**
 * Restores the line breaks of a PEM text that is in one line, as environment variables hold it: its line feeds are
 * spelt `\n`, or have become blanks.
 */
const inLines = (text: string): string => {
  const spelt = text.replaceAll("\\r", "").replaceAll("\\n", "\n")
  return spelt.trim().includes("\n")
    ? spelt
    : spelt.replace(/(-----BEGIN [A-Z0-9 ]+-----)([^-]*)(-----END)/g, (_, begin, body, end) =>
        ["", begin, ...body.trim().split(" "), end].join("\n")
      )
}

/** Makes Node.js accept a client's PEM text, whether it comes from a file or from an environment variable. */
export const normalized = (text: string): string => inLines(fromUtf16(text))

/** The complete blocks of one kind. */
export const blocksOf = (text: string, kind: Kind): ReadonlyArray<string> =>
  Array.from(text.matchAll(block)).flatMap(([whole, label = ""]) => (label.endsWith(kind.toUpperCase()) ? [whole] : []))

/** Like {@link problemOf}, but only for a text that is empty or cut off, as after an interrupted write. */
export const incompleteness = (text: string, kind: Kind): string | undefined => {
  if (text.trim() === "") return `is empty: it must be the PEM text of a ${kind}`
  return /-----[BE]/.test(text.replace(block, "")) ? "is cut off: one of its PEM blocks is incomplete" : undefined
}

/**
 * Says what is wrong with a PEM text, in words that follow the text's name, such as "is cut off: …"; undefined if
 * nothing is. The text is never quoted.
 */
export const problemOf = (text: string, kind: Kind): string | undefined => {
  const problem = incompleteness(text, kind)
  if (problem !== undefined) return problem
  if (kind === "certificate" && /[^\n\ufeff]-----BEGIN /.test(text)) {
    return 'lacks a line break: each "-----BEGIN" must stand at the start of a line'
  }
  if (blocksOf(text, kind).length > 0) return undefined
  return text.includes("-----BEGIN ")
    ? `holds no ${kind}, but something else in PEM`
    : `must be the PEM text of a ${kind}`
}

/**
 * Says so if the `Redacted` of `tls.key` holds no string. This is checked only where the key is read, because a client
 * without TLS ignores it.
 */
export const keyProblem = (key: Redacted.Redacted<unknown> | undefined): string | undefined => {
  const text = key === undefined ? "" : Redacted.value(key)
  return typeof text === "string" ? undefined : `tls.key must hold a string in PEM, not ${kindOf(text)}`
}
