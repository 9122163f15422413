/** Finds fibers that are left behind. */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"

/** Counts all fibers that start with this service, including those that other fibers start. */
export class FiberCount implements Metric.FiberRuntimeMetricsService {
  started = 0
  alive = 0

  recordFiberStart(): void {
    this.started++
    this.alive++
  }

  recordFiberEnd(): void {
    this.alive--
  }

  /** Runs an effect whose fibers are counted. */
  within<A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    return Effect.provideService(effect, Metric.FiberRuntimeMetrics, this)
  }
}
