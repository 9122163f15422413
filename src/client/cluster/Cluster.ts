/**
 * Assembles a client's view of its nodes from its parts: their state, the first ping of each (the handshake), failure
 * detection, the revival of dead nodes, the hinted handoff of the writes that a dead node has missed, and the search
 * for a raft leader. A node's **dialect** is its version of GhostDB's protocol: `v1`, `v2` or `raft`.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { UnreliableHostNames } from "../../core/backend/NodeAccess.ts"
import type { RingChanges } from "../../core/backend/RingChanges.ts"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import type { RingCheckRole } from "../../core/model/RingId.ts"
import type { Topology } from "../../core/model/Topology.ts"
import type { Ring } from "../../core/ring/Ring.ts"
import type { Connections } from "../transport/Transport.ts"
import * as AbsentOwners from "./AbsentOwners.ts"
import * as ClusterState from "./ClusterState.ts"
import * as FailureDetector from "./FailureDetector.ts"
import * as FallbackWrites from "./FallbackWrites.ts"
import * as HandoffClient from "./HandoffClient.ts"
import * as Handshake from "./Handshake.ts"
import * as Heartbeats from "./Heartbeats.ts"
import * as LeaderSearch from "./LeaderSearch.ts"
import * as RetryDelays from "./RetryDelays.ts"
import * as Revival from "./Revival.ts"
import * as RingCheck from "./RingCheck.ts"
import * as RingReports from "./RingReports.ts"
import * as Routing from "./Routing.ts"
import * as SharedHostName from "./SharedHostName.ts"
import * as StateRef from "./StateRef.ts"

export interface Cluster
  extends Handshake.Handshake,
    Revival.Revival,
    LeaderSearch.LeaderSearch,
    FallbackWrites.FallbackWrites,
    FailureDetector.FailureDetector,
    Pick<HandoffClient.Handoff, "deliverHints" | "dropOutdatedCopies">,
    Pick<RetryDelays.Delays, "delay">,
    Pick<AbsentOwners.Absences, "answered" | "withAbsentOwners"> {
  readonly state: StateRef.StateRef
  /** The ring of `state`, without the dead nodes whose keys have failed over. */
  readonly ring: Effect.Effect<Ring>
  readonly ringChanges: RingChanges
  /** The nodes whose host name leads to several servers, and listeners for such findings. */
  readonly sharedHostNames: UnreliableHostNames
  /** Records a lost, refused or silent connection. The node may have restarted, so it must confirm that it leads. */
  readonly disconnected: (node: string) => Effect.Effect<void>
  /**
   * Records that the client has closed an idle connection. The node could now restart or be upgraded unnoticed, so it
   * is asked again whether it is the raft leader, and whether it has fences (can refuse outdated loads).
   */
  readonly closedIdle: (node: string) => Effect.Effect<void>
  /** Takes a new list of nodes, and closes the connections to nodes that are not in it. */
  readonly reload: (nodes: ReadonlyArray<string>, replicas: number) => Effect.Effect<void>
  /** The current topology, then its changes. A slow consumer gets only the latest. */
  readonly topology: Stream.Stream<Topology>
}

/** `role` says how to report a differing ring or a shared host name. */
export const make = Effect.fnUntraced(function* (
  nodes: ReadonlyArray<string>,
  transport: Connections,
  settings: Settings,
  role: RingCheckRole
): Effect.fn.Return<Cluster, never, Scope.Scope> {
  const clock = yield* Clock.Clock
  const dialect = settings.dialect === "auto" ? undefined : settings.dialect
  const ref = yield* StateRef.make(
    ClusterState.make(nodes, { replicas: settings.replicas, dialect, now: clock.currentTimeMillisUnsafe() })
  )
  // A ring without its dead nodes takes long to make, so all who read one state share it.
  const ringOfState = new WeakMap<ClusterState.ClusterState, Ring>()
  const ring = Effect.map(ref.get, (state) => {
    const current = ringOfState.get(state) ?? Routing.currentRing(state, settings.failover)
    ringOfState.set(state, current)
    return current
  })
  const { connections, delay } = yield* RetryDelays.make(transport)
  const ringCheck = yield* RingCheck.make(ref, connections, role)
  const ringChanges = RingReports.make(ref)
  const hostNameChecks = yield* SharedHostName.make(connections, role.onSharedName)
  const handshake = yield* Handshake.make(ref, ringCheck, connections, settings)
  const absences = AbsentOwners.make(ref, settings, clock)
  yield* Heartbeats.start(ref, absences, connections, settings)
  const handoff = HandoffClient.make(ref, absences, handshake, connections, settings, clock)
  const revival = yield* Revival.make(ref, handshake, absences, handoff, connections, settings)
  const detector = yield* FailureDetector.make(ref, handshake, connections, settings)
  const leaderSearch = yield* LeaderSearch.make(ref, handshake, revival, detector, connections, settings)
  return {
    state: ref,
    ring,
    ringChanges,
    sharedHostNames: hostNameChecks,
    ...handshake,
    answered: (node, startedAt) => {
      absences.answered(node, startedAt)
      ringCheck.onAnswered(startedAt)
      hostNameChecks.onAnswered(node, startedAt)
    },
    withAbsentOwners: absences.withAbsentOwners,
    deliverHints: handoff.deliverHints,
    dropOutdatedCopies: handoff.dropOutdatedCopies,
    ...revival,
    ...leaderSearch,
    ...detector,
    delay,
    ...(yield* FallbackWrites.make(ref, connections, settings)),
    disconnected: (node) =>
      ref.update((self) => ClusterState.disconnected(ClusterState.forgetLackOfFences(self, node), node)),
    closedIdle: (node) =>
      ref.update((self) => ClusterState.leaderLost(ClusterState.forgetLackOfFences(self, node), node)),
    reload: Effect.fnUntraced(function* (nodes, replicas) {
      const { after, before } = yield* ref.update((self, now) =>
        ClusterState.reloaded(self, nodes, { replicas, dialect, now })
      )
      ringChanges.reloaded(before.ring, after.ring)
      ringCheck.reloaded()
      for (const node of after.nodes.removedSince(before.nodes)) {
        hostNameChecks.forget(node)
        yield* connections.release(node)
      }
    }),
    topology: ref.changes.pipe(
      Stream.changesWith((before, after) => before.view === after.view),
      Stream.map(({ view }) => view.topology)
    )
  }
})
