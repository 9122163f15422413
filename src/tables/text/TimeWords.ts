/**
 * Finds `now`, `today`, `tomorrow` and `yesterday` in a text. PostgreSQL reads these as times that follow the clock, so
 * the result of `where day = 'today'` changes without a write.
 */
import * as Tokens from "./Tokens.ts"

const word = "(?<![a-z])(?:now|today|tomorrow|yesterday)(?![a-z])"

const anywhere = new RegExp(word, "gi")

/** Matches such a word on its own. PostgreSQL reads words joined by `-`, `/` or `.` as one, as in a zone's name. */
const standalone = new RegExp(String.raw`(?<![a-z]\d*[-/.])${word}(?![-/.][a-z])`, "i")

/** Whether a text has such a word, so that a part of it may be a time. */
export const hasTimeWord = (text: string): boolean => text.search(anywhere) >= 0

/** Whether a text may be such a time as it is, or be a range, a list or JSON with one. That is not so for `buy-now`. */
export const mayBeTime = (text: string): boolean => hasTimeWord(text) && standalone.test(text)

/** Puts an `x` before each such word in a statement's strings. It then fails to parse if one of them was a time. */
export const withBrokenTimes = (statement: string): string => {
  let [result, at] = ["", 0]
  Tokens.scan(statement, (open, start, end) => {
    const [from, to] = [start + open.length, end - (open.endsWith("$") ? open.length : 1)]
    if (!/['$]$/.test(open) || !mayBeTime(statement.slice(from, to))) return
    result += statement.slice(at, from) + statement.slice(from, to).replace(anywhere, "x$&")
    at = to
  })
  return result + statement.slice(at)
}
