/**
 * The metrics of a node: counts of its requests and their outcomes, and a history with one sample (a row) for each
 * interval.
 */

import { type NodeCommand, nodeCommands } from "./ServerDialect.ts"

/**
 * How many requests of each command a node has had since it was made or last reset.
 *
 * @category models
 * @since 0.1.0
 */
export type CommandCounts = { readonly [Command in NodeCommand | "unknown"]: number }

export type CommandOutcome = "miss" | "stored" | "notStored" | "removed" | "notFound" | "flushed" | "notFlushed"

export type OutcomeCounts = { readonly [Name in CommandOutcome]: number }

export interface NodeMetricsOptions {
  /** Milliseconds between two rows. */
  readonly interval: number
  /** How many of the latest rows of each kind are kept. */
  readonly history: number
  /** Leaves at 0 what GhostDB's Go servers fail to record. */
  readonly emulateQuirks: boolean
  /** The time of the start, in milliseconds since the epoch. */
  readonly now: number
}

export interface NodeMetrics {
  readonly commandCounts: () => CommandCounts
  readonly outcomeCounts: () => OutcomeCounts
  readonly count: (command: NodeCommand | undefined) => void
  /** Undoes `count`, for a request that must not show in the metrics. */
  readonly discount: (command: NodeCommand) => void
  readonly record: (outcome: CommandOutcome) => void
  /**
   * Adds the rows that are due. No request arrived since the last call, so the counters are correct for each row's
   * time.
   */
  readonly recordDue: (now: number) => void
  /** The JSON text of the rows of system metrics, `null` without any. */
  readonly systemRows: () => string
  /** The JSON text of the rows of application metrics, `null` without any. */
  readonly applicationRows: () => string
  readonly reset: (now: number) => void
}

type Mutable<A> = { -readonly [Name in keyof A]: A[Name] }

const zeroCounts = (): Mutable<CommandCounts> =>
  // The cast is safe, because the object gets a count for each command.
  Object.fromEntries([...nodeCommands, "unknown"].map((name) => [name, 0])) as Mutable<CommandCounts>

const zeroOutcomes = (): Mutable<OutcomeCounts> => ({
  miss: 0,
  stored: 0,
  notStored: 0,
  removed: 0,
  notFound: 0,
  flushed: 0,
  notFlushed: 0
})

const timestamp = (nowMillis: number): string => `${new Date(nowMillis).toISOString().slice(0, 19)}Z`

/** What a process takes, in bytes. */
export interface MemoryUsage {
  readonly rss: number
  readonly heapTotal: number
  readonly heapUsed: number
}

/**
 * Reads the memory usage of the process. Returns undefined if the runtime has no such figures, or cannot read them: it
 * opens a file for that, and may have too many open.
 */
export const memoryUsage = (): MemoryUsage | undefined => {
  try {
    return globalThis.process?.memoryUsage?.()
  } catch {
    return undefined
  }
}

/** Go's metrics, as far as a JavaScript runtime has them; the others are 0. */
const systemRow = () => {
  const memory = memoryUsage()
  const used = memory?.heapUsed ?? 0
  const total = memory?.heapTotal ?? 0
  return (time: number): string =>
    JSON.stringify({
      Timestamp: timestamp(time),
      Alloc: used,
      TotalAlloc: used,
      Sys: memory?.rss ?? 0,
      Lookups: 0,
      Mallocs: 0,
      Frees: 0,
      LiveObjects: 0,
      HeapAlloc: used,
      HeapSys: total,
      HeapIdle: Math.max(0, total - used),
      HeapInuse: used,
      HeapReleased: 0,
      StackInuse: 0,
      StackSys: 0,
      GCSys: 0,
      NextGC: 0,
      LastGC: 0,
      PauseTotalNs: 0,
      NumGC: 0,
      NumGoroutine: 0
    })
}

const applicationRow =
  (counts: CommandCounts, outcomes: OutcomeCounts, emulateQuirks: boolean) =>
  (time: number): string =>
    JSON.stringify({
      Timestamp: timestamp(time),
      TotalRequests: emulateQuirks ? 0 : counts.get + counts.put + counts.add + counts.delete + counts.flush,
      GetRequests: counts.get,
      PutRequests: counts.put,
      AddRequests: emulateQuirks ? 0 : counts.add,
      DeleteRequests: counts.delete,
      FlushRequests: counts.flush,
      CacheMiss: outcomes.miss,
      Stored: emulateQuirks ? 0 : outcomes.stored,
      NotStored: outcomes.notStored,
      Removed: emulateQuirks ? 0 : outcomes.removed,
      NotFound: outcomes.notFound,
      Flushed: emulateQuirks ? 0 : outcomes.flushed,
      ErrFlush: outcomes.notFlushed
    })

/** Go writes a list that nothing was ever added to as `null`. */
const rowsText = (rows: ReadonlyArray<string>): string => (rows.length === 0 ? "null" : `[${rows.join(",")}]`)

export const make = ({ emulateQuirks, history, interval, now }: NodeMetricsOptions): NodeMetrics => {
  let counts = zeroCounts()
  let outcomes = zeroOutcomes()
  let systemRows: ReadonlyArray<string> = []
  let applicationRows: ReadonlyArray<string> = []
  let nextRow = now + interval

  return {
    commandCounts: () => ({ ...counts }),
    outcomeCounts: () => ({ ...outcomes }),
    count: (command) => {
      counts[command ?? "unknown"]++
    },
    discount: (command) => {
      counts[command]--
    },
    record: (outcome) => {
      outcomes[outcome]++
    },
    recordDue: (now) => {
      // The clock was set back, so the schedule restarts. Otherwise there would be no rows until the clock had caught
      // up.
      if (now < nextRow - interval) nextRow = now + interval
      if (now < nextRow) return
      const due = Math.floor((now - nextRow) / interval) + 1
      const kept = Math.min(due, history)
      const times = Array.from({ length: kept }, (_, i) => nextRow + (due - kept + i) * interval)
      systemRows = [...systemRows, ...times.map(systemRow())].slice(-history)
      applicationRows = [...applicationRows, ...times.map(applicationRow(counts, outcomes, emulateQuirks))].slice(
        -history
      )
      nextRow += due * interval
    },
    systemRows: () => rowsText(systemRows),
    applicationRows: () => rowsText(applicationRows),
    reset: (now) => {
      counts = zeroCounts()
      outcomes = zeroOutcomes()
      systemRows = []
      applicationRows = []
      nextRow = now + interval
    }
  }
}
