/**
 * The current ring, in a `Ref` that the client's scope manages. It is set whenever the cluster's state changes.
 * Commands do not read this `Ref`, which would cost each command an extra step of its fiber. They route by the
 * cluster's state directly.
 */
import * as Effect from "effect/Effect"
import * as Ref from "effect/Ref"
import type * as Scope from "effect/Scope"
import type { Settings } from "../../core/model/GhostDBConfig.js"
import * as Ring from "../../core/ring/Ring.js"
import * as Routing from "./Routing.js"
import type { StateRef } from "./StateRef.js"

/** Holds the ring until the scope closes, and an empty one from then on. */
export const make = Effect.fnUntraced(function* (
  state: StateRef,
  failover: Settings["failover"]
): Effect.fn.Return<Ref.Ref<Ring.Ring>, never, Scope.Scope> {
  const ref = yield* Effect.acquireRelease(Ref.make(Routing.currentRing(state.current, failover)), (ref) =>
    Ref.set(ref, Ring.make([]))
  )
  state.onChange((after, before) => {
    if (after.nodes === before.nodes && after.ring === before.ring) return
    Effect.runSync(Ref.set(ref, Routing.currentRing(after, failover)))
  })
  return ref
})
