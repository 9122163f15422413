/** The words `now`, `today`, `tomorrow` and `yesterday`, which PostgreSQL reads as a time that follows the clock. */

const word = "(?<![a-z])(?:now|today|tomorrow|yesterday)(?![a-z])"

const anywhere = new RegExp(word, "gi")

/** PostgreSQL takes words that are joined by one of these signs for one, as in the name of a zone. */
const apart = new RegExp(String.raw`(?<![a-z]\d*[-/.])${word}(?![-/.][a-z])`, "i")

/** Whether a text has such a word, so that a part of it may be a time. */
export const hasOne = (text: string): boolean => text.search(anywhere) >= 0

/** Whether a text may be such a time as it is, or be a range, a list or JSON with one. That is not so for `buy-now`. */
export const mayBeOne = (text: string): boolean => hasOne(text) && apart.test(text)
