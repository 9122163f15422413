/**
 * Tells whether a query's parameter is the present time, as in `where expires_at > $1` with `new Date()`. Reads of the
 * system's clock cannot be observed, so this is the only sign that such a result changes without a write.
 */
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
