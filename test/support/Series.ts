/** The metrics of the context's registry, as plain records. */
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
export const all: Effect.Effect<ReadonlyArray<Series>> = Effect.map(Metric.snapshot, (series) =>
  series.map(({ attributes, id, state }) => ({
    name: id,
    labels: { ...attributes },
    count: "count" in state ? Number(state.count) : "value" in state ? Number(state.value) : 0
  }))
)
