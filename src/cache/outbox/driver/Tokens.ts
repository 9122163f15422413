/** Finds semicolons and placeholders in SQL, except those in comments, strings and quoted names. */

const tokens =
  /;|--[^\n\r]*|\/\*.*?\*\/|(?<![\w$])e'[^'\\]*(?:(?:\\.|'')[^'\\]*)*'|'[^']*'|"[^"]*"|(?<![\w$])(?:\$\d+|(\$(?:[a-z_]\w*)?\$).*?\1)/gis

/** The statements of a text. */
export const split = (text: string): ReadonlyArray<string> => {
  if (!text.includes(";")) return [text]
  const ends = Array.from(text.matchAll(tokens)).flatMap(({ 0: token, index }) => (token === ";" ? [index] : []))
  return [...ends, text.length].map((end, at) => text.slice((ends[at - 1] ?? -1) + 1, end))
}

/** Puts parameters into a text as string constants, whose form does not depend on `standard_conforming_strings`. */
export const inline = (text: string, parameters: ReadonlyArray<string>): string =>
  text.replace(tokens, (token) => {
    const parameter = /^\$\d+$/.test(token) ? parameters[Number(token.slice(1)) - 1] : undefined
    return parameter === undefined ? token : `E'${parameter.replace(/['\\]/g, "$&$&")}'`
  })
