/** Turns samples into tables. */

import { Array as Arr, Number as Num } from "effect"
import type { Sample } from "./load.ts"

/** The results of one contender in one scenario. */
export interface Row {
  readonly contender: string
  readonly label: string
  /** One per round; empty if the contender is missing. */
  readonly samples: ReadonlyArray<Sample>
  /** What is not installed, if anything. */
  readonly missing: string | undefined
}

export const median = (values: ReadonlyArray<number>): number => {
  const sorted = [...values].sort((a, b) => a - b)
  const middle = sorted.length / 2
  return ((sorted[Math.ceil(middle) - 1] ?? Number.NaN) + (sorted[Math.floor(middle)] ?? Number.NaN)) / 2
}

/** The median of each measure. */
const summary = ({ samples }: Row): Sample => {
  const of = (measure: keyof Sample) => median(samples.map((sample) => sample[measure]))
  return { opsPerSecond: of("opsPerSecond"), cpuMicros: of("cpuMicros"), p50: of("p50"), p99: of("p99") }
}

/** The median of the rounds' ratios, or undefined if either has no rounds. */
const ratio = (rows: ReadonlyArray<Row>, contender: string, to: string, measure: keyof Sample): number | undefined => {
  const [own = [], other = []] = [contender, to].map((name) => rows.find((row) => row.contender === name)?.samples)
  const ratios = Arr.zipWith(own, other, (a, b) => a[measure] / b[measure])
  return ratios.length === 0 ? undefined : median(ratios)
}

export const grouped = (value: number) => Math.round(value).toLocaleString("en-US")
const shown = (value: number | undefined, digits: number) => (value === undefined ? "" : value.toFixed(digits))

/** A table with aligned columns: the first to the left, the others to the right. */
export const table = (lines: ReadonlyArray<ReadonlyArray<string>>): string => {
  const widths = (lines[0] ?? []).map((_, column) => Math.max(...lines.map((line) => line[column]?.length ?? 0)))
  const cells = lines.map((line) =>
    widths.map((width, column) => (column === 0 ? (line[0] ?? "").padEnd(width) : (line[column] ?? "").padStart(width)))
  )
  const rule = widths.map((width, column) => (column === 0 ? "-".repeat(width) : `${"-".repeat(width - 1)}:`))
  return [cells[0] ?? [], rule, ...cells.slice(1)].map((line) => `| ${line.join(" | ")} |`).join("\n")
}

/**
 * The table of a scenario, in Markdown, with ratios to undici and to the plain client, or else to the first contender.
 */
export const resultTable = (rows: ReadonlyArray<Row>): string => {
  const names = rows.map(({ contender }) => contender)
  const known = ["undici", "plain"].filter((name) => names.includes(name))
  const references = known.length > 0 ? known : names.slice(0, 1)
  const main = references[0] ?? ""
  return table([
    ["", "ops/s", "p50 µs", "p99 µs", "CPU µs/op", ...references.map((name) => `× ${name}`), `CPU ÷ ${main}`],
    ...rows.map((row) => {
      if (row.missing !== undefined) return [row.label, `missing: ${row.missing}`]
      const { cpuMicros, opsPerSecond, p50, p99 } = summary(row)
      const to = (name: string, measure: keyof Sample) => shown(ratio(rows, row.contender, name, measure), 2)
      return [
        row.label,
        grouped(opsPerSecond),
        ...[p50, p99].map((micros) => shown(micros, micros < 10 ? 1 : 0)),
        shown(cpuMicros, cpuMicros < 10 ? 2 : 1),
        ...references.map((name) => to(name, "opsPerSecond")),
        to(main, "cpuMicros")
      ]
    })
  ])
}

/** The mean, and its standard error if there are several values. */
const withError = (values: ReadonlyArray<number>): string => {
  const { length } = values
  const mean = Num.sumAll(values) / length
  const variance = Num.sumAll(values.map((value) => (value - mean) ** 2)) / (length - 1)
  return length < 2 ? shown(mean, 3) : `${shown(mean, 3)} ± ${shown(Math.sqrt(variance / length), 3)}`
}

/**
 * The table of a scenario in which each row is followed by that of another checkout. A generation counts as one
 * measurement, since its `rounds` share what the compiler has made of its processes.
 */
export const comparisonTable = (rows: ReadonlyArray<Row>, rounds: number): string =>
  table([
    ["", "CPU µs/op", "of the other", "CPU ÷ the other", "ops/s ÷ the other"],
    ...Arr.chunksOf(rows, 2).map(([own, other = own]) => {
      if (own.missing !== undefined) return [own.label, `missing: ${own.missing}`]
      const compared = (measure: keyof Sample) => {
        const ratios = Arr.zipWith(own.samples, other.samples, (a, b) => a[measure] / b[measure])
        return withError(Arr.chunksOf(ratios, rounds).map(median))
      }
      const micros = [own, other].map((row) => shown(summary(row).cpuMicros, 2))
      return [own.label, ...micros, compared("cpuMicros"), compared("opsPerSecond")]
    })
  ])
