/**
 * Finds the timestamps in a row or a parameter, in any form: a `Date`, a Temporal object, an ISO text, or seconds or
 * milliseconds since 1970. A result that is compared with the clock may change at these times without any write.
 */

/**
 * Is told of a time, in milliseconds since 1970. A text without a zone has two meanings: `time` in UTC, and `local` in
 * the process's zone. Otherwise both are equal. `isInSeconds` says that it was a count of seconds.
 */
export type OnTime = (time: number, local: number, isInSeconds: boolean) => void

export const day = 86_400_000

/** Matches a date, perhaps with a time and a zone, as PostgreSQL and JSON write it, or else a count since 1970. */
const timestampPattern =
  /(?<!\d)(\d{4})-(\d\d)-(\d\d)(?:[T ](\d\d):(\d\d)(?::(\d\d)(?:\.(\d{1,3})\d*)?)?(?: ?(Z)|([+-])(\d\d):?(\d\d)?)?)?|(?<![\w.-])(?:\d{13}|\d{10})(?:\.\d+)?(?![\w-])/g

/** Matches a text that is one timestamp with a zone, which the platform parses four times as fast. */
const zoned = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d(?::\d\d)?)$/

/** Matches the start of a time as `toUTCString` and `toString` of a `Date` write it. */
const inEnglish = /^[A-Z][a-z]{2},? [\w ]{11} \d\d:\d\d:\d\d GMT/

/** The characters of a time with the name of its zone, or of two times. */
const longestTime = 80

/** No time zone is further behind UTC than this. */
const westmost = day / 2

/** No row is nested deeper, and the stack has room for this. */
const maxLevels = 200

/** Only objects deeper than this are checked for cycles. Rows and their columns are above it, and so cost no lookup. */
const untrackedLevels = 3

const isDigit = (code: number): boolean => code >= 48 && code <= 57

/** Whether a text begins like JSON, an array, a range or a record: with a bracket or a quote. */
const isComposite = (code: number): boolean => code === 123 || code === 91 || code === 40 || code === 34

export class Scanner {
  readonly #onTime: OnTime
  readonly #since: number
  readonly #skips: ((instance: object) => boolean) | undefined
  /** A text that sorts before this date is earlier than `#since` in any zone. */
  #firstDate: string | undefined
  #visited: Set<object> | undefined

  /** Times before `since` may be left out, which saves parsing. A class instance that it `skips` is not searched. */
  constructor(onTime: OnTime, since = -Infinity, skips?: (instance: object) => boolean) {
    this.#skips = skips
    this.#onTime = onTime
    this.#since = since
  }

  /** Scans a value with all its parts. It never throws, although a getter or a proxy in the value may. */
  scan(value: unknown): void {
    try {
      this.#value(value, 0)
    } catch {
      // The program cannot read that part either.
    }
  }

  /** Scans a text that may have times anywhere, such as a statement. */
  scanText(text: string): void {
    timestampPattern.lastIndex = 0
    for (let found = timestampPattern.exec(text); found !== null; found = timestampPattern.exec(text)) {
      if (found[1] === undefined) this.#epochNumber(Number(found[0]))
      else if (!this.#isEarly(found[0])) this.#date(found)
    }
  }

  #value(value: unknown, level: number): void {
    if (typeof value === "string") this.#string(value)
    else if (typeof value === "number") this.#epochNumber(value)
    else if (typeof value === "bigint") this.#epochNumber(Number(value))
    else if (value instanceof Date) this.#report(value.getTime(), false)
    else if (typeof value === "object" && value !== null && level < maxLevels) this.#object(value, level + 1)
  }

  #object(value: object, level: number): void {
    if (level > untrackedLevels) {
      this.#visited ??= new Set()
      if (this.#visited.has(value)) return
      this.#visited.add(value)
    }
    if (Array.isArray(value)) for (let at = 0; at < value.length; at++) this.#value(value[at], level)
    else if (Object.getPrototypeOf(value) === Object.prototype) this.#members(value, level)
    else if ("epochMilliseconds" in value) this.#report(Number(value.epochMilliseconds), false)
    else if (value instanceof Map || value instanceof Set) for (const one of value.values()) this.#value(one, level)
    else if (String(Reflect.get(value, Symbol.toStringTag)).startsWith("Temporal.")) this.#string(String(value))
    else if (!ArrayBuffer.isView(value) && this.#skips?.(value) !== true) this.#members(value, level)
  }

  #members(value: object, level: number): void {
    for (const name in value) this.#value(value[name as keyof object], level)
  }

  /** Prose is not searched: a program compares only what it can parse. */
  #string(text: string): void {
    if (text.length < 10) return
    const first = text.charCodeAt(0)
    if (isComposite(first)) this.scanText(text)
    else if (!isDigit(first) && inEnglish.test(text)) this.#report(Date.parse(text), false)
    if (!isDigit(first) || text.length > longestTime || (text[4] === "-" && this.#isEarly(text))) return
    const time = zoned.test(text) ? Date.parse(text) : Number.NaN
    if (Number.isNaN(time)) this.scanText(text)
    else this.#report(time, false)
  }

  #isEarly(date: string): boolean {
    if (this.#since <= day) return false
    this.#firstDate ??= new Date(this.#since - westmost).toISOString().slice(0, 10)
    return date < this.#firstDate
  }

  /** Ten digits count as seconds, and thirteen as milliseconds. Both cover the years from 2001 to 2286. */
  #epochNumber(count: number): void {
    if (count >= 1e9 && count < 1e10) this.#report(Math.round(count * 1000), true)
    else if (count >= 1e12 && count < 1e13) this.#report(Math.floor(count), false)
  }

  #report(time: number, isInSeconds: boolean): void {
    if (time >= this.#since) this.#onTime(time, time, isInSeconds)
  }

  #date(found: RegExpExecArray): void {
    const part = (at: number) => Number(found[at] ?? 0)
    const millis = Number((found[7] ?? "").padEnd(3, "0"))
    const parts = [part(1), part(2) - 1, part(3), part(4), part(5), part(6), millis] as const
    const time = Date.UTC(...parts) - (found[9] === "-" ? -1 : 1) * (part(10) * 60 + part(11)) * 60_000
    this.#onTime(time, (found[8] ?? found[9]) === undefined ? new Date(...parts).getTime() : time, false)
  }
}
