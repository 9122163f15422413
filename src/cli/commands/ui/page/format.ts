/** How the page writes numbers. Pure. */
import type { Known } from "../../../reports/MonitorSnapshot.ts"
import type { RecentGets } from "../wire.ts"

export const count = (value: Known): string => (value === null ? "–" : Math.round(value).toLocaleString("en-US"))

const compact = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 })

/** A count for a narrow column: from 100,000 on, it is rounded to three digits, as in `1.25M`. */
export const shortCount = (value: Known): string =>
  value === null || value < 100_000 ? count(value) : compact.format(value)

export const millis = (value: Known): string =>
  value === null
    ? "–"
    : value < 1
      ? `${Math.round(value * 1000)} µs`
      : value < 100
        ? `${value.toFixed(1)} ms`
        : value < 1000
          ? `${Math.round(value)} ms`
          : `${(value / 1000).toFixed(1)} s`

const units = ["B", "KiB", "MiB", "GiB", "TiB"] as const

export const bytes = (value: Known): string => {
  if (value === null) return "–"
  const power = value < 1024 ? 0 : Math.min(Math.floor(Math.log2(value) / 10), units.length - 1)
  return `${(value / 1024 ** power).toFixed(power === 0 ? 0 : 1)} ${units[power]}`
}

/** A time span in its two largest units, given in milliseconds. */
export const duration = (value: number): string => {
  const seconds = Math.max(0, Math.floor(value / 1000))
  if (seconds < 60) return `${seconds} s`
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ${seconds % 60} s`
  if (seconds < 86400) return `${Math.floor(seconds / 3600)} h ${Math.floor((seconds % 3600) / 60)} min`
  return `${Math.floor(seconds / 86400)} d ${Math.floor((seconds % 86400) / 3600)} h`
}

/** If a period has ended more than this many milliseconds ago, its text says when it ended. */
const recently = 10_000

/** The period that the nodes' gets were counted in, such as `in the last 60 seconds`. */
export const period = ({ period, until }: RecentGets, now: number): string => {
  const end = now - until > recently ? `until ${new Date(until).toLocaleTimeString()}` : undefined
  if (period === null) return end === undefined ? "since the nodes' start" : `from the nodes' start ${end}`
  const span = period < 120_000 ? `${Math.round(period / 1000)} seconds` : `${Math.round(period / 60_000)} minutes`
  return end === undefined ? `in the last ${span}` : `in the ${span} ${end}`
}

export const share = (value: number): string => `${(value * 100).toFixed(1)} %`
