/** What the paced run counts in each minute, and what must hold for those minutes. */
import type { Heap, Report } from "./user.js"

export class Counts {
  reads = 0
  loads = 0
  nearHits = 0
  errors = 0

  add({ errors, loads, nearHits, reads }: Report): void {
    this.reads += reads.length
    this.loads += loads
    this.nearHits += nearHits
    this.errors += errors.length
  }

  /** The share of reads that cost the source nothing, in percent. Reloads in the background count as loads. */
  get hitRate(): number {
    return this.reads === 0 ? 0 : 100 * (1 - this.loads / this.reads)
  }

  /** The keys that near caches have answered, tag versions included, for 100 reads of all programs. */
  get nearRate(): number {
    return this.reads === 0 ? 0 : (100 * this.nearHits) / this.reads
  }
}

export interface Minute {
  readonly number: number
  readonly trouble: string
  readonly whole: Counts
  /** These are the counts of its calm end. */
  readonly end: Counts
  readonly heaps: ReadonlyArray<Heap>
  /** The old reads since the start. */
  readonly old: number
  /** The machine's load average. */
  readonly load: number
}

/** A hit rate has returned if it is at most so many points below that before the troubles. */
const tolerance = 5

/** A heap has levelled off if it grows by less than this, in megabytes a minute. A shorter run is still warming up. */
const [maxGrowth, minMinutes] = [0.02, 20]

const columns = [
  "minute",
  "cache",
  "trouble        ",
  "reads",
  "hit %",
  "at end",
  "near at end",
  "errors",
  "old",
  "load"
]

export const heading = `${columns.join("  ")}  heaps: objects + code, MB`

export const rowOf = (name: string, { end, heaps, load, number, old, trouble, whole }: Minute): string => {
  const rates = [whole.hitRate, end.hitRate, end.nearRate].map((rate) => rate.toFixed(1))
  const cells = [number, name, trouble.padEnd(15), whole.reads, ...rates, whole.errors, old, load.toFixed(0)]
  const sizes = heaps.map(({ code, objects }) => `${objects.toFixed(2)} + ${code.toFixed(2)}`)
  return [...cells.map((cell, at) => `${cell}`.padStart(columns[at]?.length ?? 0)), ...sizes].join("  ")
}

/** The median slope between any two values, which outliers do not move: Effect's table of fibers grows and shrinks. */
const slopeOf = (values: ReadonlyArray<number>): number => {
  const slopes = values.flatMap((from, at) => values.slice(at + 1).map((to, steps) => (to - from) / (steps + 1)))
  return slopes.sort((a, b) => a - b)[slopes.length >> 1] ?? 0
}

/** By how many megabytes a minute the objects of each program have grown in the second half of the run. */
export const growthOf = (minutes: ReadonlyArray<Minute>): ReadonlyArray<number> => {
  const last = minutes.slice(minutes.length >> 1)
  return (last[0]?.heaps ?? []).map((_, me) => slopeOf(last.map(({ heaps }) => heaps[me]?.objects ?? 0)))
}

export const problemsOf = (minutes: ReadonlyArray<Minute>): ReadonlyArray<string> => {
  const [, before, ...troubled] = minutes
  if (before === undefined || before.end.hitRate < 90 || before.end.nearRate === 0) {
    return ["the cache was of little use even before the troubles"]
  }
  const problems: Array<string> = []
  for (const { end, number, trouble } of troubled) {
    const at = `at the end of minute ${number} (${trouble})`
    if (end.hitRate < before.end.hitRate - tolerance)
      problems.push(`the hit rate was ${end.hitRate.toFixed(1)} % ${at}`)
    if (end.nearRate < before.end.nearRate / 2) problems.push(`the near cache was not back ${at}`)
    if (end.errors > 0) problems.push(`${end.errors} commands failed ${at}`)
  }
  for (const [me, growth] of growthOf(minutes).entries()) {
    if (minutes.length >= minMinutes && growth >= maxGrowth) problems.push(`the heap of program ${me} keeps growing`)
  }
  return problems
}
