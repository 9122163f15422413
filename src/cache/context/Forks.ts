/**
 * Tracks the fibers that are forked inside a tenant's namespace, to tell them from the fibers of resolvers. Only Effect
 * 4 needs this: there a resolver inherits its first caller's namespace, as a fork does, and their contexts may look the
 * same. But Effect reports the start of each fiber to the service `FiberRuntimeMetrics`, and at that moment a fork can
 * be told from a resolver.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as Scope from "effect/Scope"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import { Lru } from "../../core/runtime/Lru.ts"

/**
 * How many forks a `Family` remembers. There is a limit, since a worker may stay in its namespace and fork for ever.
 */
const keptForks = 10_000

/** The number of fibers in this process that work for a tenant. */
let tenantFibers = 0

/** The fiber that has entered a namespace, its forks, and their forks. */
class Family implements Metric.FiberRuntimeMetricsService {
  private readonly root: number
  private readonly isOfTenant: boolean
  /** The program's own service for fiber metrics, to which all events are passed on. */
  readonly metrics: Metric.FiberRuntimeMetricsService | undefined
  readonly #forks = new Lru<number, true>(keptForks)
  readonly #knownScopes = new WeakSet<Scope.Scope>()

  constructor(root: number, isOfTenant: boolean, metrics: Metric.FiberRuntimeMetricsService | undefined) {
    this.root = root
    this.isOfTenant = isOfTenant
    this.metrics = metrics
  }

  has(id: number): boolean {
    return id === this.root || this.#forks.use(id) === true
  }

  count(change: 1 | -1): void {
    if (this.isOfTenant) tenantFibers += change
  }

  /**
   * Whether a fiber that starts with this context is a fork, and not a resolver's batch. A fork has the same context
   * object as its parent, or else a new scope, as the handler of an RPC does. A batch starts with a copy of its first
   * caller's context, even if it is started by another caller whose request fills it.
   */
  #isFork(context: Context.Context<never>, ofParent: Context.Context<never> | undefined): boolean {
    if (context === ofParent) return true
    const scope = Context.getOrUndefined(context, Scope.Scope)
    if (scope === undefined || this.#knownScopes.has(scope)) return false
    this.#knownScopes.add(scope)
    return ofParent !== undefined && scope !== Context.getOrUndefined(ofParent, Scope.Scope)
  }

  recordFiberStart(context: Context.Context<never>): void {
    const parent = Fiber.getCurrent()
    if (this.#isFork(context, parent?.context) && parent !== undefined && this.has(parent.id)) {
      const id = EffectInternals.startingId()
      if (id !== undefined) this.#forks.set(id, true)
    }
    this.count(1)
    this.metrics?.recordFiberStart(context)
  }

  recordFiberEnd(context: Context.Context<never>, exit: Exit.Exit<unknown, unknown>): void {
    this.count(-1)
    this.metrics?.recordFiberEnd(context, exit)
  }
}

/**
 * Runs an effect, and records the fibers that it forks, for `isInFamily`. With `isOfTenant`, the effect and its fibers
 * count for `areTenantsRunning`.
 */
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

/** Whether a fiber is known to have entered its namespace itself, or to descend from that fiber by forks alone. */
export const isInFamily = (fiber: Fiber.Fiber<unknown, unknown>): boolean => {
  const family = fiber.getRef(Metric.FiberRuntimeMetrics)
  return family instanceof Family && family.has(fiber.id)
}

/** Whether any fiber works for a tenant now. Otherwise no batch can have a tenant's request. */
export const areTenantsRunning = (): boolean => tenantFibers > 0
