/** The parts of the page that only nodes have: their state, their memory and the ring. */
import * as Clock from "effect/Clock"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as NodesFile from "../../../client/discovery/NodesFile.ts"
import * as Monitor from "../../../client/operator/Monitor.ts"
import type * as Probe from "../../../client/operator/Probe.ts"
import type { NodeList } from "../../../core/model/NodeList.ts"
import * as Ring from "../../../core/ring/Ring.ts"
import { type ConnectionOptions, replicasOf } from "../../connect/nodeClient.ts"
import type { Noting } from "../../connect/ringNotes.ts"
import { readMemories } from "../../reports/memories.ts"
import { takeSnapshot } from "../../reports/takeSnapshot.ts"
import { UsageError } from "../../terminal/exit.ts"
import type { Find } from "./entries.ts"
import type { Source } from "./PageSource.ts"
import { planHandler } from "./plan.ts"
import * as Server from "./server.ts"
import type { AssumedReplicas } from "./wire.ts"

const assumedReplicas = (connection: ConnectionOptions, nodes: NodeList): AssumedReplicas => ({
  replicas: replicasOf(connection, nodes),
  source: Option.isSome(connection.replicas) ? "option" : nodes.replicas === undefined ? "default" : "file"
})

/**
 * Chooses the node to ask for a key, and makes a sentence that says which nodes hold the key. In a raft cluster, the
 * leader is asked if there is one.
 */
const placeOf = (state: Monitor.MonitorState, key: string, replicas: number) => {
  const owners = Ring.owners(Ring.make(state.nodes.keys(), { replicas }), key)
  const live = owners.filter((node) => state.nodes.get(node)?.status !== "dead")
  if (Monitor.placement(state) === "replicated") {
    const leader = live.find((node) => state.nodes.get(node)?.leads === true)
    const place = `Every node holds every key; ${leader === undefined ? "no node leads" : `leader: ${leader}`}.`
    return { asked: leader ?? live[0], place }
  }
  const [owner] = owners
  const fallback = live.find((node) => node !== owner)
  const place = `Owner: ${owner}${fallback === undefined ? "" : `; if it is down, ${fallback} takes over`}.`
  return { asked: live[0], place }
}

const finder = (monitor: Monitor.Monitor, probe: Probe.Probe, replicas: () => number): Find =>
  Effect.fnUntraced(function* (key) {
    const { asked, place } = placeOf(yield* monitor.state, key, replicas())
    if (asked === undefined) return yield* new UsageError({ message: "no node answers" })
    const stored = yield* Effect.flatMap(probe.ping(asked), ({ dialect }) => probe.get(asked, dialect, key)).pipe(
      Effect.mapError(({ detail, reason }) => new UsageError({ message: `${asked}: ${reason} ${detail}`.trimEnd() }))
    )
    const { keptFor } = yield* probe.locate(asked, key)
    return { stored, keptFor, where: `on ${asked}. ${place}` }
  })

const broadcastEvery = "250 millis"

/**
 * Makes the page's data source for a cache on GhostDB nodes. `listed` gives the current content of the nodes file, and
 * `role` tells whether running programs use another hash ring.
 */
export const make = Effect.fnUntraced(function* (
  { connection, interval }: { readonly connection: ConnectionOptions; readonly interval: Duration.Duration },
  monitor: Monitor.Monitor,
  probe: Probe.Probe,
  listed: () => NodeList,
  role: Noting
) {
  const memories = yield* Effect.cachedWithTTL(readMemories(monitor, probe), interval)
  const assumed = () => assumedReplicas(connection, listed())
  let latest = ""
  let lastRing = ""
  const source: Source = {
    name: NodesFile.redact(connection.nodes),
    hasNodes: true,
    hasOtherRing: role.hasNoted,
    find: finder(monitor, probe, () => assumed().replicas),
    handlers: { memory: () => memories, ring: planHandler(monitor, assumed) },
    greeting: () => latest,
    // One poller serves all open pages.
    follow: (server) =>
      Stream.runForEach(monitor.changes, (state) =>
        Effect.gen(function* () {
          latest = Server.event("snapshot", takeSnapshot(state, yield* Clock.currentTimeMillis))
          server.broadcast(latest)
          // This event makes open pages ask for the ring again, after a change of the nodes file.
          const ring = Server.event("ring", { ...assumed(), nodes: [...state.nodes.keys()] })
          if (ring !== lastRing) server.broadcast(ring)
          lastRing = ring
          yield* Effect.sleep(broadcastEvery)
        })
      )
  }
  return source
})
