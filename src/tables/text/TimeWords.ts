/**
 * Finds `now`, `today`, `tomorrow` and `yesterday` in a text. PostgreSQL reads these as times that follow the clock, so
 * the result of `where day = 'today'` changes without a write, and must not be cached.
 */
import * as Tokens from "./Tokens.ts"

const word = "(?<![a-z])(?:now|today|tomorrow|yesterday)(?![a-z])"

const anywhere = new RegExp(word, "gi")

/** Matches such a word on its own. PostgreSQL reads words joined by `-`, `/` or `.` as one, as in a zone's name. */
const standalone = new RegExp(String.raw`(?<![a-z]\d*[-/.])${word}(?![-/.][a-z])`, "i")

/** Whether a text has such a word anywhere, even as in `buy-now`, so that a part cut out of it may be a time. */
export const hasTimeWord = (text: string): boolean => text.search(anywhere) >= 0

/** Whether the uncut text may be such a time, or a range, a list or JSON with one. `buy-now` cannot. */
export const mayBeTime = (text: string): boolean => hasTimeWord(text) && standalone.test(text)

/**
 * Puts an `x` before each such word in a statement's strings. Having PostgreSQL parse the result tells times from mere
 * texts: `day = 'xtoday'` fails if `day` is a date, whereas `title = 'xtoday'` is as valid as before.
 */
export const withBrokenTimes = (statement: string): string => {
  let [result, at] = ["", 0]
  Tokens.scan(statement, (open, start, end) => {
    // `open` begins the token: `'`, `E'` or `$tag$` for a string. Other tokens, such as comments, are skipped below.
    const [from, to] = [start + open.length, end - (open.endsWith("$") ? open.length : 1)]
    if (!/['$]$/.test(open) || !mayBeTime(statement.slice(from, to))) return
    result += statement.slice(at, from) + statement.slice(from, to).replace(anywhere, "x$&")
    at = to
  })
  return result + statement.slice(at)
}
