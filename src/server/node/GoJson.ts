/**
 * JSON as Go's `encoding/json` writes it: `<`, `>`, `&`, U+2028 and U+2029 escaped, lone surrogates lost, and the
 * members of objects sorted by their names. Only a node that imitates GhostDB's Go servers stores whole values in this
 * form.
 */

const escaped = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`

export const goString = (text: string): string =>
  JSON.stringify(text.toWellFormed()).replace(/[<>&\u2028\u2029]/g, escaped)

/** Go compares names by their characters. JavaScript's `<` compares code units, which puts emoji before U+E000. */
const byCharacters = (one: string, other: string): number => {
  let at = 0
  while (at < one.length && one[at] === other[at]) at++
  return (one.codePointAt(at) ?? -1) - (other.codePointAt(at) ?? -1)
}

/** A piece of the output: finished JSON text, or an array or object that has yet to be written. */
type Piece = string | object

const pieceOf = (value: unknown): Piece => {
  if (typeof value === "string") return goString(value)
  if (typeof value === "object" && value !== null) return value
  return Object.is(value, -0) ? "-0" : JSON.stringify(value)
}

const piecesOf = (value: object): Array<Piece> => {
  if (Array.isArray(value)) return ["[", ...value.flatMap((item) => [",", pieceOf(item)]).slice(1), "]"]
  const members = Object.entries(value).sort(([one], [other]) => byCharacters(one, other))
  return ["{", ...members.flatMap(([name, member]) => [",", `${goString(name)}:`, pieceOf(member)]).slice(1), "}"]
}

export const goJson = (json: string): string => goValue(JSON.parse(json))

export const goValue = (value: unknown): string => {
  const written: Array<string> = []
  // Recursion would exhaust the stack on values that Go still reads.
  const pending = [pieceOf(value)]
  for (let next = pending.pop(); next !== undefined; next = pending.pop()) {
    if (typeof next === "string") written.push(next)
    else for (const piece of piecesOf(next).reverse()) pending.push(piece)
  }
  return written.join("")
}
