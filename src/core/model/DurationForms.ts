/** The forms of a `Duration.Input` besides a `Duration`, a number and a text, such as `{ minutes: 5 }`. */
import type * as Duration from "effect/Duration"
import * as Predicate from "effect/Predicate"

export type OtherForm = Exclude<Duration.Input, Duration.Duration | string | number>

const units: ReadonlySet<string> = new Set<keyof Duration.DurationObject>([
  "weeks",
  "days",
  "hours",
  "minutes",
  "seconds",
  "milliseconds",
  "microseconds",
  "nanoseconds"
])

const isAmount = (amount: unknown) => typeof amount === "number" && !Number.isNaN(amount)

/** It refuses `NaN` and misspelt units, which Effect would silently read as zero. */
export const isOtherForm = (input: unknown): input is OtherForm => {
  if (Array.isArray(input)) return input.length === 2 && input.every(isAmount)
  if (!Predicate.isObject(input)) return typeof input === "bigint"
  const amounts = Object.entries(input).filter(([, amount]) => amount !== undefined)
  return amounts.length > 0 && amounts.every(([unit, amount]) => units.has(unit) && isAmount(amount))
}
