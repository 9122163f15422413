/** Makes the package's metrics, with the attribute that they all have. */
import * as Metric from "effect/Metric"

export type Labels = Readonly<Record<string, string>>

const labelled = (labels: Labels) => ({ "db.system.name": "ghostdb", ...labels })

export const counter = (name: string, description: string, labels: Labels = {}): Metric.Counter<number> =>
  Metric.counter(name, { description, incremental: true, attributes: labelled(labels) })

export const upDownCounter = (name: string, description: string, labels: Labels): Metric.Counter<number> =>
  Metric.counter(name, { description, attributes: labelled(labels) })

export const gauge = (name: string, description: string, labels: Labels): Metric.Gauge<number> =>
  Metric.gauge(name, { description, attributes: labelled(labels) })

export const histogram = (
  name: string,
  boundaries: ReadonlyArray<number>,
  description: string,
  labels: Labels
): Metric.Histogram<number> => Metric.histogram(name, { boundaries, description, attributes: labelled(labels) })
