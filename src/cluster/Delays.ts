/** The delays between attempts on a node. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Deadlines from "../runtime/Deadlines.js"
import * as Fibers from "../runtime/Fibers.js"
import type { Connections } from "../transport/Transport.js"

export interface Delays {
  /**
   * Waits for this number of milliseconds. Ends early if the node is marked dead or leaves the cluster, or the scope
   * closes.
   */
  readonly delay: (node: string, millis: number) => Effect.Effect<void>
  /** The given connections, extended: whatever ends the requests to a node also ends its delays. */
  readonly connections: Connections
}

/** Starts without delays. After the scope closes, delays end immediately. */
export const make = Effect.fnUntraced(function* (
  connections: Connections
): Effect.fn.Return<Delays, never, Scope.Scope> {
  const clock = yield* Effect.clock
  const deadlines = yield* Deadlines.make(false)
  const waiting = new Map<string, Set<() => void>>()
  let closed = false

  const wake = (node: string) =>
    Effect.sync(() => {
      const ends = waiting.get(node) ?? []
      waiting.delete(node)
      for (const end of ends) end()
    })
  yield* Effect.addFinalizer(() => {
    closed = true
    return Effect.forEach([...waiting.keys()], wake, { discard: true })
  })

  const untilWoken: Delays["delay"] = (node, millis) =>
    Fibers.async((resume) => {
      if (closed) return resume(Effect.void)
      const ends = waiting.get(node) ?? new Set()
      waiting.set(node, ends)
      const leave = () => {
        ends.delete(end)
        if (ends.size === 0 && waiting.get(node) === ends) waiting.delete(node)
      }
      const end = () => {
        leave()
        forget()
        resume(Effect.void)
      }
      ends.add(end)
      const forget = deadlines.add(Fibers.now(clock) + millis, end)
      return Effect.sync(() => {
        leave()
        forget()
      })
    })

  return {
    // If one caller must not wake another, each sleeps by itself.
    delay: connections.isolatesCallers === true ? (_, millis) => Effect.sleep(millis) : untilWoken,
    connections: {
      ...connections,
      interrupt: (node) => Effect.zipRight(connections.interrupt(node), wake(node)),
      release: (node) => Effect.zipRight(connections.release(node), wake(node))
    }
  }
})
