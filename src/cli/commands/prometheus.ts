/** Formats the nodes' latest metrics, and the statistics of stores, in Prometheus' text format. Pure. */

import { missReasons, notStoredReasons } from "../../cache/stats/Reasons.ts"
import type { Report, ReportedStore } from "../../cache/stats/Reports.ts"
import { requests } from "../../client/operator/Rates.ts"
import type { SnitchMetrics, WatchdogMetrics } from "../../core/model/Metrics.ts"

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

interface Metric {
  readonly name: string
  readonly type: "counter" | "gauge"
  readonly help: string
  /** Undefined if the node does not report it. */
  readonly value: (metrics: ScrapedNode) => number | undefined
}

const watchdog =
  (value: (row: WatchdogMetrics) => number | undefined): Metric["value"] =>
  ({ rows }) => {
    const row = rows?.watchdog.at(-1)
    return row === undefined ? undefined : value(row)
  }

/**
 * Reads a counter that this package's nodes record, but the published GhostDB servers do not. Those servers are
 * recognized by a `TotalRequests` of 0, and give no value.
 */
const ownWatchdog = (value: (row: WatchdogMetrics) => number): Metric["value"] =>
  watchdog((row) => (row.TotalRequests > 0 ? value(row) : undefined))

const snitch =
  (value: (row: SnitchMetrics) => number): Metric["value"] =>
  ({ rows }) => {
    const row = rows?.snitch.at(-1)
    return row === undefined ? undefined : value(row)
  }

const counter = (name: string, help: string, value: Metric["value"]): Metric => ({ name, type: "counter", help, value })
const gauge = (name: string, help: string, value: Metric["value"]): Metric => ({ name, type: "gauge", help, value })

const metrics: ReadonlyArray<Metric> = [
  gauge("ghostdb_up", "Whether the node answers.", ({ rows }) => (rows === undefined ? 0 : 1)),
  gauge("ghostdb_entries", "Entries that the node holds.", ({ rows }) => rows?.entries),
  gauge("ghostdb_row_timestamp_seconds", "When the node recorded the row that these values come from.", ({ rows }) => {
    const millis = Date.parse((rows?.snitch.at(-1) ?? rows?.watchdog.at(-1))?.Timestamp ?? "")
    return Number.isNaN(millis) ? undefined : millis / 1000
  }),
  counter(
    "ghostdb_requests_total",
    "Gets, puts, deletes and flushes; adds on nodes of this package only. A put on a published server is also a delete.",
    watchdog(requests)
  ),
  counter(
    "ghostdb_get_requests_total",
    "Gets.",
    watchdog((row) => row.GetRequests)
  ),
  counter(
    "ghostdb_put_requests_total",
    "Puts.",
    watchdog((row) => row.PutRequests)
  ),
  counter(
    "ghostdb_add_requests_total",
    "Adds.",
    ownWatchdog((row) => row.AddRequests)
  ),
  counter(
    "ghostdb_delete_requests_total",
    "Deletes.",
    watchdog((row) => row.DeleteRequests)
  ),
  counter(
    "ghostdb_flush_requests_total",
    "Flushes.",
    watchdog((row) => row.FlushRequests)
  ),
  counter(
    "ghostdb_cache_misses_total",
    "Gets that found nothing.",
    watchdog((row) => row.CacheMiss)
  ),
  counter(
    "ghostdb_stored_total",
    "Puts and adds that stored.",
    ownWatchdog((row) => row.Stored)
  ),
  counter(
    "ghostdb_not_stored_total",
    "Adds refused because the key was there.",
    watchdog((row) => row.NotStored)
  ),
  counter(
    "ghostdb_removed_total",
    "Deletes that removed.",
    ownWatchdog((row) => row.Removed)
  ),
  counter(
    "ghostdb_not_found_total",
    "Deletes that found nothing.",
    watchdog((row) => row.NotFound)
  ),
  counter(
    "ghostdb_flushed_total",
    "Flushes that emptied the node.",
    ownWatchdog((row) => row.Flushed)
  ),
  counter(
    "ghostdb_flush_errors_total",
    "Flushes that failed.",
    watchdog((row) => row.ErrFlush)
  ),
  gauge(
    "ghostdb_sys_bytes",
    "Memory obtained from the operating system.",
    snitch((row) => row.Sys)
  ),
  gauge(
    "ghostdb_heap_alloc_bytes",
    "Live heap objects.",
    snitch((row) => row.HeapAlloc)
  ),
  gauge(
    "ghostdb_heap_sys_bytes",
    "Heap obtained from the operating system.",
    snitch((row) => row.HeapSys)
  ),
  gauge(
    "ghostdb_heap_idle_bytes",
    "Heap in unused spans.",
    snitch((row) => row.HeapIdle)
  ),
  gauge(
    "ghostdb_heap_inuse_bytes",
    "Heap in used spans.",
    snitch((row) => row.HeapInuse)
  ),
  gauge(
    "ghostdb_heap_released_bytes",
    "Heap returned to the operating system.",
    snitch((row) => row.HeapReleased)
  ),
  gauge(
    "ghostdb_stack_inuse_bytes",
    "Stack spans.",
    snitch((row) => row.StackInuse)
  ),
  gauge(
    "ghostdb_next_gc_bytes",
    "Heap size at which the next collection starts.",
    snitch((row) => row.NextGC)
  ),
  gauge(
    "ghostdb_last_gc_timestamp_seconds",
    "When the last collection ended.",
    snitch((row) => row.LastGC / 1e9)
  ),
  gauge(
    "ghostdb_goroutines",
    "Goroutines.",
    snitch((row) => row.NumGoroutine)
  ),
  gauge(
    "ghostdb_heap_objects",
    "Heap objects.",
    snitch((row) => row.LiveObjects)
  ),
  counter(
    "ghostdb_alloc_bytes_total",
    "Heap allocated since the start.",
    snitch((row) => row.TotalAlloc)
  ),
  counter(
    "ghostdb_mallocs_total",
    "Heap objects allocated since the start.",
    snitch((row) => row.Mallocs)
  ),
  counter(
    "ghostdb_frees_total",
    "Heap objects freed since the start.",
    snitch((row) => row.Frees)
  ),
  counter(
    "ghostdb_gc_total",
    "Collections since the start.",
    snitch((row) => row.NumGC)
  ),
  counter(
    "ghostdb_gc_pause_seconds_total",
    "Collection pauses since the start.",
    snitch((row) => row.PauseTotalNs / 1e9)
  )
]

