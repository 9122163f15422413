/**
 * The metrics of the client, as Effect `Metric`s. Their names follow OpenTelemetry's conventions. Metrics with labels
 * are functions of their labels.
 */
import type * as Metric from "effect/Metric"
import * as Instrument from "../runtime/Instrument.ts"
import * as Telemetry from "./Telemetry.ts"

export type { Operation } from "./Telemetry.ts"

const counter = (name: string, description: string): Metric.Counter<number> =>
  Instrument.counter(`ghostdb.client.${name}`, description)

/**
 * `db.client.operation.duration`: the duration of commands in seconds, retries included. With `errorType` (the tag of
 * an error), it is the series for the commands that failed with that error. A batch of many keys is one operation,
 * `BATCH get`, whose keys are counted in {@link operations}.
 *
 * @category metrics
 * @since 0.1.0
 */
export const operationDuration: (
  operation: Telemetry.Operation | `BATCH ${Telemetry.Operation}`,
  errorType?: string
) => Metric.Histogram<number> = Telemetry.operationDuration

/**
 * `ghostdb.client.operations`: commands, by outcome: `hit`, `miss`, `stored`, `not_stored`, …
 *
 * @category metrics
 * @since 0.1.0
 */
export const operations: (operation: Telemetry.Operation, outcome: string) => Metric.Counter<number> =
  Telemetry.operations

/**
 * `ghostdb.client.operations` with the outcome `error`: commands that failed, by the tag of their error.
 *
 * @category metrics
 * @since 0.1.0
 */
export const failedOperations: (operation: Telemetry.Operation, errorType: string) => Metric.Counter<number> =
  Telemetry.failedOperations

/**
 * `ghostdb.client.attempts`: requests sent to a node, retries included.
 *
 * @category metrics
 * @since 0.1.0
 */
export const attempts: (node: string) => Metric.Counter<number> = Telemetry.attempts

/**
 * `ghostdb.client.attempt.failures`: attempts on a node that failed, by reason.
 *
 * @category metrics
 * @since 0.1.0
 */
export const attemptFailures: (node: string, reason: string) => Metric.Counter<number> = Telemetry.attemptFailures

/**
 * `ghostdb.client.failovers`: commands that failed over to another node.
 *
 * @category metrics
 * @since 0.1.0
 */
export const failovers: Metric.Counter<number> = Telemetry.failovers

/**
 * `ghostdb.client.nodes`: the number of nodes in a state now, over all clients of this process.
 *
 * @category metrics
 * @since 0.1.0
 */
export const nodes: (state: "live" | "dead") => Metric.Counter<number> = Telemetry.nodes

/**
 * `ghostdb.client.network.io`: bytes of requests and replies.
 *
 * @category metrics
 * @since 0.1.0
 */
export const networkIo: (direction: "transmit" | "receive") => Metric.Counter<number> = Telemetry.networkIo

/**
 * `ghostdb.client.cache_aside.hits`: lookups that found a value. Callers that share a lookup count once, here and in
 * the other `cache_aside` counters of lookups.
 *
 * @category metrics
 * @since 0.1.0
 */
export const cacheAsideHits = counter("cache_aside.hits", "Cache-aside lookups that found a value")

/**
 * `ghostdb.client.cache_aside.stale_hits`: lookups answered with a stale value while it is refreshed.
 *
 * @category metrics
 * @since 0.1.0
 */
export const cacheAsideStaleHits = counter("cache_aside.stale_hits", "Cache-aside lookups that found a stale value")

/**
 * `ghostdb.client.cache_aside.negative_hits`: lookups that found a cached failure.
 *
 * @category metrics
 * @since 0.1.0
 */
export const cacheAsideNegativeHits = counter("cache_aside.negative_hits", "Cache-aside lookups that found a failure")

/**
 * `ghostdb.client.cache_aside.misses`: lookups that found no usable value, so that the effect ran or was awaited.
 *
 * @category metrics
 * @since 0.1.0
 */
export const cacheAsideMisses = counter("cache_aside.misses", "Cache-aside lookups that found nothing")

/**
 * `ghostdb.client.cache_aside.shared`: callers that waited for another caller's lookup and its run of the effect: the
 * number of requests or runs that were saved.
 *
 * @category metrics
 * @since 0.1.0
 */
export const cacheAsideShared = counter("cache_aside.shared", "Cache-aside callers that shared another's lookup")

