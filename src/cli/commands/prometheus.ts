/**
 * Formats the nodes' latest metrics, and the statistics of stores, in Prometheus' text format. Pure. A node's samples
 * are called rows: GhostDB's `watchdog` rows count requests, and its `snitch` rows measure the process's memory.
 */

import { missReasons, notStoredReasons } from "../../cache/stats/Reasons.ts"
import type { Report, ReportedStore } from "../../cache/stats/StatsReports.ts"
import { requests } from "../../client/operator/Rates.ts"
import type { SnitchMetrics, WatchdogMetrics } from "../../core/model/Metrics.ts"
import * as Prometheus from "../../core/model/Prometheus.ts"

/** The metrics of one node; `rows` is undefined if it did not answer. */
export interface ScrapedNode {
  readonly node: string
  readonly rows:
    | {
        readonly snitch: ReadonlyArray<SnitchMetrics>
        readonly watchdog: ReadonlyArray<WatchdogMetrics>
        readonly entries: number | undefined
      }
    | undefined
}

type Reader = (node: ScrapedNode) => number | undefined

const watchdog =
  (value: (row: WatchdogMetrics) => number | undefined): Reader =>
  ({ rows }) => {
    const row = rows?.watchdog.at(-1)
    return row === undefined ? undefined : value(row)
  }

/** Reads a counter that GhostDB's Go servers do not record. They are recognized by a `TotalRequests` of 0. */
const extendedWatchdog = (value: (row: WatchdogMetrics) => number): Reader =>
  watchdog((row) => (row.TotalRequests > 0 ? value(row) : undefined))

const snitch =
  (value: (row: SnitchMetrics) => number): Reader =>
  ({ rows }) => {
    const row = rows?.snitch.at(-1)
    return row === undefined ? undefined : value(row)
  }

const readers: { readonly [Metric in Prometheus.NodeMetric]?: Reader } = {
  up: ({ rows }) => (rows === undefined ? 0 : 1),
  entries: ({ rows }) => rows?.entries,
  row_timestamp_seconds: ({ rows }) => {
    const millis = Date.parse((rows?.snitch.at(-1) ?? rows?.watchdog.at(-1))?.Timestamp ?? "")
    return Number.isNaN(millis) ? undefined : millis / 1000
  },
  requests_total: watchdog(requests),
  get_requests_total: watchdog((row) => row.GetRequests),
  put_requests_total: watchdog((row) => row.PutRequests),
  add_requests_total: extendedWatchdog((row) => row.AddRequests),
  delete_requests_total: watchdog((row) => row.DeleteRequests),
  flush_requests_total: watchdog((row) => row.FlushRequests),
  cache_misses_total: watchdog((row) => row.CacheMiss),
  stored_total: extendedWatchdog((row) => row.Stored),
  not_stored_total: watchdog((row) => row.NotStored),
  removed_total: extendedWatchdog((row) => row.Removed),
  not_found_total: watchdog((row) => row.NotFound),
  flushed_total: extendedWatchdog((row) => row.Flushed),
  flush_errors_total: watchdog((row) => row.ErrFlush),
  sys_bytes: snitch((row) => row.Sys),
  heap_alloc_bytes: snitch((row) => row.HeapAlloc),
  heap_sys_bytes: snitch((row) => row.HeapSys),
  heap_idle_bytes: snitch((row) => row.HeapIdle),
  heap_inuse_bytes: snitch((row) => row.HeapInuse),
  heap_released_bytes: snitch((row) => row.HeapReleased),
  stack_inuse_bytes: snitch((row) => row.StackInuse),
  next_gc_bytes: snitch((row) => row.NextGC),
  last_gc_timestamp_seconds: snitch((row) => row.LastGC / 1e9),
  goroutines: snitch((row) => row.NumGoroutine),
  heap_objects: snitch((row) => row.LiveObjects),
  alloc_bytes_total: snitch((row) => row.TotalAlloc),
  mallocs_total: snitch((row) => row.Mallocs),
  frees_total: snitch((row) => row.Frees),
  gc_total: snitch((row) => row.NumGC),
  gc_pause_seconds_total: snitch((row) => row.PauseTotalNs / 1e9)
}

/** Formats the nodes' metrics, without the last line feed. Metrics that no node has are left out. */
export const exposition = (nodes: ReadonlyArray<ScrapedNode>): string =>
  Prometheus.linesOfNodes((metric) => nodes.map((one) => [{ node: one.node }, readers[metric]?.(one)])).join("\n")

/** The time series of one metric for one store, each with its extra labels. */
type Series = ReadonlyArray<Prometheus.Sample>

const by = (label: string, counts: Readonly<Record<string, number>>): Series =>
  Object.entries(counts).map(([name, count]) => [{ [label]: name }, count])

/**
 * Reasons that `counts` lacks get a 0. A process reports only the reasons that have occurred, and Prometheus sees no
 * increase in the first sample of a series.
 */
const byReason = (all: ReadonlyArray<string>, counts: Readonly<Record<string, number>>): Series =>
  by("reason", { ...Object.fromEntries(all.map((reason) => [reason, 0])), ...counts })

const ofStores: ReadonlyArray<readonly [name: string, help: string, value: (store: ReportedStore) => Series | number]> =
  [
    ["hits", "Keys that were answered from the cache.", (store) => store.hits],
    ["misses", "Keys whose caller waited for a load.", (store) => store.misses],
    ["loads", "Keys that were loaded.", (store) => store.loads],
    ["load_time_seconds", "Seconds that loads took.", (store) => store.loadMillis / 1000],
    ["time_saved_seconds", "Seconds of loading that hits have saved.", (store) => store.savedMillis / 1000],
    // The next two are aliases without a unit, for dashboards that were made for exporters that add none.
    ["load_time", "The same as load_time_seconds.", (store) => store.loadMillis / 1000],
    ["time_saved", "The same as time_saved_seconds.", (store) => store.savedMillis / 1000],
    ["reloads", "Loads that replaced a value because of its age.", (store) => store.reloads],
    ["unchanged", "Reloads that found the same value.", (store) => store.unchanged],
    ["audited", "Hits that were compared with a fresh load.", (store) => store.audited],
    ["outdated", "Entries that an audit has found outdated.", (store) => store.outdated],
    ["failed_audits", "Entries whose audits' loads have failed.", (store) => store.failedAudits],
    [
      "gets",
      "Keys of reads that load nothing.",
      (store) => by("outcome", { hit: store.getHits, miss: store.getMisses })
    ],
    ["miss_reasons", "Keys that were missed.", (store) => byReason(missReasons, store.missReasons)],
    ["not_stored", "Keys whose loads have left no entry.", (store) => byReason(notStoredReasons, store.notStored)]
  ]

/**
 * The stores' statistics get the names that OpenTelemetry gives the client's own metrics in Prometheus. Each process
 * has its own series, because a sum would fall when a process ends.
 */
export const storeExposition = (reports: ReadonlyArray<Report>): string =>
  ofStores
    .flatMap(([what, help, value]) => {
      const samples = reports.flatMap(({ process, stores }) =>
        stores.flatMap((one): Series => {
          const [base, found] = [{ store: one.store, process }, value(one)]
          return typeof found === "number"
            ? [[base, found]]
            : found.map(([more, count]) => [{ ...base, ...more }, count])
        })
      )
      return Prometheus.lines(`ghostdb_client_store_${what}_total`, "counter", help, samples)
    })
    .join("\n")
