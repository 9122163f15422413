/**
 * Tracks the fibers that are forked inside a tenant's namespace, to tell them from the fibers of resolvers. A resolver
 * inherits its first caller's namespace, as a fork does, and their contexts may look the same. But a supervisor sees the
 * start of each fiber, and at that moment a fork can be told from a resolver.
 */

import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Supervisor from "effect/Supervisor"
import * as Fibers from "../../core/runtime/Fibers.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

/** The number of fibers in this process that work for a tenant. */
let tenantFibers = 0

/** The fiber that has entered a namespace, its forks, and their forks. */
class Family implements Supervisor.Supervisor {
  readonly #isOfTenant: boolean
  readonly #members = new WeakSet<AnyFiber>()
  readonly #knownScopes = new WeakSet<Scope.Scope>()
  /** The program's own supervisor. */
  readonly outer: Supervisor.Supervisor | undefined
  /** That one together with this family. */
  readonly supervisor: Supervisor.Supervisor

  constructor(root: AnyFiber, isOfTenant: boolean, outer: Supervisor.Supervisor | undefined) {
    this.#members.add(root)
    this.#isOfTenant = isOfTenant
    this.outer = outer
    this.supervisor = outer === undefined ? this : Supervisor.combine(outer, this)
  }

  has(fiber: AnyFiber): boolean {
    return this.#members.has(fiber)
  }

  count(change: 1 | -1): void {
    if (this.#isOfTenant) tenantFibers += change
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

  onStart(fiber: AnyFiber): void {
    const parent = Fiber.getCurrent()
    if (this.#isFork(fiber.context, parent?.context) && parent !== undefined && this.has(parent))
      this.#members.add(fiber)
    this.count(1)
  }

  onEnd(): void {
    this.count(-1)
  }

  onBlock(): void {}

  onUnblock(): void {}
}

const innermost = Fibers.inherited<Family | undefined>("effect-ghostdb/Family", undefined)

/**
 * Runs an effect, and records the fibers that it forks, for `isInFamily`. With `isOfTenant`, the effect and its fibers
 * count for `areTenantsRunning`.
 */
export const follow = <A, E, R>(effect: Effect.Effect<A, E, R>, isOfTenant: boolean): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => {
    const [current, enclosing] = [fiber.getRef(Supervisor.Supervisor), innermost.of(fiber)]
    const family = new Family(fiber, isOfTenant, current === enclosing?.supervisor ? enclosing?.outer : current)
    const supervised = Effect.provideService(effect, Supervisor.Supervisor, family.supervisor)
    return Effect.acquireUseRelease(
      Effect.sync(() => family.count(1)),
      () => innermost.locallyWith(supervised, () => family),
      () => Effect.sync(() => family.count(-1))
    )
  })

/** Whether a fiber is known to have entered its namespace itself, or to descend from that fiber by forks alone. */
export const isInFamily = (fiber: AnyFiber): boolean => innermost.of(fiber)?.has(fiber) === true

/** Whether any fiber works for a tenant now. Otherwise no batch can have a tenant's request. */
export const areTenantsRunning = (): boolean => tenantFibers > 0