/**
 * The counters of one store, `ghostdb.client.store.…` with the label `store`. `StoreStats` says what each counts.
 *
 * @category metrics
 * @since 0.1.0
 */
export type StoreMetrics = Readonly<
  Record<
    "hits" | "misses" | "loads" | "loadTime" | "timeSaved" | "reloads" | "unchanged" | "audited" | "outdated",
    Metric.Counter<number>
  >
>

/**
 * The counters of the store with this `name`. Times are in seconds.
 *
 * @category metrics
 * @since 0.1.0
 */
export const store = (name: string): StoreMetrics => {
  const own = (what: string, description: string, labels: Instrument.Labels = {}) =>
    Instrument.counter(`ghostdb.client.store.${what}`, description, { store: name, ...labels })
  return {
    hits: own("hits", "Keys that were answered from the cache"),
    misses: own("misses", "Keys whose caller waited for a load"),
    loads: own("loads", "Keys that were loaded"),
    loadTime: own("load_time", "Seconds that loads took", { unit: "s" }),
    timeSaved: own("time_saved", "Seconds of loading that hits have saved, by the mean time of a load", { unit: "s" }),
    reloads: own("reloads", "Loads that replaced a value because of its age"),
    unchanged: own("unchanged", "Reloads that found the same value"),
    audited: own("audited", "Hits that were compared with a fresh load"),
    outdated: own("outdated", "Entries that an audit has found outdated")
  }
}

/**
 * `ghostdb.client.store.gets`: the keys that a store's `get`, `getMany`, `getSomes` and `request` have found, or not.
 *
 * @category metrics
 * @since 0.5.0
 */
export const storeGets = (store: string, outcome: "hit" | "miss"): Metric.Counter<number> =>
  Instrument.counter("ghostdb.client.store.gets", "Keys of reads that load nothing", { store, outcome })

/**
 * `ghostdb.client.store.miss_reasons`: the keys that a store has missed for this `MissReason`, whichever of its methods
 * has read them.
 *
 * @category metrics
 * @since 0.5.0
 */
export const storeMissReasons = (store: string, reason: string): Metric.Counter<number> =>
  Instrument.counter("ghostdb.client.store.miss_reasons", "Keys that were missed", { store, reason })

/**
 * `ghostdb.client.store.not_stored`: the keys for which a store's loads have left no entry, for a `NotStoredReason`.
 *
 * @category metrics
 * @since 0.5.0
 */
export const storeNotStored = (store: string, reason: string): Metric.Counter<number> =>
  Instrument.counter("ghostdb.client.store.not_stored", "Keys whose loads have left no entry", { store, reason })

/**
 * `ghostdb.client.store.failed_audits`: the entries that an audit could not check, because their loads have failed or
 * hung.
 *
 * @category metrics
 * @since 0.5.0
 */
export const storeFailedAudits = (store: string): Metric.Counter<number> =>
  Instrument.counter("ghostdb.client.store.failed_audits", "Entries whose audits' loads have failed", { store })

/**
 * `ghostdb.client.outages`: how often the cache was bypassed because no node served a command, or a read was shed.
 *
 * @category metrics
 * @since 0.1.0
 */
export const outages = counter("outages", "Times that the cache was bypassed in an outage")

/**
 * `ghostdb.client.removals.pending`: the keys and tags that could not be removed, and that wait for a retry now.
 *
 * @category metrics
 * @since 0.2.0
 */
export const pendingRemovals: Metric.Counter<number> = Instrument.upDownCounter(
  "ghostdb.client.removals.pending",
  "Removals that wait for a retry",
  {}
)

/**
 * `ghostdb.client.removals.dropped`: removals that were given up, because too many were waiting or the
 * client was closed. Their entries may be old until their TTLs end.
 *
 * @category metrics
 * @since 0.2.0
 */
export const droppedRemovals = counter("removals.dropped", "Removals that were given up")

/**
 * `ghostdb.client.near_cache.hits`: gets answered from this process.
 *
 * @category metrics
 * @since 0.1.0
 */
export const nearCacheHits = counter("near_cache.hits", "Gets answered by the near cache")

/**
 * `ghostdb.client.near_cache.misses`: gets that went to a node.
 *
 * @category metrics
 * @since 0.1.0
 */
export const nearCacheMisses = counter("near_cache.misses", "Gets that the near cache passed on to a node")
