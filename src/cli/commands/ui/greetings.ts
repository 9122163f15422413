/** Pings the nodes for `ghostdb ui`, to learn which kind of server they are and which hash ring their clients use. */
import * as Effect from "effect/Effect"
import { request } from "../../../client/cluster/ownRequest.ts"
import { idOf } from "../../../client/cluster/RingCheck.ts"
import type * as Monitor from "../../../client/operator/Monitor.ts"
import { type Greeting, greetWith } from "../../../client/protocol/Dialects.ts"
import type { Connections } from "../../../client/transport/Transport.ts"
import * as Fence from "../../../core/model/Fence.ts"
import * as RingId from "../../../core/model/RingId.ts"
import type { Ring } from "../../../core/ring/Ring.ts"
import { otherRingText } from "../../connect/ringNotes.ts"
import type { ServerKind } from "./outages.ts"

export interface Greetings {
  /** Asks each node that is not dead. */
  readonly refresh: Effect.Effect<void>
  /** The kind of all nodes. If they differ or none has answered, it is the kind that promises least. */
  readonly kind: Effect.Effect<ServerKind>
  /** A warning if the clients of a live node use another ring than this command. */
  readonly otherRing: Effect.Effect<string | undefined>
}

/**
 * Tells servers apart by the `fence` in a ping's reply: a node of this package sends a token for conditional writes, a
 * gateway to Redis sends the constant `byKey`, and GhostDB's Go server sends none.
 */
const kindOf = ({ dialect, fence }: Greeting): ServerKind =>
  fence === Fence.byKey ? "gateway" : fence === undefined || dialect === "raft" ? "go" : "node"

export const make = (monitor: Monitor.Monitor, connections: Connections, ring: () => Ring): Greetings => {
  const latest = new Map<string, Greeting>()
  const notDead = Effect.map(monitor.state, ({ nodes }) =>
    [...nodes.values()].flatMap(({ node, status }) => (status === "dead" ? [] : node))
  )
  const greet = (node: string) =>
    // An empty `Ring` only asks which ring the node's clients use, and announces none.
    Effect.ignore(Effect.map(request(connections, node, greetWith({ Ring: "" })), (reply) => latest.set(node, reply)))
  return {
    refresh: Effect.flatMap(notDead, Effect.forEach(greet, { concurrency: "unbounded", discard: true })),
    kind: Effect.map(monitor.state, ({ nodes }) => {
      const [kind = "go", ...others] = new Set(
        [...latest].flatMap(([node, greeting]) => (nodes.has(node) ? kindOf(greeting) : []))
      )
      return others.length === 0 ? kind : "go"
    }),
    otherRing: Effect.map(notDead, (nodes) => {
      const own = idOf(ring())
      for (const node of nodes) {
        const others = latest.get(node)?.ring
        if (others && others !== own) return otherRingText(node, RingId.difference(own, others))
      }
      return undefined
    })
  }
}
