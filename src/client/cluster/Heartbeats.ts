/**
 * While a node is dead, fallback nodes serve its keys. They keep those entries only as long as some client says that it
 * still cannot reach the node, since the node may otherwise have taken writes meanwhile. This file sends that heartbeat
 * to each fallback node that the client has used. It is an ordinary `get` that names the absent node.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { gossipKey } from "../../core/model/FallbackFields.ts"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { protocolOf } from "../protocol/Dialects.ts"
import type { Connections } from "../transport/Transport.ts"
import type { Absences } from "./AbsentOwners.ts"
import * as ClusterState from "./ClusterState.ts"
import { request } from "./ownRequest.ts"
import * as Routing from "./Routing.ts"
import type { StateRef } from "./StateRef.ts"

/**
 * The milliseconds between heartbeats. For a `silent` node, that is less than a new client takes to find the node dead,
 * so the outages that two clients report overlap, even through a proxy that keeps no connections. For a node that
 * refuses connections, heartbeats need only come within the 30 seconds for which a fallback node counts a connection.
 */
const intervals = { silent: 500, down: 10_000 }

/** Sends heartbeats while a node is dead, until the scope closes. */
export const start = Effect.fnUntraced(function* (
  ref: StateRef,
  absences: Absences,
  connections: Connections,
  { attemptTimeout, failover }: Settings
): Effect.fn.Return<void, never, Scope.Scope> {
  if (connections.isolatesCallers === true || failover === "none") return
  const clock = yield* Clock.Clock
  /** The dead nodes whose keys this client takes to fallback nodes. */
  const absentIn = ({ nodes }: ClusterState.ClusterState) =>
    nodes.states.filter((state) => Routing.givesUpKeys(state, failover))

  const send = (owner: string, node: string) =>
    Effect.suspend(() => {
      const { death, dialect, fences, fencesByKey } = ref.current.nodes.get(node) ?? {}
      // Only this package's nodes track absences. Go servers (no `fences`) and gateways (`fencesByKey`) do not.
      const tracksAbsences = fences !== false && fencesByKey !== true && dialect !== undefined && dialect !== "raft"
      if (death !== undefined || !tracksAbsences) return Effect.void
      const beat = absences.inPlaceOf([owner], protocolOf(dialect, fences), node).get(gossipKey)
      return Effect.ignore(request(connections, node, beat, Fibers.now(clock) + attemptTimeout))
    })

  const round = Effect.gen(function* () {
    yield* ref.until(({ counts }) => counts.dead > 0)
    yield* Effect.sleep(
      absentIn(ref.current).every(ClusterState.refusesConnections) ? intervals.down : intervals.silent
    )
    const beats = absentIn(ref.current).flatMap(({ node: owner }) =>
      Array.from(absences.of(owner).fallbacks, (node) => send(owner, node))
    )
    yield* Effect.all(beats, { concurrency: "unbounded", discard: true })
  })
  yield* Fibers.forkScoped(Effect.forever(round))
})
