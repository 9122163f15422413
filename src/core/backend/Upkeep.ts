/**
 * Runs a client's own background work on its nodes, such as gossip about unreachable nodes. The work has the client's
 * services, and not those of the caller who happened to trigger it.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as AsyncContext from "../runtime/AsyncContext.ts"
import type { ClientContext } from "./ClientContext.ts"
import type { Nodes } from "./NodeAccess.ts"

export class Upkeep {
  readonly #context: ClientContext
  readonly #services: Nodes["services"]

  constructor(context: ClientContext, { services }: Nodes) {
    this.#context = context
    this.#services = services
  }

  /**
   * Starts work at once, in an empty async context, since it outlives the request that has triggered it. With
   * `isolatesCallers`, as on Cloudflare Workers, work ends with its request, and so stays in that request's context.
   */
  run<A>(work: Effect.Effect<A>): Fiber.Fiber<A> {
    const run = () => Effect.runForkWith(this.#services)(Effect.interruptible(work))
    return this.#context.isolatesCallers ? run() : AsyncContext.outside(run)
  }

  /** Starts work after the calling code has gone on. It is interrupted when the scope of the connections closes. */
  fork<A>(work: Effect.Effect<A>): Fiber.Fiber<A> {
    return Fiber.runIn(this.run(Effect.andThen(Effect.yieldNow, work)), Context.get(this.#services, Scope.Scope))
  }

  onClose(finalizer: Effect.Effect<unknown>): void {
    if (this.#context.scope !== undefined) this.run(Scope.addFinalizer(this.#context.scope, finalizer))
  }
}
