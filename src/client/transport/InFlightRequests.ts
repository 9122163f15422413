/**
 * Requests in flight, for transports whose requests end early only by an interruption. A caller waits by a callback, so
 * that its wait ends when the node is dead, even if the request cannot be interrupted.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Scope from "effect/Scope"
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { Reply } from "../../core/model/Wire.ts"
import * as Later from "../../core/runtime/Later.ts"
import type { Connections } from "./Transport.ts"
import { foundDead } from "./TransportFaults.ts"

export interface InFlight extends Pick<Connections, "interrupt"> {
  /**
   * Runs a request in its own fiber. Ends with its result, or with `Reset` on `interrupt`; a request that is still in
   * flight is then interrupted, and nobody waits for it.
   */
  readonly run: (node: string, request: Effect.Effect<Reply, Fault>) => Effect.Effect<Reply, Fault>
}

/** When the scope closes, the requests in flight are interrupted. */
export const make: Effect.Effect<InFlight, never, Scope.Scope> = Effect.map(Effect.scope, (scope) => {
  const byNode = new Map<string, Set<(exit: Exit.Exit<Reply, Fault>) => void>>()

  const run: InFlight["run"] = (node, request) =>
    Effect.uninterruptibleMask((restore) =>
      Effect.flatMap(Effect.forkIn(Effect.interruptible(request), scope), (fiber) =>
        restore(
          Effect.callback<Reply, Fault>((resume) => {
            const requests = byNode.get(node) ?? new Set()
            byNode.set(node, requests)
            const end = (exit: Exit.Exit<Reply, Fault>) => {
              if (!requests.delete(end)) return
              if (requests.size === 0 && byNode.get(node) === requests) byNode.delete(node)
              Later.interruptUnsafe(fiber)
              resume(exit)
            }
            requests.add(end)
            fiber.addObserver(end)
            return Effect.sync(() => end(Exit.interrupt()))
          })
        )
      )
    )

  return {
    run,
    interrupt: (node) =>
      Effect.sync(() => {
        for (const end of [...(byNode.get(node) ?? [])]) end(interrupted)
      })
  }
})

const interrupted = Exit.fail(foundDead)
