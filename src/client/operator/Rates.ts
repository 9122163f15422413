/** Calculates rates, shares and ages from the rows of metrics that servers write at the end of each interval. Pure. */
import type { WatchdogMetrics } from "../../core/model/Metrics.ts"

/**
 * The time of a row of metrics.
 *
 * @category models
 * @since 0.1.0
 */
export interface Row {
  /** RFC 3339; empty if the server writes no time. */
  readonly Timestamp: string
}

/**
 * Milliseconds from one row to the next; `NaN` if a time is missing or invalid.
 *
 * @category functions
 * @since 0.1.0
 */
export const between = (before: Row, after: Row): number => Date.parse(after.Timestamp) - Date.parse(before.Timestamp)

// Servers write whole seconds: of several rows with the same second, the first one counts.
const distinct = <R extends Row>(all: ReadonlyArray<R>): ReadonlyArray<R> =>
  all.filter((row, i) => row.Timestamp !== all[i - 1]?.Timestamp)

/**
 * The growth of a counter per second, from each row to the next. If a counter has decreased, the server was restarted
 * and counts from 0. `NaN` if a time is unknown.
 *
 * @category functions
 * @since 0.1.0
 */
export const rates = <R extends Row>(all: ReadonlyArray<R>, counter: (row: R) => number): ReadonlyArray<number> => {
  const rows = distinct(all)
  return rows.slice(1).map((row, i) => {
    const before = rows[i] ?? row
    const seconds = between(before, row) / 1000
    const grown = counter(row) < counter(before) ? counter(row) : counter(row) - counter(before)
    return seconds > 0 ? grown / seconds : Number.NaN
  })
}

/**
 * All requests that a node counts. Go servers do not count adds.
 *
 * @category functions
 * @since 0.1.0
 */
export const requests = (row: WatchdogMetrics): number =>
  Math.max(
    row.TotalRequests,
    row.GetRequests + row.PutRequests + row.AddRequests + row.DeleteRequests + row.FlushRequests
  )

/**
 * The share of gets that found a value, from 0 to 1, between the last two rows; `NaN` if there were no gets.
 *
 * @category functions
 * @since 0.1.0
 */
export const hitRate = (rows: ReadonlyArray<WatchdogMetrics>): number => {
  const gets = rates(rows, (row) => row.GetRequests).at(-1) ?? Number.NaN
  const misses = rates(rows, (row) => row.CacheMiss).at(-1) ?? Number.NaN
  return gets > 0 ? Math.max(0, 1 - misses / gets) : Number.NaN
}

/**
 * Milliseconds between the last two rows with different times; `NaN` if there are fewer than two.
 *
 * @category functions
 * @since 0.1.0
 */
export const period = (rows: ReadonlyArray<Row>): number => {
  const [before, last] = distinct(rows).slice(-2)
  return before === undefined || last === undefined ? Number.NaN : between(before, last)
}

/**
 * The age of the last row in milliseconds: `now`, in epoch milliseconds, minus the row's time by the server's clock.
 * `NaN` if that time is unknown.
 *
 * @category functions
 * @since 0.1.0
 */
export const age = (rows: ReadonlyArray<Row>, now: number): number => now - Date.parse(rows.at(-1)?.Timestamp ?? "")
