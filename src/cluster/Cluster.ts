/**
 * The cluster of one client: its state in one place, and the parts that keep it up to date. The rules are pure functions in
 * `ClusterState`; the effects around them are here.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Dialect } from "../model/Dialect.js"
import type { Settings } from "../model/GhostDBConfig.js"
import type { Topology } from "../model/Topology.js"
import * as Fibers from "../runtime/Fibers.js"
import type { Connections } from "../transport/Transport.js"
import * as ClusterState from "./ClusterState.js"
import * as Delays from "./Delays.js"
import * as Handover from "./Handover.js"
import * as Handshake from "./Handshake.js"
import * as LeaderSearch from "./LeaderSearch.js"
import * as Revival from "./Revival.js"
import * as StandIns from "./StandIns.js"
import * as StateRef from "./StateRef.js"
import * as Suspicion from "./Suspicion.js"

/** The state of a client's cluster, and the operations on it. */
export interface Cluster
  extends Handshake.Handshake,
    Revival.Revival,
    LeaderSearch.LeaderSearch,
    StandIns.StandIns,
    Suspicion.Suspicion,
    Pick<Delays.Delays, "delay">,
    Pick<Handover.Handover, "protocolFor"> {
  readonly state: StateRef.StateRef
  /**
   * A connection to the node was lost, refused or reset, or the node did not answer: it no longer counts as the leader until
   * it confirms that.
   */
  readonly disconnected: (node: string) => Effect.Effect<void>
  /**
   * An idle connection to the node was closed. A restart of the node would now go unnoticed, so it is asked again whether it
   * leads.
   */
  readonly unwatched: (node: string) => Effect.Effect<void>
  /** The current topology, then its changes. A slow consumer gets only the latest. */
  readonly topology: Stream.Stream<Topology>
}

/** The cluster of `nodes`; it applies `changes` to the list, if given. Revival runs until the scope closes. */
export const make = Effect.fnUntraced(function* (
  nodes: ReadonlyArray<string>,
  changes: Stream.Stream<ReadonlyArray<string>> | undefined,
  transport: Connections,
  settings: Settings
): Effect.fn.Return<Cluster, never, Scope.Scope> {
  const dialect = settings.dialect === "auto" ? undefined : settings.dialect
  const ref = yield* StateRef.make(
    ClusterState.make(nodes, { replicas: settings.replicas, dialect, now: yield* Clock.currentTimeMillis })
  )
  const { connections, delay } = yield* Delays.make(transport)
  const handshake = yield* Handshake.make(ref, connections, settings)
  const handover = Handover.make(ref, handshake, connections, settings, yield* Effect.clock)
  const revival = yield* Revival.make(ref, handshake, handover, connections, settings)
  const suspicion = yield* Suspicion.make(ref, handshake, connections, settings)
  const leaderSearch = yield* LeaderSearch.make(ref, handshake, revival, suspicion, connections, settings)
  if (changes !== undefined) yield* Fibers.forkScoped(follow(ref, changes, connections, dialect))
  return {
    state: ref,
    ...handshake,
    protocolFor: handover.protocolFor,
    ...revival,
    ...leaderSearch,
    ...suspicion,
    delay,
    ...(yield* StandIns.make(ref, connections, settings)),
    disconnected: (node) => ref.update((self) => ClusterState.disconnected(self, node)),
    unwatched: (node) => ref.update((self) => ClusterState.leaderLost(self, node)),
    topology: ref.changes.pipe(
      Stream.map(({ view }) => view),
      Stream.changesWith((before, after) => before === after),
      Stream.map(({ topology }) => topology)
    )
  }
})

/** Applies each change of the list of nodes, and closes the connections to removed nodes. */
const follow = (
  ref: StateRef.StateRef,
  changes: Stream.Stream<ReadonlyArray<string>>,
  connections: Connections,
  dialect: Dialect | undefined
): Effect.Effect<void> =>
  Stream.runForEach(changes, (nodes) =>
    ref
      .update((self, now) => ClusterState.reloaded(self, nodes, { dialect, now }))
      .pipe(
        Effect.flatMap(({ after, before }) =>
          Effect.forEach(
            [...before.nodes.keys()].filter((node) => !after.nodes.has(node)),
            connections.release,
            { discard: true }
          )
        )
      )
  )
