/** Tells whether a parameter is the present time, which a function has read from a clock that cannot be observed. */
import * as Predicate from "effect/Predicate"
import { namesTime } from "./Words.ts"

/** Matches a time as drivers and ORMs write it, and captures its zone. */
const written = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(Z|[+-]\d\d:\d\d)?$/

/** The times for which a value may stand, in milliseconds since 1970. */
const timesOf = (value: unknown): ReadonlyArray<number> => {
  if (value instanceof Date) return [value.getTime()]
  if (Predicate.hasProperty(value, "epochMilliseconds")) return [Number(value.epochMilliseconds)]
  if (typeof value === "number" || typeof value === "bigint") return [Number(value), Number(value) * 1000]
  if (typeof value !== "string") return []
  const found = written.exec(value)
  if (found === null) return /^\d{10,13}$/.test(value) ? timesOf(Number(value)) : []
  return found[1] === undefined ? [Date.parse(value), Date.parse(`${value}Z`)] : [Date.parse(value)]
}

/** Whether a value names the present, or is a time between `from` and `to`, perhaps cut to its second. */
export const isPresent = (value: unknown, from: number, to: number): boolean => {
  if (Array.isArray(value)) return value.some((one) => isPresent(one, from, to))
  if (typeof value === "string" && namesTime(value)) return true
  return timesOf(value).some((time) => time <= to && (time >= from || time === from - (from % 1000)))
}
