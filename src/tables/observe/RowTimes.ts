/**
 * Finds the timestamps in a statement's rows at which a comparison with the clock may change. If a load (a computation
 * of a cached value) reads a session's `expires_at` and also the clock, its cached result must end at that time. They
 * are collected when the rows arrive, since the load may go on to change the rows.
 */
import { day, Scanner } from "../text/Times.ts"
import type { Recording, SentStatement } from "./Recording.ts"

/** Midnight in any time zone is a multiple of this many milliseconds, so any other time cannot be a plain date. */
const quarterHour = 900_000

/** The longest day, on which the clocks are set back. */
const longestDay = day + 3_600_000

/** The rows may also serve a load that began this much earlier: an enclosing load, or one in the same batch. */
const margin = 60_000

/**
 * The times in a value from `since` on, in milliseconds since 1970. A date stands for a whole day, and a count of
 * seconds for a whole second, so the end of that period is listed too.
 */
export const of = (value: unknown, since: number): ReadonlyArray<number> => {
  const times: Array<number> = []
  const keep = (time: number) => time >= since && times.push(time)
  const add = (time: number) => {
    keep(time)
    if (time % quarterHour !== 0) return
    // Drivers give a date as its midnight, in UTC or in the process's zone.
    if (time % day === 0) keep(time + day)
    const date = new Date(time)
    if (date.getHours() === 0 && date.getMinutes() === 0) keep(date.setDate(date.getDate() + 1))
  }
  // A text without a zone has two readings: `time` in UTC, and `local` in the process's zone. Else both are equal.
  const onTime = (time: number, local: number, isInSeconds: boolean) => {
    add(time)
    if (local !== time) add(local)
    if (isInSeconds) keep(time + 1000)
  }
  // The scan begins a day early, since a date that began before `since` may end after it.
  new Scanner(onTime, since - longestDay).scan(value)
  return times
}

/** The rows of a driver's result. A text with several statements has a list of results (`isList`). */
const rowsOf = (result: unknown, isList: boolean): unknown => {
  if (!Array.isArray(result)) return Object(result).rows
  return isList ? result.map((one) => rowsOf(one, false) ?? one) : result
}

/**
 * Stores the times in a query's result on the first of `all`, the statements in the query's text. `recordings` has one
 * element for each load that the query serves. Its `timesSince` is the earliest time that it wants, or `Infinity`.
 */
export const record = (
  recordings: ReadonlyArray<Recording>,
  all: ReadonlyArray<SentStatement>,
  result: unknown,
  isList: boolean
): void => {
  const [sent] = all
  let since = Infinity
  for (const { timesSince } of recordings) since = Math.min(since, timesSince)
  if (sent !== undefined && since < Infinity) sent.times = of(rowsOf(result, isList), since - margin)
}
