/**
 * The data for the web page of `ghostdb ui` if the cache is on GhostDB nodes: their state, their memory and the hash
 * ring. Each client builds its own ring from the **nodes file**, the list of the nodes' addresses. So this command may
 * map keys to other nodes than the running programs do, and the page warns if that is so.
 */
import * as Clock from "effect/Clock"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as NodesFile from "../../../client/discovery/NodesFile.ts"
import type * as Monitor from "../../../client/operator/Monitor.ts"
import type { GhostDBService } from "../../../core/model/GhostDBService.ts"
import type { NodeList } from "../../../core/model/NodeList.ts"
import * as Ring from "../../../core/ring/Ring.ts"
import { GhostDB } from "../../../GhostDB.ts"
import {
  type ConnectionOptions,
  replicasOf,
  ringOf,
  topologyOf,
  type WatchedCluster
} from "../../connect/nodeClient.ts"
import { locateOn } from "../../entries/Place.ts"
import { type Route, routeOf } from "../../entries/Route.ts"
import { readMemories } from "../../reports/memories.ts"
import { takeSnapshot } from "../../reports/takeSnapshot.ts"
import * as Greetings from "./greetings.ts"
import * as OwnReads from "./ownReads.ts"
import type { Source } from "./PageSource.ts"
import { ringChangeHandler } from "./plan.ts"
import { recentGets } from "./recentGets.ts"
import * as Server from "./server.ts"
import type { AssumedReplicas, NodesState } from "./wire.ts"

const assumedReplicas = (connection: ConnectionOptions, nodes: NodeList): AssumedReplicas => ({
  replicas: replicasOf(connection, nodes),
  source: Option.isSome(connection.replicas) ? "option" : nodes.replicas === undefined ? "default" : "file"
})

/**
 * The text after "Found" or "Not found": which node has served a key, and which others hold it or would. `absent` are
 * the dead nodes in whose place `node` serves. `owners` are the nodes in the ring's order, from the key's owner on.
 */
const whereOf = ({ absent, node, replicated }: Route, owners: ReadonlyArray<string>, state: Monitor.MonitorState) => {
  if (replicated) return `on ${node}. Every member of its raft cluster holds every key.`
  if (absent[0] !== undefined) return `on ${node}, in place of ${absent[0].node}.`
  const fallback = owners.find((other) => other !== node && state.nodes.get(other)?.status !== "dead")
  return `on ${node}, its owner.${fallback === undefined ? "" : ` If that is down, ${fallback} takes over.`}`
}

/** All open pages share the polls of the nodes. `listed` gives the current content of the nodes file. */
export const make = Effect.fnUntraced(function* (
  { connection, interval }: { readonly connection: ConnectionOptions; readonly interval: Duration.Duration },
  { connections, listed, monitor, newClient, probe }: WatchedCluster
) {
  const memories = yield* Effect.cachedWithTTL(readMemories(monitor, probe), interval)
  const assumed = () => assumedReplicas(connection, listed())
  // A large ring takes long to make, so there is one for each content of the nodes file.
  const rings = new WeakMap<NodeList, Ring.Ring>()
  const ring = () => rings.getOrInsertComputed(listed(), (nodes) => ringOf(connection, nodes))
  const greetings = Greetings.make(monitor, connections, ring)
  yield* Effect.forkScoped(Effect.repeat(greetings.refresh, Schedule.spaced(interval)))
  // The nodes count the page's lookups like any reads. These are recorded, so that the hit rate can leave them out.
  const ownReads = OwnReads.make()
  const source: Source = {
    name: NodesFile.redact(connection.nodes),
    hasNodes: true,
    db: ownReads.recording(yield* GhostDB),
    // Each lookup has a new client, as `ghostdb get` has. An older one would avoid a node for a while after its return.
    reader: Effect.map(newClient, ownReads.recording),
    locationOf: Effect.fnUntraced(function* (db: GhostDBService, key: string) {
      const route = routeOf(yield* topologyOf(db), ring(), key)
      const where = whereOf(route, Ring.owners(ring(), key), yield* monitor.state)
      return { ...route, ...(yield* locateOn(connections, route, key)), where }
    }),
    kind: Effect.andThen(greetings.refresh, greetings.kind),
    hasOtherRing: Effect.map(Effect.andThen(greetings.refresh, greetings.otherRing), (text) => text !== undefined),
    handlers: { memory: () => memories, ring: ringChangeHandler(monitor, assumed) },
    events: Effect.gen(function* () {
      const state = yield* monitor.state
      const snapshot: NodesState = {
        ...takeSnapshot(state, yield* Clock.currentTimeMillis),
        gets: recentGets(state, ownReads.on),
        otherRing: (yield* greetings.otherRing) ?? null
      }
      // A page asks for the ring's shares again when the event `ring` has changed.
      const ringEvent = { ...assumed(), nodes: [...state.nodes.keys()], placement: snapshot.placement }
      return Server.event("snapshot", snapshot) + Server.event("ring", ringEvent)
    })
  }
  return source
})
