/** All current metric series, as an exporter reads them. */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"

/** One series: a metric with one set of labels. */
export interface Series {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  /** The count of a counter, the value of a gauge, or the number of observations of a histogram. */
  readonly count: number
}

/** All current series. */
export const all: Effect.Effect<ReadonlyArray<Series>> = Effect.map(Metric.snapshot, (pairs) =>
  pairs.map(({ metricKey: { name, tags }, metricState }) => ({
    name,
    labels: Object.fromEntries(tags.map(({ key, value }) => [key, value])),
    count: "count" in metricState ? Number(metricState.count) : "value" in metricState ? Number(metricState.value) : 0
  }))
)
