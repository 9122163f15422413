/** Finds the registry in which metrics are recorded, which is a service of the context. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"

/** A context with the registry, and with the attributes that are added to each metric. */
export type Registry = Context.Context<never>

/** The registry of a service that was made outside of any fiber: the default one of the process. */
export const global: Registry = Context.empty()

/**
 * The current fiber's metric registry. A client keeps the registry that it was made with, because the metrics that it
 * records in socket callbacks belong to no fiber.
 */
export const current: Effect.Effect<Registry> = Effect.map(
  Effect.context<never>(),
  Context.pick(Metric.MetricRegistry, Metric.CurrentMetricAttributes)
)

/**
 * A metric's series in one registry, for the hot path. Effect reads the context twice for each update, to find the
 * registry and the series' key, and this class caches both. It does not cache the series, which a program may remove.
 */
export class Series {
  readonly #metric: Metric.Metric<number, unknown>
  readonly #registry: Registry
  readonly #all: Metric.MetricRegistry
  #key: string | undefined

  constructor(metric: Metric.Metric<number, unknown>, registry: Registry) {
    this.#metric = metric
    this.#registry = registry
    this.#all = Context.get(registry, Metric.MetricRegistry)
  }

  add(amount: number): void {
    this.#key ??= this.#findKey()
    const series = this.#all.get(this.#key)
    if (series === undefined) this.#metric.updateUnsafe(amount, this.#registry)
    else series.hooks.update(amount, this.#registry)
  }

  /** An update of an empty registry shows under which key Effect keeps the series. */
  #findKey(): string {
    const empty: Metric.MetricRegistry = new Map()
    this.#metric.updateUnsafe(0, Context.add(this.#registry, Metric.MetricRegistry, empty))
    return empty.keys().next().value ?? ""
  }
}
