/** Escapes text from users and nodes, so that a terminal or the page of `ghostdb ui` can show it safely. Pure. */

// Control characters, line and paragraph separators, characters that change the direction of text, and invisible ones.
// Joiners stay: emoji and several scripts need them.
const harmful =
  /[\p{Cc}\p{Zl}\p{Zp}\u00ad\u061c\u180e\u200b\u200e\u200f\u202a-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]/gu

const escape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`

/** Escapes as `\uXXXX` each character that a terminal would interpret or that is invisible. The result is one line. */
export const escapeControls = (text: string): string => text.replace(harmful, escape)

/** {@link escapeControls}, but line feeds and tabs stay. */
export const escapeControlsInLines = (text: string): string =>
  text.replace(harmful, (character) => (character === "\n" || character === "\t" ? character : escape(character)))

/** The deepest nesting that is printed with indentation. Beyond it, the blanks could far outweigh the value. */
const maxIndentedDepth = 32

const isDeeper = (value: unknown, levels: number): boolean =>
  typeof value === "object" &&
  value !== null &&
  (levels === 0 || Object.values(value).some((part) => isDeeper(part, levels - 1)))

/** `JSON.stringify` without recursion, since that function runs out of stack at some thousand levels. */
const deepJson = (root: unknown): string => {
  const pieces: Array<string> = []
  const left: Array<string | { readonly value: unknown }> = [{ value: root }]
  for (let next = left.pop(); next !== undefined; next = left.pop()) {
    if (typeof next === "string") pieces.push(next)
    else if (typeof next.value !== "object" || next.value === null) pieces.push(JSON.stringify(next.value))
    else {
      const isArray = Array.isArray(next.value)
      const parts = Object.entries(next.value).flatMap(([name, value], i) => [
        `${i === 0 ? "" : ","}${isArray ? "" : `${JSON.stringify(name)}:`}`,
        { value }
      ])
      left.push(isArray ? "]" : "}")
      for (const part of parts.reverse()) left.push(part)
      pieces.push(isArray ? "[" : "{")
    }
  }
  return pieces.join("")
}

const stringify = (value: unknown, indent: number | undefined): string => {
  try {
    return JSON.stringify(value, null, indent !== undefined && isDeeper(value, maxIndentedDepth) ? undefined : indent)
  } catch (error) {
    if (error instanceof RangeError) return deepJson(value)
    throw error
  }
}

/** One JSON document that is safe to show: its escapes are valid in JSON strings. */
export const toJson = (value: unknown, indent?: number): string => escapeControlsInLines(stringify(value, indent))
