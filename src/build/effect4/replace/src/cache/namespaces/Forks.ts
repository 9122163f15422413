/**
 * Follows the fibers that are forked inside a namespace. Only Effect 4 needs this: a resolver inherits its first caller's
 * namespace there, as a fork does, and their contexts may look the same. But Effect reports the start of each fiber to
 * the service `FiberRuntimeMetrics`, and only a fork starts with the very context object of the running fiber.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as EffectInternals from "../../runtime/EffectInternals.js"
import { Lru } from "../../runtime/Lru.js"

/** A family remembers this many forks, since a worker may stay in its namespace for good. */
const keptForks = 10_000

/** The number of fibers in this process that work for a tenant. */
let tenantFibers = 0

/** The fiber that has entered a namespace, its forks, and their forks. */
class Family implements Metric.FiberRuntimeMetricsService {
  readonly #forks = new Lru<number, true>(keptForks)

  constructor(
    private readonly root: number,
    private readonly isOfTenant: boolean,
    /** The program's own metrics of fibers, which are kept up. */
    readonly metrics: Metric.FiberRuntimeMetricsService | undefined
  ) {}

  has(id: number): boolean {
    return id === this.root || this.#forks.use(id) === true
  }

  count(change: 1 | -1): void {
    if (this.isOfTenant) tenantFibers += change
  }

  recordFiberStart(context: Context.Context<never>): void {
    const fork = EffectInternals.startingFork(context)
    if (fork !== undefined && this.has(fork.parent)) this.#forks.set(fork.id, true)
    this.count(1)
    this.metrics?.recordFiberStart(context)
  }

  recordFiberEnd(context: Context.Context<never>, exit: Exit.Exit<unknown, unknown>): void {
    this.count(-1)
    this.metrics?.recordFiberEnd(context, exit)
  }
}

/** Runs an effect, and follows its forks. */
export const follow = <A, E, R>(effect: Effect.Effect<A, E, R>, isOfTenant: boolean): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => {
    const outer = Context.get(fiber.context, Metric.FiberRuntimeMetrics)
    const family = new Family(fiber.id, isOfTenant, outer instanceof Family ? outer.metrics : outer)
    return Effect.acquireUseRelease(
      Effect.sync(() => family.count(1)),
      () => Effect.provideService(effect, Metric.FiberRuntimeMetrics, family),
      () => Effect.sync(() => family.count(-1))
    )
  })

/** Whether a fiber has entered its namespace itself, or descends from that fiber by forks alone. In doubt, it has not. */
export const isInFamily = (fiber: Fiber.Fiber<unknown, unknown>): boolean => {
  const family = fiber.getRef(Metric.FiberRuntimeMetrics)
  return family instanceof Family && family.has(fiber.id)
}

/** Whether any fiber works for a tenant now. Otherwise no batch can have a tenant's request. */
export const areTenantsRunning = (): boolean => tenantFibers > 0
