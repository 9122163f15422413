/** Tells whether a parameter is the present time, which a function has read from a clock that cannot be observed. */
import { Scanner } from "./Times.ts"
import { namesTime } from "./Words.ts"

const isNamed = (value: unknown): boolean =>
  Array.isArray(value) ? value.some(isNamed) : typeof value === "string" && namesTime(value)

/** Whether a value names the present, or has a time between `from` and `to`, perhaps cut to its second. */
export const isPresent = (value: unknown, from: number, to: number): boolean => {
  const isNow = (time: number) => time <= to && (time >= from || time === from - (from % 1000))
  let hasNow = false
  new Scanner((time, local) => {
    hasNow ||= isNow(time) || isNow(local)
  }).scan(value)
  return hasNow || isNamed(value)
}
