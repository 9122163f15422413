/** Counts the hits and misses of the nodes' last minute, without the reads of `ghostdb ui` itself. Pure. */
import * as Monitor from "../../../client/operator/Monitor.ts"
import type { WatchdogMetrics } from "../../../core/model/Metrics.ts"
import type { OwnRead } from "./ownReads.ts"
import type { RecentGets } from "./wire.ts"

/** The shortest period, in milliseconds. It is longer if a node samples its counters (a "row") less often. */
const minPeriod = 60_000

/** A row's timestamp is cut off to whole seconds, so the row may count reads that are this much later. */
const precision = 1000

const timeOf = ({ Timestamp }: WatchdogMetrics): number => Date.parse(Timestamp)

const ofNode = (node: string, rows: ReadonlyArray<WatchdogMetrics>, own: ReadonlyArray<OwnRead>) => {
  const times = rows.map(timeOf)
  const until = times.at(-1) ?? Number.NaN
  if (Number.isNaN(until)) return []
  // Rows count from the node's start. So without a row from before the period, the node's whole life is the period.
  const base = times.findLastIndex((time) => time <= until - minPeriod)
  const since = times[base]
  let [gets, misses] = [0, 0]
  for (const [at, row] of rows.entries()) {
    if (at <= base) continue
    const last = rows[at - 1]
    // A counter that has fallen shows a restart, after which it has counted from 0.
    const before = last !== undefined && last.GetRequests <= row.GetRequests ? last : { GetRequests: 0, CacheMiss: 0 }
    gets += row.GetRequests - before.GetRequests
    misses += row.CacheMiss - before.CacheMiss
  }
  const from = since ?? (times[0] ?? until) - (Monitor.Rates.period(rows) || Infinity)
  const counted = own.filter(({ at }) => at >= from && at < until + precision)
  const ownHits = counted.filter(({ isHit }) => isHit).length
  return {
    node,
    hits: Math.max(gets - misses - ownHits, 0),
    misses: Math.max(misses - (counted.length - ownHits), 0),
    until,
    period: since === undefined ? undefined : until - since
  }
}

/** The gets of the nodes that are not dead. It is null while none of them has recorded its metrics. */
export const recentGets = (
  state: Monitor.MonitorState,
  ownReadsOn: (node: string) => ReadonlyArray<OwnRead>
): RecentGets | null => {
  const all = [...state.nodes.values()].flatMap(({ node, status, watchdog }) =>
    status === "dead" ? [] : ofNode(node, watchdog, ownReadsOn(node))
  )
  if (all.length === 0) return null
  const periods = all.flatMap(({ period }) => period ?? [])
  return {
    nodes: all.map(({ hits, misses, node }) => ({ node, hits, misses })),
    period: periods.length === 0 ? null : Math.max(...periods),
    until: Math.max(...all.map(({ until }) => until))
  }
}
