/**
 * Remembers what this client has written on a fallback node (the node that serves a key while its owner is dead), if
 * that is one of GhostDB's Go servers. Those entries are deleted when the owner is back, or its next outage would bring
 * back old values. This package's nodes drop such entries by themselves.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Dialects from "../protocol/Dialects.ts"
import type { Connections } from "../transport/Transport.ts"
import type * as ClusterState from "./ClusterState.ts"
import { headroom } from "./Handshake.ts"
import { request } from "./ownRequest.ts"
import * as Routing from "./Routing.ts"
import type { StateRef } from "./StateRef.ts"

export interface FallbackWrites {
  /** Called before a write to a fallback node. */
  readonly recordFallbackWrite: (key: string, node: string) => void
  /**
   * Starts deleting the outdated copies on fallback nodes, if the topology has changed. Commands run this on transports
   * that allow no work in the background (`isolatesCallers`).
   */
  readonly deleteCopiesIfDue: Effect.Effect<void>
}

/** A write on a fallback node. A later write of the key on the same node replaces it. */
interface FallbackWrite {
  readonly node: string
}

/** Beyond so many keys, whatever their size, the oldest writes are forgotten. */
export const maxKeys = 10_000

const concurrency = 64

/**
 * The writes of a key that have left an old value on their node: the node does not serve the key any more, or another
 * node took a later write. `writes` has the latest write last. Writes on raft members are left out, since a delete
 * there would apply to the whole cluster.
 */
const outdatedCopies = (
  self: ClusterState.ClusterState,
  key: string,
  writes: ReadonlyArray<FallbackWrite>
): ReadonlyArray<FallbackWrite> => {
  const serving = Routing.firstLiveOwner(self, key)
  if (typeof serving !== "object") return []
  return writes.filter(({ node }, at) => {
    const state = self.nodes.get(node)
    if (state === undefined || state.death !== undefined || state.dialect === "raft") return false
    return node !== serving.node || at < writes.length - 1
  })
}

export const make = Effect.fnUntraced(function* (
  ref: StateRef,
  connections: Connections,
  { attemptTimeout }: Settings
): Effect.fn.Return<FallbackWrites, never, Scope.Scope> {
  const clock = yield* Clock.Clock
  /** For each key, the last write on each node that stood in for the owner. The latest write is last. */
  const written = new Map<string, ReadonlyArray<FallbackWrite>>()

  // Forgets only this write. A later write on the same node may have been sent while the deletion was in flight.
  const forget = (key: string, write: FallbackWrite) =>
    Effect.sync(() => {
      const others = written.get(key)?.filter((other) => other !== write) ?? []
      if (others.length === 0) written.delete(key)
      else written.set(key, others)
    })

  const deleteCopy = (key: string, write: FallbackWrite) =>
    Effect.suspend(() => {
      const state = ref.current
      const dialect = state.nodes.get(write.node)?.dialect
      if (dialect === undefined || !outdatedCopies(state, key, written.get(key) ?? []).includes(write))
        return Effect.void
      const deadline = Fibers.now(clock) + attemptTimeout * headroom
      return request(connections, write.node, Dialects.protocols[dialect].delete(key), deadline).pipe(
        Effect.andThen(forget(key, write)),
        Effect.ignore
      )
    })

  /** The topology when outdated copies were last deleted. Until it changes, no owner can have returned. */
  let cleanedView: ClusterState.TopologyView | undefined
  const isDue = ({ view }: ClusterState.ClusterState) => written.size > 0 && view !== cleanedView
  const cleanNow = Effect.suspend(() => {
    const state = ref.current
    cleanedView = state.view
    const found = [...written].flatMap(([key, writes]) =>
      outdatedCopies(state, key, writes).map((write) => ({ key, write }))
    )
    return Effect.forEach(found, ({ key, write }) => deleteCopy(key, write), { concurrency, discard: true })
  })
  if (connections.isolatesCallers !== true) {
    yield* ref.until(isDue).pipe(Effect.andThen(cleanNow), Effect.forever, Fibers.forkScoped)
  }
  return {
    deleteCopiesIfDue: Effect.suspend(() =>
      isDue(ref.current) ? Effect.asVoid(Effect.forkDetach(Effect.interruptible(cleanNow))) : Effect.void
    ),
    recordFallbackWrite: (key, node) => {
      const others = written.get(key)?.filter((write) => write.node !== node) ?? []
      // The key is deleted first so that it becomes the newest: a map keeps the order of insertion.
      written.delete(key)
      written.set(key, [...others, { node }])
      if (written.size > maxKeys) written.delete(written.keys().next().value ?? key)
    }
  }
})
