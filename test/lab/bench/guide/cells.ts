/** The cells and the comparison that the tables of calls and of reads have in common. */
import { median, table } from "../report.ts"
import { figureOf, type Generation, type Measured, type Result, ratiosOf } from "./measure.ts"

/** What a part of the benchmark prints, in Markdown. */
export interface Tables {
  /** The table that the documents have. */
  readonly ofPage: string
  readonly more: ReadonlyArray<string>
}

export const shown = (value: number): string =>
  value >= 100 ? Math.round(value).toLocaleString("en-US") : value.toFixed(value >= 10 ? 0 : value >= 2 ? 1 : 2)

export const tripsOf = (result: Result): string => String(figureOf(result, "trips"))

/** The CPU microseconds of PostgreSQL and of Redis. A fraction of one would only show a server's background work. */
export const serversOf = (result: Result): ReadonlyArray<string> =>
  (["postgres", "redis"] as const).map((figure) => Math.round(figureOf(result, figure)).toLocaleString("en-US"))

/** The headings of {@link driftsOf}. */
export const driftHeadings = ["later ÷ earlier rounds, 1 caller", "the same, 64 callers"]

/** The CPU time of the later half of the rounds, divided by that of the earlier half. It is near 1 in a warm process. */
export const driftsOf = ({ generations }: Result): ReadonlyArray<string> =>
  (["alone", "micros"] as const).map((figure) => {
    const drifts = generations.map(({ [figure]: rounds }) => {
      const half = Math.ceil(rounds.length / 2)
      return median(rounds.slice(-half)) / median(rounds.slice(0, half))
    })
    return shown(median(drifts))
  })

/** The median of the rounds' ratios. */
export const ratioOf = (one: Result, other: Result, figure: keyof Generation = "micros"): string =>
  shown(median(ratiosOf(one, other, figure).flat()))

/** This package's CPU time divided by a library's, with that library's round trips if they differ. */
export const besideOf = ({ beside, own }: Measured, library: string): string => {
  const other = beside.find(({ name }) => name === library)
  if (other === undefined) return ""
  const trips = tripsOf(other)
  return `${ratioOf(own, other)}${trips === tripsOf(own) ? "" : ` (${trips} ${trips === "1" ? "trip" : "trips"})`}`
}

/** The table of rows that another checkout has run too, if there is one. `more` are further figures, by their headings. */
export const comparison = (
  rows: ReadonlyArray<Measured>,
  more: Readonly<Record<string, (row: Measured["row"]) => keyof Generation | undefined>> = {}
): ReadonlyArray<string> => {
  const lines = rows.flatMap(({ other, own, row }) => {
    if (other === undefined) return []
    const generations = ratiosOf(own, other, "micros").map(median)
    const range = `${shown(Math.min(...generations))} to ${shown(Math.max(...generations))}`
    const ratios = Object.values(more).map((of) => {
      const figure = of(row)
      return figure === undefined ? "" : ratioOf(own, other, figure)
    })
    return [[row.label, tripsOf(own), tripsOf(other), ratioOf(own, other), range, ...ratios]]
  })
  const headings = [
    "÷ the other checkout",
    "round trips",
    "the other's",
    "process CPU",
    "by generation",
    ...Object.keys(more)
  ]
  return lines.length === 0 ? [] : [table([headings, ...lines])]
}
