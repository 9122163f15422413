/**
 * Prometheus' text format, version 0.0.4, and the metrics of nodes. A node's page `/metrics` and the command
 * `ghostdb metrics` each give those that they have values for.
 */
import * as Record from "effect/Record"

export type Type = "counter" | "gauge"

/** One time series. Its value is undefined if it is not known. */
export type Sample = readonly [labels: Readonly<Record<string, string>>, value: number | undefined]

const nodeMetrics = {
  up: ["gauge", "Whether the node answers."],
  entries: ["gauge", "Entries that the node holds."],
  row_timestamp_seconds: ["gauge", "When the node recorded the row that these values come from."],
  evictions_total: ["counter", "Entries that were evicted to make room for others."],
  dropped_entries_total: ["counter", "Entries dropped for another reason than memory, expiry or a command."],
  entry_bytes: ["gauge", "Memory that the present entries use."],
  entry_bytes_limit: ["gauge", "The most memory that entries take."],
  connections: ["gauge", "Open connections."],
  refused_connections_total: ["counter", "Connections beyond the limit."],
  refused_requests_total: ["counter", "Requests refused for want of memory while they arrived."],
  refused_tokens_total: ["counter", "Requests without a token, or a wrong one."],
  requests_total: ["counter", "Requests of any kind. A Go server counts no adds, and a put also as a delete."],
  get_requests_total: ["counter", "Gets."],
  put_requests_total: ["counter", "Puts."],
  add_requests_total: ["counter", "Adds."],
  delete_requests_total: ["counter", "Deletes."],
  flush_requests_total: ["counter", "Flushes."],
  cache_misses_total: ["counter", "Gets that found nothing."],
  stored_total: ["counter", "Puts and adds that stored."],
  not_stored_total: ["counter", "Puts and adds that did not store."],
  removed_total: ["counter", "Deletes that removed."],
  not_found_total: ["counter", "Deletes that found nothing."],
  flushed_total: ["counter", "Flushes that emptied the node."],
  flush_errors_total: ["counter", "Flushes that failed."],
  sys_bytes: ["gauge", "Memory obtained from the operating system."],
  heap_alloc_bytes: ["gauge", "Live heap objects."],
  heap_sys_bytes: ["gauge", "Heap obtained from the operating system."],
  heap_idle_bytes: ["gauge", "Heap in unused spans."],
  heap_inuse_bytes: ["gauge", "Heap in used spans."],
  heap_released_bytes: ["gauge", "Heap returned to the operating system."],
  stack_inuse_bytes: ["gauge", "Stack spans."],
  next_gc_bytes: ["gauge", "Heap size at which the next collection starts."],
  last_gc_timestamp_seconds: ["gauge", "When the last collection ended."],
  goroutines: ["gauge", "Goroutines."],
  heap_objects: ["gauge", "Heap objects."],
  alloc_bytes_total: ["counter", "Heap allocated since the start."],
  mallocs_total: ["counter", "Heap objects allocated since the start."],
  frees_total: ["counter", "Heap objects freed since the start."],
  gc_total: ["counter", "Collections since the start."],
  gc_pause_seconds_total: ["counter", "Collection pauses since the start."],
  snapshot_timestamp_seconds: ["gauge", "When the last snapshot was written."],
  snapshot_duration_seconds: ["gauge", "How long the last snapshot took."],
  snapshot_bytes: ["gauge", "The size of the last snapshot."],
  failed_snapshots_total: ["counter", "Snapshots that could not be written."],
  certificate_end_timestamp_seconds: ["gauge", "When the certificate of the node ends."],
  start_timestamp_seconds: ["gauge", "When the node started."],
  build_info: ["gauge", "The version of the node."]
} as const satisfies Record<string, readonly [type: Type, help: string]>

/** The name of a node's metric, without the prefix `ghostdb_`. */
export type NodeMetric = keyof typeof nodeMetrics

const escaped = (text: string) => text.replace(/[\\"\n]/g, (one) => (one === "\n" ? "\\n" : `\\${one}`))

const labelsText = (labels: Sample[0]) => {
  const pairs = Object.entries(labels).map(([name, text]) => `${name}="${escaped(text)}"`)
  return pairs.length === 0 ? "" : `{${pairs.join(",")}}`
}

const numberText = (value: number) => (value === Infinity ? "+Inf" : value === -Infinity ? "-Inf" : String(value))

export const lines = (
  name: string,
  type: Type,
  help: string,
  samples: ReadonlyArray<Sample>
): ReadonlyArray<string> => {
  const known = samples.flatMap(([labels, value]) =>
    value === undefined ? [] : `${name}${labelsText(labels)} ${numberText(value)}`
  )
  return known.length === 0 ? [] : [`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`, ...known]
}

/** The lines of the metrics of nodes. `samplesOf` gives no samples for a metric that its caller lacks. */
export const linesOfNodes = (samplesOf: (metric: NodeMetric) => ReadonlyArray<Sample>): ReadonlyArray<string> =>
  Record.toEntries(nodeMetrics).flatMap(([metric, [type, help]]) =>
    lines(`ghostdb_${metric}`, type, help, samplesOf(metric))
  )
