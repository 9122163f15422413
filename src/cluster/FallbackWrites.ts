/**
 * Tracks the writes of this client on fallback nodes that know no handoff, such as GhostDB's published servers. They are
 * deleted when the owner is back. Otherwise the owner's next outage would bring back old values.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Settings } from "../model/GhostDBConfig.js"
import * as Dialects from "../protocol/Dialects.js"
import * as Fibers from "../runtime/Fibers.js"
import type { Connections } from "../transport/Transport.js"
import type * as ClusterState from "./ClusterState.js"
import { headroom } from "./Handshake.js"
import * as Routing from "./Routing.js"
import { request } from "./request.js"
import type { StateRef } from "./StateRef.js"

export interface FallbackWrites {
  /** Called before a write to a fallback node. */
  readonly writing: (key: string, node: string) => void
  /** For transports that isolate callers: deletes outdated copies in the caller's request. */
  readonly cleanInPassing: Effect.Effect<void>
}

/** A write on a fallback node. A later write of the key on the same node replaces it. */
interface FallbackWrite {
  readonly node: string
}

/** The maximum number of keys that are remembered, whatever their size; beyond it, the oldest writes are forgotten. */
export const maxKeys = 10_000

/** The maximum number of concurrent deletes. */
const concurrency = 64

/**
 * The writes of a key, of which the latest is last, that have left an old value on their node: the node does not serve
 * the key any more, or another one took a later write. Not those on raft members: a delete there would be one in the
 * whole cluster.
 */
const strays = (
  self: ClusterState.ClusterState,
  key: string,
  writes: ReadonlyArray<FallbackWrite>
): ReadonlyArray<FallbackWrite> => {
  const serving = Routing.route(self, key, false)
  if (typeof serving !== "object") return []
  return writes.filter(({ node }, at) => {
    const state = self.nodes.get(node)
    if (state === undefined || state.death !== undefined || state.dialect === "raft") return false
    return node !== serving.node || at < writes.length - 1
  })
}

/** Remembers writes until the scope closes. */
export const make = Effect.fnUntraced(function* (
  ref: StateRef,
  connections: Connections,
  { attemptTimeout }: Settings
): Effect.fn.Return<FallbackWrites, never, Scope.Scope> {
  const clock = yield* Effect.clock
  /** For each key, the last write of each node that took one instead of the owner, the latest last. */
  const written = new Map<string, ReadonlyArray<FallbackWrite>>()

  // Not a later write on the same node, which may have been sent while the deletion was in flight.
  const forget = (key: string, write: FallbackWrite) =>
    Effect.sync(() => {
      const others = written.get(key)?.filter((other) => other !== write) ?? []
      if (others.length === 0) written.delete(key)
      else written.set(key, others)
    })

  const clean = (key: string, write: FallbackWrite) =>
    Effect.suspend(() => {
      const state = ref.current
      const dialect = state.nodes.get(write.node)?.dialect
      if (dialect === undefined || !strays(state, key, written.get(key) ?? []).includes(write)) return Effect.void
      const deadline = Fibers.now(clock) + attemptTimeout * headroom
      return request(connections, write.node, Dialects.protocols[dialect].delete(key), deadline).pipe(
        Effect.zipRight(forget(key, write)),
        Effect.ignore
      )
    })

  const deleteStrays = Effect.suspend(() => {
    const state = ref.current
    const found = [...written].flatMap(([key, writes]) => strays(state, key, writes).map((write) => ({ key, write })))
    return Effect.forEach(found, ({ key, write }) => clean(key, write), { concurrency, discard: true })
  })
  /** The topology when strays were last deleted: until it changes, no owner can have returned. */
  let cleaned: ClusterState.TopologyView | undefined
  const isDue = ({ view }: ClusterState.ClusterState) => written.size > 0 && view !== cleaned
  const cleanNow = Effect.suspend(() => {
    cleaned = ref.current.view
    return deleteStrays
  })
  if (connections.isolatesCallers !== true) {
    yield* ref.until(isDue).pipe(Effect.zipRight(cleanNow), Effect.forever, Fibers.forkScoped)
  }
  return {
    cleanInPassing: Effect.suspend(() =>
      isDue(ref.current) ? Effect.asVoid(Effect.forkDaemon(Effect.interruptible(cleanNow))) : Effect.void
    ),
    writing: (key, node) => {
      const others = written.get(key)?.filter((write) => write.node !== node) ?? []
      // A map keeps the order of insertion.
      written.delete(key)
      written.set(key, [...others, { node }])
      if (written.size > maxKeys) written.delete(written.keys().next().value ?? key)
    }
  }
})
