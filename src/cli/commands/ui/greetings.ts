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

/** In a ping's reply, `fence` is a write token from a node, `byKey` from a gateway, and absent from a Go server. */
const kindOf = ({ dialect, fence }: Greeting): ServerKind =>
  fence === Fence.byKey ? "gateway" : fence === undefined || dialect === "raft" ? "go" : "node"

export const make = (monitor: Monitor.Monitor, connections: Connections, ring: () => Ring): Greetings => {
  const latest = new Map<string, Greeting>()
  const notDead = Effect.map(monitor.state, ({ nodes }) =>
    [...nodes.values()].flatMap(({ node, status }) => (status === "dead" ? [] : node))
  )
  const greet = (node: string) =>
    Effect.ignore(Effect.map(request(connections, node, greetWith({ Ring: "" })), (told) => latest.set(node, told)))
  return {
    refresh: Effect.flatMap(notDead, Effect.forEach(greet, { concurrency: "unbounded", discard: true })),
    kind: Effect.map(monitor.state, ({ nodes }) => {
      const [kind = "go", ...others] = new Set(
        [...latest].flatMap(([node, told]) => (nodes.has(node) ? kindOf(told) : []))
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
