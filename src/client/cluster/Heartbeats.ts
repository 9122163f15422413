/**
 * While a node is dead, fallback nodes serve its keys. They may keep those entries only while the outage goes on
 * without a gap, since the node could have taken writes in a gap. A fallback node sees no gap if a client that has
 * asked it in the node's place within 30 seconds is still connected, or if a new client had lost the node by the time
 * of the latest such request. So an idle client sends a heartbeat, which is such a request, to each fallback node that
 * it has used.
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
 * The milliseconds between heartbeats. For a node that is `down`, and refuses connections, they need only come within
 * those 30 seconds. For a `silent` one, they come sooner than a new client can find it dead, so that there is no gap
 * even behind a proxy that keeps no connections.
 */
const intervals = { silent: 500, down: 10_000 }

export const start = Effect.fnUntraced(function* (
  ref: StateRef,
  absences: Absences,
  connections: Connections,
  { attemptTimeout, failover }: Settings
): Effect.fn.Return<void, never, Scope.Scope> {
  // Such a transport, as on Cloudflare Workers, allows no work in the background.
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
      // Any key would do. Nodes leave the reads of this one out of their hit rates.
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
