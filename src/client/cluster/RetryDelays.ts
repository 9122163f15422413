/** The delays between attempts on a node, which end early if the node dies. */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as DeadlineTimers from "../../core/runtime/DeadlineTimers.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Connections } from "../transport/Transport.ts"

export interface Delays {
  /** Waits for `millis`, or until the node is marked dead or leaves the cluster, or the scope closes. */
  readonly delay: (node: string, millis: number) => Effect.Effect<void>
  /** The connections that `make` was given, with an `interrupt` and a `release` that also end the node's delays. */
  readonly connections: Connections
}

export const make = Effect.fnUntraced(function* (
  connections: Connections
): Effect.fn.Return<Delays, never, Scope.Scope> {
  const clock = yield* Clock.Clock
  const deadlines = yield* DeadlineTimers.make(/* isolated */ false)
  /** The node of each delay, by the function that ends it. */
  const waiting = new Map<() => void, string>()
  let closed = false

  const wake = (node?: string) =>
    Effect.sync(() => {
      for (const [end, itsNode] of [...waiting]) if (closed || itsNode === node) end()
    })
  yield* Effect.addFinalizer(() => {
    closed = true
    return wake()
  })

  const untilWoken: Delays["delay"] = (node, millis) =>
    Effect.callback((resume) => {
      if (closed) return resume(Effect.void)
      const leave = () => {
        waiting.delete(end)
        forget()
      }
      const end = () => {
        leave()
        resume(Effect.void)
      }
      waiting.set(end, node)
      const forget = deadlines.add(Fibers.now(clock) + millis, end)
      return Effect.sync(leave)
    })

  return {
    // If the transport isolates callers, one caller must not wake another, so a delay is a plain sleep.
    delay: connections.isolatesCallers === true ? (_, millis) => Effect.sleep(millis) : untilWoken,
    connections: {
      ...connections,
      interrupt: (node) => Effect.andThen(connections.interrupt(node), wake(node)),
      release: (node) => Effect.andThen(connections.release(node), wake(node))
    }
  }
})
