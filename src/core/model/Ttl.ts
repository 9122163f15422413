/** Times to live: those of the server, and those of entries that this package expires itself. */

import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import { isOtherForm, type OtherForm } from "./DurationForms.ts"
import { illegal, shown } from "./shown.ts"

/** The short units, in milliseconds, as on the command line. */
const units = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 } as const

/**
 * A duration as text: `"5 minutes"`, `"300 millis"`.
 *
 * @category models
 * @since 0.1.0
 */
export type DurationText = Extract<Duration.Input, string>

/**
 * A duration as on the command line: `"5m"`, `"300ms"`.
 *
 * @category models
 * @since 0.1.0
 */
export type ShortText = `${number}${keyof typeof units}`

/**
 * A duration in options: never a bare number, whose unit would be a guess.
 *
 * @category models
 * @since 0.1.0
 */
export type DurationLike = Duration.Duration | DurationText | OtherForm

/** Milliseconds, `Infinity` for an infinite duration; none for an invalid {@link DurationLike}. */
export const parseDuration = (input: DurationLike | ShortText): Option.Option<number> => {
  if (typeof input !== "string" && !Duration.isDuration(input) && !isOtherForm(input)) return Option.none()
  if (typeof input === "string" && isShort(input)) {
    const [, amount, unit] = short.exec(input) ?? []
    // The expression matches no other unit.
    return Option.some(Number(amount) * units[unit as keyof typeof units])
  }
  return Option.map(Duration.fromInput(input), Duration.toMillis)
}

const short = /^(\d+(?:\.\d+)?)(ms|[smhd])$/

const isShort = (text: string): text is ShortText => short.test(text)

/** Like {@link parseDuration}, but throws if the option `name` is invalid (a defect inside an Effect). */
export const durationMillis = (name: string, input: DurationLike | ShortText): number =>
  Option.getOrThrowWith(parseDuration(input), () =>
    illegal(`${name} is a Duration or its text, as "30 seconds" or "30s": not ${shown(input)}`)
  )

/**
 * How long an entry lives. A number is whole **seconds**, 1 or more, and -1 is forever; a `Duration`, or its text as in
 * `"5 minutes"` or `"5m"`, is rounded up to whole seconds. Anything else (a fraction, 0, NaN, more than 2^53-1) is a
 * defect.
 *
 * GhostDB's Go servers expire entries late: they look for those whose time is over every 300 seconds by default, and
 * each read restarts an entry's time.
 *
 * @category models
 * @since 0.1.0
 */
export type Ttl = number | DurationLike

/** The TTL of an entry that never expires. */
const forever = -1

const refuse = (ttl: unknown) =>
  illegal(
    `a TTL is a whole number of seconds, as 300, a Duration or its text, as "5m", or -1 for forever: not ${shown(ttl)}`
  )

/** Milliseconds, not rounded, `Infinity` for forever. Throws on an invalid {@link Ttl} (a defect inside an Effect). */
const toMillis = (ttl: Ttl | ShortText): number => {
  if (typeof ttl === "number") {
    if (ttl === forever) return Infinity
    if (Number.isSafeInteger(ttl) && ttl >= 1) return ttl * 1000
    throw refuse(ttl)
  }
  const millis = Option.getOrElse(parseDuration(ttl), () => 0)
  if (millis > 0 && (millis === Infinity || Number.isSafeInteger(Math.ceil(millis / 1000)))) {
    return millis
  }
  throw refuse(ttl)
}

/** Whole seconds, rounded up, or -1. Throws as {@link toMillis} does. */
const toSeconds = (ttl: Ttl | ShortText): number => {
  const millis = toMillis(ttl)
  if (typeof ttl === "number") return ttl
  return Number.isFinite(millis) ? Math.ceil(millis / 1000) : forever
}

/** For how many milliseconds {@link ttlForServer} keeps an entry beyond its use. */
export const serverSlack = 60_000

/**
 * The server's TTL in seconds for an entry that clients use for `millis`: a minute longer, since clocks differ and the
 * server must not drop it first.
 */
export const ttlForServer = (millis: number): number => {
  const seconds = Math.ceil((millis + serverSlack) / 1000)
  return Number.isSafeInteger(seconds) && seconds >= 1 ? seconds : forever
}

/**
 * Converts a short text such as `"5m"`, or a form such as `{ minutes: 5 }`, to a `Duration`, which every service
 * understands, also one that a user has written.
 */
const known = (ttl: Ttl | ShortText | undefined): Ttl | undefined =>
  (typeof ttl === "string" && isShort(ttl)) || isOtherForm(ttl) ? Duration.millis(toMillis(ttl)) : ttl

export const Ttl = { forever, known, toMillis, toSeconds } as const
