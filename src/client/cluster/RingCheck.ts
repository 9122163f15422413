/**
 * Compares a client's hash ring with the one that each node knows from its other clients, since clients with different
 * rings miss each other's writes. That is a part of the first ping, so even a script with one command hears of a
 * difference. Times are milliseconds of the monotonic clock.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as RingId from "../../core/model/RingId.ts"
import * as Ring from "../../core/ring/Ring.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { reminder } from "../protocol/RingRequest.ts"
import type { Connections } from "../transport/Transport.ts"
import * as ClusterState from "./ClusterState.ts"
import { request } from "./ownRequest.ts"
import type { StateRef } from "./StateRef.ts"

export interface RingCheck {
  /**
   * Sends a request with `send`, which gets the id of the client's ring to include (the announcement). If `ringIn`
   * finds the id of a ring in the answer, the two are compared.
   */
  readonly exchange: <A, E>(
    node: string,
    send: (announcement: RingId.Announcement) => Effect.Effect<A, E>,
    ringIn: (answer: A) => string | undefined
  ) => Effect.Effect<A, E>
  /**
   * Called when a command that began at `at` is answered. Sends the client's ring to the nodes again if a minute has
   * passed. Commands trigger this instead of a timer, so that an idle client sends nothing.
   */
  readonly onAnswered: (at: number) => void
  /** Takes the client's new list of nodes, and tells the nodes of the new ring at once. */
  readonly reloaded: () => void
}

const reminderInterval = 60_000

/** How long a change of the nodes file may take to reach all clients. A mounted ConfigMap can need two minutes. */
const spreadTime = 3 * 60_000

/**
 * The id by which rings are compared. It leaves out the order of the nodes, which matters only where two points have
 * the same hash.
 */
export const idOf = (ring: Ring.Ring): string => {
  const nodes = [...Ring.nodes(ring)].sort()
  return RingId.make(ring.replicas, nodes.length, Ring.crc32(nodes.join(" ")))
}

export const make = Effect.fnUntraced(function* (
  ref: StateRef,
  connections: Connections,
  { announces, onDifference }: RingId.RingCheckRole
): Effect.fn.Return<RingCheck, never, Scope.Scope> {
  const clock = yield* Clock.Clock
  const scope = yield* Effect.scope
  const runtime = yield* Effect.context()
  /**
   * The nodes that support the comparison of rings. For each, `agreed` is the last ring id on which it agreed with this
   * client, and `differsSince` is when the two began to differ.
   */
  const known = new Map<string, { readonly agreed: string | undefined; readonly differsSince?: number }>()
  let ownId = idOf(ref.current.ring)
  let remindAt = Fibers.now(clock) + reminderInterval

  const compare = (node: string, sentId: string, othersId: string | undefined): Effect.Effect<void> => {
    if (othersId === undefined || !ref.current.nodes.has(node)) known.delete(node)
    // An empty id says that the node knows of no ring yet. In an announcement, it only asks for the node's ring.
    else if (othersId === sentId || othersId === "") known.set(node, { agreed: sentId })
    else {
      const now = Fibers.now(clock)
      const { agreed, differsSince = now } = known.get(node) ?? {}
      known.set(node, { agreed, differsSince })
      // If the client and the node have agreed before, a new nodes file may not have reached all clients yet. So the
      // difference is reported only after `spreadTime`.
      if (agreed === undefined || now - differsSince >= spreadTime) return onDifference(node, sentId, othersId)
    }
    return Effect.void
  }

  const exchange: RingCheck["exchange"] = (node, send, ringIn) =>
    Effect.suspend(() => {
      const sent = ownId
      const agreed = known.get(node)?.agreed
      const announcement = announces ? { Ring: sent, Was: agreed === sent ? undefined : agreed } : { Ring: "" }
      return Effect.tap(send(announcement), (answer) => compare(node, sent, ringIn(answer)))
    })

  const remind = () => {
    remindAt = Fibers.now(clock) + reminderInterval
    for (const node of known.keys()) {
      if (!ClusterState.isLive(ref.current, node)) continue
      const reminded = exchange(
        node,
        (announcement) => request(connections, node, reminder(announcement), remindAt),
        (id) => id
      )
      Effect.runForkWith(runtime)(Fibers.forkIn(scope)(Effect.interruptible(Effect.ignore(reminded))))
    }
  }

  return {
    exchange,
    onAnswered: (at) => {
      if (at >= remindAt) remind()
    },
    reloaded: () => {
      const before = ownId
      ownId = idOf(ref.current.ring)
      for (const node of known.keys()) if (!ref.current.nodes.has(node)) known.delete(node)
      if (ownId !== before) remind()
    }
  }
})
