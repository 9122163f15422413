import * as Effect from "effect/Effect"
import type * as MetricLabel from "effect/MetricLabel"

/** Where a client keeps its metrics: one registry for the process, with labels that are added to each series. */
export type Registry = ReadonlyArray<MetricLabel.MetricLabel>

/** The registry of a service that was made outside of any fiber. */
export const global: Registry = []

/**
 * The registry of the fiber. A client keeps the registry that it was made with, since some counts, such as the bytes on
 * a socket, are made outside of any fiber.
 */
export const current: Effect.Effect<Registry> = Effect.succeed(global)
