/** Compares what the workers have read with what the database has committed. */
import * as Alarms from "../fresh/alarms.ts"
import { type Event, forgotten, type Row } from "./events.ts"

export interface Verdict {
  /** All reads, in transactions and outside. */
  readonly reads: number
  /** The sum of the next four. */
  readonly wrong: number
  /** Reads outside a transaction that got a row which was not committed. */
  readonly uncommitted: number
  /** Reads outside a transaction that began after a write was over, and got what it had replaced. */
  readonly old: number
  /** Reads in a transaction that missed its own write, or were not from its snapshot. */
  readonly inside: number
  /** Reads that got an old row although its note was gone from the outbox. No grace applies to them. */
  readonly lost: number
  /** Old reads within the mode's grace. */
  readonly late: number
  /** How long after a write the last old or late read began, in milliseconds. */
  readonly latest: number
  readonly hits: number
  readonly loads: number
  readonly deploys: number
  readonly commits: number
  /** How often each failure or warning occurred. */
  readonly troubles: Readonly<Record<string, number>>
}

/** For each row and version, the earliest time at which a later version is known to have been committed. */
const timesOfReplacement = (
  events: ReadonlyArray<Event>,
  commits: ReadonlyMap<string, Row>,
  by: "ended" | "drained"
) => {
  const byRow = new Map<number, Array<number>>()
  for (const event of events) {
    if (event.kind !== by) continue
    const row = commits.get(event.token)
    if (row === undefined) continue
    const times = byRow.get(row.id) ?? []
    byRow.set(row.id, times)
    for (let version = row.version - 1; version >= 0 && (times[version] ?? Infinity) > event.at; version--) {
      times[version] = event.at
    }
  }
  return ({ id, version }: Row) => byRow.get(id)?.[version] ?? Infinity
}

/** `committed` has every version of every row. It must have been read after the last of the events. */
export const judge = (events: ReadonlyArray<Event>, committed: ReadonlyArray<Row>, grace = 0): Verdict => {
  const commits = new Map(committed.map((row) => [row.token, row]))
  const invalidated = new Map([...commits].filter(([token]) => !token.startsWith(forgotten)))
  const replacedAt = timesOfReplacement(events, invalidated, "ended")
  const drainedAt = timesOfReplacement(events, invalidated, "drained")
  const counts = {
    reads: 0,
    uncommitted: 0,
    old: 0,
    inside: 0,
    lost: 0,
    late: 0,
    latest: 0,
    hits: 0,
    loads: 0,
    deploys: 0
  }
  const troubles: Record<string, number> = {}
  for (const event of events) {
    if (event.kind === "load") counts.loads++
    else if (event.kind === "deploy") counts.deploys++
    else if (event.kind === "hit") counts.hits++
    else if (event.kind === "trouble") troubles[event.what] = (troubles[event.what] ?? 0) + 1
    else if (event.kind === "inside") {
      counts.reads++
      if (!event.isRight) counts.inside++
    } else if (event.kind === "read") {
      counts.reads++
      const lateness = event.began - replacedAt(event.row)
      if (!commits.has(event.row.token)) counts.uncommitted++
      else if (event.began > drainedAt(event.row)) counts.lost++
      else if (lateness > 0) {
        counts[lateness > grace ? "old" : "late"]++
        counts.latest = Math.max(counts.latest, Math.ceil(lateness))
      }
    }
  }
  const wrong = counts.uncommitted + counts.old + counts.inside + counts.lost
  return { ...counts, wrong, commits: committed.filter(({ version }) => version > 0).length, troubles }
}

/** Holds the alarms of audits against the commits, which must be in the order of their versions. */
export const judgeAudits = (events: ReadonlyArray<Event>, committed: ReadonlyArray<Row>) => {
  const replacedAt = timesOfReplacement(events, new Map(committed.map((row) => [row.token, row])), "ended")
  const changes = committed.map(
    (row): Alarms.Change => ({
      key: row.id,
      at: replacedAt({ ...row, version: row.version - 1 }),
      invalidation: row.token.startsWith(forgotten) ? "forgotten" : "sent"
    })
  )
  const alarms = events.flatMap((event) => (event.kind === "alarm" ? [event.alarm] : []))
  const audited = events.reduce((sum, event) => sum + (event.kind === "audited" ? event.count : 0), 0)
  return { audited, ...Alarms.judge(alarms, changes) }
}
