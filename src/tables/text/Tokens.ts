/**
 * Tells SQL's comments, strings and quoted names from the code around them. It searches for their ends, because a
 * regular expression that matches one whole overflows the stack on a text of megabytes.
 */

/** The index after the next match of `pattern`, which is global, or the text's end if there is none. */
const after = (pattern: RegExp, text: string, from: number): number => {
  pattern.lastIndex = from
  return pattern.test(text) ? pattern.lastIndex : text.length
}

const [lineEnd, commentMark, quoteOrEscape] = [/[\n\r]/g, /\/\*|\*\//g, /\\.|''?/gs]

/** The end of the comment that begins at `start`, or `start` if none does. Block comments nest. */
export const commentEnd = (text: string, start: number): number => {
  if (text.startsWith("--", start)) return after(lineEnd, text, start)
  if (!text.startsWith("/*", start)) return start
  let at = start + 2
  for (let depth = 1; depth > 0 && at < text.length; depth += text[at - 1] === "*" ? 1 : -1) {
    at = after(commentMark, text, at)
  }
  return at
}

const escapedStringEnd = (text: string, from: number): number => {
  quoteOrEscape.lastIndex = from
  for (let found = quoteOrEscape.exec(text); found !== null; found = quoteOrEscape.exec(text)) {
    if (found[0] === "'") return quoteOrEscape.lastIndex
  }
  return text.length
}

/** Matches a semicolon, a placeholder, or the opening of a comment, a string or a quoted name. */
const opening = /[;'"]|--|\/\*|(?<![\w$\x80-\uffff])(?:e'|\$\d+|\$(?:[a-z_\x80-\uffff][\w\x80-\uffff]*)?\$)/gi

const endOf = (text: string, start: number, open: string): number => {
  const from = start + open.length
  if (open === "--" || open === "/*") return commentEnd(text, start)
  if (open === "e'" || open === "E'") return escapedStringEnd(text, from)
  if (!/['"$]$/.test(open)) return from
  const close = text.indexOf(open, from)
  return close < 0 ? text.length : close + open.length
}

/** Calls `visit` with the {@link opening} of each such token, as `'`, `--` or `$1`, and the whole token's range. */
export const scan = (text: string, visit: (open: string, start: number, end: number) => void): void => {
  for (let at = 0; ;) {
    opening.lastIndex = at
    const found = opening.exec(text)
    if (found === null) return
    at = endOf(text, found.index, found[0])
    visit(found[0], found.index, at)
  }
}

/** Replaces each token for which `by` gives a text. */
const replace = (text: string, by: (open: string) => string | undefined): string => {
  let [result, at] = ["", 0]
  scan(text, (open, start, end) => {
    const other = by(open)
    if (other === undefined) return
    result += text.slice(at, start) + other
    at = end
  })
  return result + text.slice(at)
}

/** The parts of a text between its semicolons. */
export const split = (text: string): ReadonlyArray<string> => {
  if (!text.includes(";")) return [text]
  const parts: Array<string> = []
  let at = 0
  scan(text, (open, start, end) => {
    if (open !== ";") return
    parts.push(text.slice(at, start))
    at = end
  })
  return [...parts, text.slice(at)]
}

/** A statement's code alone: a blank stands for each comment, and `''` for each string and quoted name. */
export const codeOf = (text: string): string =>
  replace(text, (open) => (/['"$]$/.test(open) ? "''" : open === "--" || open === "/*" ? " " : undefined))

/** Removes comments. A `--` leaves its line break, since SQL joins two strings that a line break separates. */
export const withoutComments = (text: string): string =>
  replace(text, (open) => (open === "--" ? "\n" : open === "/*" ? " " : undefined))

/** Puts parameters into a text as string constants, whose form does not depend on `standard_conforming_strings`. */
export const inline = (text: string, parameters: ReadonlyArray<string>): string =>
  replace(text, (open) => {
    const parameter = /^\$\d+$/.test(open) ? parameters[Number(open.slice(1)) - 1] : undefined
    return parameter === undefined ? undefined : `E'${parameter.replace(/['\\]/g, "$&$&")}'`
  })
