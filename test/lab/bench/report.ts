/** Turns samples into tables. */

import { Array as Arr, Number as Num } from "effect"
import type { Sample } from "./load.js"
import type { BurstResult, MemoryResult, MillionResult, RingRow, StalledResult, StartupResult } from "./micro.js"

/** The results of one contender in one scenario. */
export interface Row {
  readonly contender: string
  readonly label: string
  /** One per round; empty if the contender is missing. */
  readonly samples: ReadonlyArray<Sample>
  /** What is not installed, if anything. */
  readonly missing?: string
}

/** The results of one scenario. */
export interface Result {
  readonly name: string
  readonly title: string
  readonly rows: ReadonlyArray<Row>
}

/** All measurements. */
export interface Report {
  readonly results: ReadonlyArray<Result>
  readonly ring?: ReadonlyArray<RingRow>
  readonly memory?: MemoryResult
  readonly startup?: StartupResult
  readonly bursts?: ReadonlyArray<Burst>
  readonly million?: Million
  readonly stalled?: ReadonlyArray<Stalled>
}

/** The result of a node with a million entries, with how long it took to start with them. */
export interface Million extends MillionResult {
  readonly readSeconds: number
  /** How long the disk takes for as many bytes as the snapshot has. */
  readonly diskSeconds: number
}

/** The result of a burst of puts, with where its nodes ran. */
export interface Burst extends BurstResult {
  readonly nodes: string
}

/** The result of `puts` puts to a node that does not read. */
export interface Stalled extends StalledResult {
  readonly puts: number
}

export const median = (values: ReadonlyArray<number>): number => {
  const sorted = [...values].sort((a, b) => a - b)
  const middle = sorted.length / 2
  return ((sorted[Math.ceil(middle) - 1] ?? Number.NaN) + (sorted[Math.floor(middle)] ?? Number.NaN)) / 2
}

/** The median of each measure. */
export const summary = ({ samples }: Row): Sample => {
  const of = (measure: keyof Sample) => median(samples.map((sample) => sample[measure]))
  return { opsPerSecond: of("opsPerSecond"), cpuMicros: of("cpuMicros"), p50: of("p50"), p99: of("p99") }
}

/** The median of the rounds' ratios, or undefined if either has no rounds. */
const ratio = ({ rows }: Result, contender: string, to: string, measure: keyof Sample): number | undefined => {
  const [own = [], other = []] = [contender, to].map((name) => rows.find((row) => row.contender === name)?.samples)
  const ratios = Arr.zipWith(own, other, (a, b) => a[measure] / b[measure])
  return ratios.length === 0 ? undefined : median(ratios)
}

const megabytes = (bytes: number | undefined) => (bytes === undefined ? undefined : bytes / 1e6)

const grouped = (value: number) => Math.round(value).toLocaleString("en-US")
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
export const resultTable = (result: Result): string => {
  const names = result.rows.map(({ contender }) => contender)
  const known = ["undici", "plain"].filter((name) => names.includes(name))
  const references = known.length > 0 ? known : names.slice(0, 1)
  const main = references[0] ?? ""
  return table([
    ["", "ops/s", "p50 µs", "p99 µs", "CPU µs/op", ...references.map((name) => `× ${name}`), `CPU ÷ ${main}`],
    ...result.rows.map((row) => {
      if (row.missing !== undefined) return [row.label, `missing: ${row.missing}`]
      const { cpuMicros, opsPerSecond, p50, p99 } = summary(row)
      const to = (name: string, measure: keyof Sample) => shown(ratio(result, row.contender, name, measure), 2)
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
export const comparisonTable = ({ rows }: Result, rounds: number): string =>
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

export const ringTable = (rows: ReadonlyArray<RingRow>): string =>
  table([
    ["nodes × replicas", "lookup ns", "without the Option", "make ms"],
    ...rows.map(({ lookupNanos, makeMillis, nodes, ownerNanos, replicas }) => [
      `${grouped(nodes)} × ${replicas}`,
      shown(lookupNanos, 0),
      shown(ownerNanos, 0),
      shown(makeMillis, 1)
    ])
  ])

export const memoryTable = (memory: MemoryResult): string => {
  const kib = (bytes: number) => `${shown(bytes / 1024, 1)} KiB`
  return table([
    ["memory", ""],
    ["an idle client", kib(memory.idleClientBytes)],
    ["an idle client with a connection", kib(memory.connectedClientBytes)],
    ["10,000 gets in flight", kib(memory.commandsInFlightBytes)],
    ["10,000 of undici's requests in flight", kib(memory.undiciInFlightBytes)],
    ["getMany of 100,000 keys at its peak, above the values", kib(memory.manyKeysBytes)]
  ])
}

export const startupTable = (startup: StartupResult): string =>
  table([
    ["start-up, ms", ""],
    ["import of effect", shown(startup.importEffectMillis, 0)],
    ["import of effect-ghostdb, after it", shown(startup.importMillis, 0)],
    ["GhostDBLive, the first one", shown(startup.firstLayerMillis, 1)],
    ["the first get, connecting and handshake included", shown(startup.firstGetMillis, 1)],
    ["GhostDBLive, later ones, built and closed", shown(startup.layerMillis, 2)]
  ])

export const burstTable = (bursts: ReadonlyArray<Burst>): string =>
  table([
    ["20,000 puts of 1 KiB at once", "failures", "dead nodes", "time ÷ 64 at a time", "Effect alone"],
    ...bursts.map(({ bareRatio, dead, failures, nodes, ratio }) => [
      nodes,
      grouped(failures),
      grouped(dead),
      shown(ratio, 2),
      shown(bareRatio, 2)
    ])
  ])

export const millionTable = (million: Million): string =>
  table([
    ["a node with a million entries of 1 KB, which writes snapshots", ""],
    ["entries", grouped(million.entries)],
    ["memory of its process, of the data", shown(million.memoryRatio, 2)],
    ["requests/s, a fifth of them puts, 16 at a time", grouped(million.requestsPerSecond)],
    ["p99, ms", shown(million.p99Millis, 1)],
    ["the longest, ms", shown(million.longestMillis, 1)],
    ["writing the snapshot, s", shown(million.writeSeconds, 1)],
    ["the disk alone, for as many bytes, s", shown(million.diskSeconds, 1)],
    ["starting from it, s", shown(million.readSeconds, 1)]
  ])

export const stalledTable = (rows: ReadonlyArray<Stalled>): string =>
  table([
    [
      "puts of 10 KiB to a node that does not read, in a heap of 2 GB",
      "answered",
      "until all have ended, s",
      "at its peak, above the values, MB"
    ],
    ...rows.map(({ answered, bytesAboveValues, puts, seconds }) => [
      grouped(puts),
      grouped(answered),
      shown(seconds, 1),
      shown(megabytes(bytesAboveValues), 0)
    ])
  ])
