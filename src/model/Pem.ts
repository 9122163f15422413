/**
 * The form of PEM texts. Node.js takes an empty text for a missing one, and silently skips an authority that it cannot
 * read. It then trusts other authorities than those that were meant, so servers and clients check their texts first.
 */

export type Kind = "certificate" | "private key"

const block = /-----BEGIN ([A-Z0-9 ]+)-----(?:(?!-----).)*-----END \1-----/gs

/** The complete blocks of one kind. */
export const blocksOf = (text: string, kind: Kind): ReadonlyArray<string> =>
  Array.from(text.matchAll(block)).flatMap(([whole, label = ""]) => (label.endsWith(kind.toUpperCase()) ? [whole] : []))

/** Whether a text is what an interrupted write leaves behind, in the words of {@link problemOf}. */
export const incompleteness = (text: string, kind: Kind): string | undefined => {
  if (text.trim() === "") return `is empty: it must be the PEM text of a ${kind}`
  return /-----[BE]/.test(text.replace(block, "")) ? "is cut off: one of its PEM blocks is incomplete" : undefined
}

/** What is wrong with a text, as the rest of a sentence that begins with its name. The text is never quoted. */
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