const escapeLabel = (text: string): string => text.replace(/[\\"\n]/g, (one) => (one === "\n" ? "\\n" : `\\${one}`))

/** A number as Prometheus writes it. */
const numberText = (value: number): string =>
  Number.isFinite(value) || Number.isNaN(value) ? String(value) : value > 0 ? "+Inf" : "-Inf"

const family = (name: string, type: Metric["type"], help: string, samples: ReadonlyArray<string>) =>
  samples.length === 0 ? [] : [`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`, ...samples]

/**
 * Formats the nodes' metrics in Prometheus' text format, version 0.0.4, without the last line feed. Metrics that no
 * node has are left out.
 */
export const exposition = (nodes: ReadonlyArray<ScrapedNode>): string =>
  metrics
    .flatMap(({ help, name, type, value }) => {
      const samples = nodes.flatMap((one) => {
        const number = value(one)
        return number === undefined ? [] : [`${name}{node="${escapeLabel(one.node)}"} ${numberText(number)}`]
      })
      return family(name, type, help, samples)
    })
    .join("\n")

/**
 * The time series of one metric for one store. Each has its extra labels, as text such as `,reason="expired"`, and its
 * value, which is undefined if it is not reported.
 */
type Series = ReadonlyArray<readonly [labels: string, value: number | undefined]>

const by = (label: string, counts: Readonly<Record<string, number | undefined>> = {}): Series =>
  Object.entries(counts).map(([name, count]) => [`,${label}="${escapeLabel(name)}"`, count])

/**
 * Makes a series labelled `reason` for each reason in `all`, with 0 for those that `counts` lacks. A process reports
 * only the reasons that have occurred, and Prometheus sees no increase in the first sample of a series.
 */
const byReason = (all: ReadonlyArray<string>, counts: Readonly<Record<string, number>> | undefined): Series =>
  by("reason", counts && { ...Object.fromEntries(all.map((reason) => [reason, 0])), ...counts })

const ofStores: ReadonlyArray<
  readonly [name: string, help: string, value: (store: ReportedStore) => Series | number | undefined]
> = [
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
  ["gets", "Keys of reads that load nothing.", (store) => by("outcome", { hit: store.getHits, miss: store.getMisses })],
  ["miss_reasons", "Keys that were missed.", (store) => byReason(missReasons, store.missReasons)],
  ["not_stored", "Keys whose loads have left no entry.", (store) => byReason(notStoredReasons, store.notStored)]
]

/**
 * Formats the stores' statistics in Prometheus' text format, under the names that OpenTelemetry gives the client's own
 * metrics there. Each process has its own series, because a sum would fall when a process ends.
 */
export const storeExposition = (reports: ReadonlyArray<Report>): string =>
  ofStores
    .flatMap(([what, help, value]) => {
      const name = `ghostdb_client_store_${what}_total`
      const samples = reports.flatMap(({ process, stores }) =>
        stores.flatMap((one) => {
          const own = `store="${escapeLabel(one.store)}",process="${escapeLabel(process)}"`
          const found = value(one)
          const series: Series = typeof found === "object" ? found : [["", found]]
          return series.flatMap(([labels, count]) => (count === undefined ? [] : [`${name}{${own}${labels}} ${count}`]))
        })
      )
      return family(name, "counter", help, samples)
    })
    .join("\n")
