/**
 * The client's managed `Ref`, which holds the ring with the state of its nodes. Commands route by it, and
 * `GhostDB.ring` reads it. Its changes are counted and logged.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Latest from "../../core/runtime/Latest.ts"
import * as Registry from "../../core/runtime/Registry.ts"
import * as Telemetry from "../../core/telemetry/Telemetry.ts"
import * as ClusterState from "./ClusterState.ts"

export type StateRef = Latest.Latest<ClusterState.ClusterState>

/** Holds a state until the scope closes. The cluster then has no nodes, so later commands cannot mark a node dead. */
export const make = (initial: ClusterState.ClusterState): Effect.Effect<StateRef, never, Scope.Scope> =>
  Effect.flatMap(Registry.current, (registry) => {
    const none = { live: 0, dead: 0 }
    Telemetry.nodesChanged(registry, none, initial.counts)
    return Latest.make(initial, {
      onUpdate: (before, after) => {
        Telemetry.nodesChanged(registry, before.counts, after.counts)
        return logChanges(before, after)
      },
      whenClosed: (last) => {
        Telemetry.nodesChanged(registry, last.counts, none)
        return ClusterState.make([], { replicas: initial.ring.replicas, dialect: undefined, now: 0 })
      }
    })
  })

const logChanges = (before: ClusterState.ClusterState, after: ClusterState.ClusterState): Effect.Effect<void> => {
  if (before.view === after.view && before.ring === after.ring) return Effect.void
  const logs: Array<Effect.Effect<void>> = []
  if (before.ring.replicas !== after.ring.replicas && before.nodes.states.length > 1) {
    logs.push(
      Effect.logWarning(
        `GhostDB replicas changed from ${before.ring.replicas} to ${after.ring.replicas}: most keys move, and are loaded again`
      )
    )
  }
  for (const { death, dialect, node } of after.nodes.changedSince(before.nodes)) {
    const previous = before.nodes.get(node)
    if (previous === undefined) logs.push(Effect.logInfo("GhostDB node added").pipe(Effect.annotateLogs({ node })))
    else if (previous.death === undefined && death !== undefined) {
      const { detail, reason } = death
      logs.push(Effect.logWarning("GhostDB node died").pipe(Effect.annotateLogs({ node, reason, detail })))
    } else if (previous.death !== undefined && death === undefined) {
      logs.push(Effect.logInfo("GhostDB node revived").pipe(Effect.annotateLogs({ node, dialect })))
    }
  }
  if (after.leader !== undefined && after.leader !== before.leader) {
    logs.push(Effect.logInfo("GhostDB leader changed").pipe(Effect.annotateLogs({ node: after.leader })))
  }
  const placement = ClusterState.placement(after.counts)
  if (placement !== ClusterState.placement(before.counts)) {
    logs.push(
      placement === "mixed"
        ? Effect.logWarning("GhostDB nodes are mixed: the ring decides which keys are the raft cluster's")
        : Effect.logDebug("GhostDB placement changed").pipe(Effect.annotateLogs({ placement }))
    )
  }
  for (const node of after.nodes.removedSince(before.nodes)) {
    logs.push(Effect.logInfo("GhostDB node removed").pipe(Effect.annotateLogs({ node })))
  }
  return Effect.all(logs, { discard: true })
}
