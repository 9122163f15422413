/**
 * Constructors for the client's metrics. A metric is looked up with its labels only once, when it is made, since the
 * lookup costs more than encoding a command.
 */
import * as Metric from "effect/Metric"
import * as MetricBoundaries from "effect/MetricBoundaries"
import * as MetricKey from "effect/MetricKey"
import * as MetricLabel from "effect/MetricLabel"

export type Labels = Readonly<Record<string, string>>

const labelled = (labels: Labels) =>
  MetricKey.taggedWithLabels(
    Object.entries({ "db.system.name": "ghostdb", ...labels }).map(([name, value]) => MetricLabel.make(name, value))
  )

/** A number that only grows. */
export const counter = (name: string, description: string, labels: Labels = {}): Metric.Metric.Counter<number> =>
  Metric.fromMetricKey(MetricKey.counter(name, { description, incremental: true }).pipe(labelled(labels)))

/** A number that grows and shrinks. */
export const upDownCounter = (name: string, description: string, labels: Labels): Metric.Metric.Counter<number> =>
  Metric.fromMetricKey(MetricKey.counter(name, { description }).pipe(labelled(labels)))

/** A number that is set. */
export const gauge = (name: string, description: string, labels: Labels): Metric.Metric.Gauge<number> =>
  Metric.fromMetricKey(MetricKey.gauge(name, { description }).pipe(labelled(labels)))

/**
 * The boundaries of a histogram. Reuse the same object: equal boundaries in different objects make different metrics.
 */
export const boundaries: (values: Iterable<number>) => MetricBoundaries.MetricBoundaries = MetricBoundaries.fromIterable

/** Observations, counted in the buckets between the boundaries. */
export const histogram = (
  name: string,
  boundaries: MetricBoundaries.MetricBoundaries,
  description: string,
  labels: Labels
): Metric.Metric.Histogram<number> =>
  Metric.fromMetricKey(MetricKey.histogram(name, boundaries, description).pipe(labelled(labels)))
