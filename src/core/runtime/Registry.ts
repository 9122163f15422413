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
  // Keeps only the part of the context that metrics read.
  Effect.context<never>(),
  Context.pick(Metric.MetricRegistry, Metric.CurrentMetricAttributes)
)
