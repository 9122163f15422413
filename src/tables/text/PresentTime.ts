/** Tells whether a parameter is the present time, which a function has read from a clock that cannot be observed. */
import { Scanner } from "./Times.ts"

/** Whether a value has a time between `from` and `to`, perhaps cut to its second. */
export const isPresent = (value: unknown, from: number, to: number): boolean => {
  const isNow = (time: number) => time <= to && (time >= from || time === from - (from % 1000))
  let hasNow = false
  new Scanner((time, local) => {
    hasNow ||= isNow(time) || isNow(local)
  }).scan(value)
  return hasNow
}
