/**
 * Reads and writes an entry on one given node, bypassing the hash ring. That is for the records that every node holds,
 * such as the gossip about unreachable nodes. No metric or span shows these requests.
 *
 * After an outage, a node may answer with a redirect. That asks the client to carry **hints**, the keys that were
 * written on one node in another's place, to their owner, and then to send the request again.
 */

import * as Effect from "effect/Effect"
import type { Nodes } from "../../core/backend/NodeAccess.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { stringify } from "../../core/model/JsonCodec.ts"
import { Ttl } from "../../core/model/Ttl.ts"
import * as ClusterState from "../cluster/ClusterState.ts"
import { protocolOf } from "../protocol/Dialects.ts"
import { inOrder } from "../transport/PostOnly.ts"
import { type Environment, now, type ToRequest } from "./Command.ts"
import { lateHandoff } from "./FailoverState.ts"
import { earlierRequests } from "./Outgoing.ts"

/** A node has several kinds of redirects, and may send one after the other. */
const maxRequests = 4

const ask = Effect.fnUntraced(function* <A>(
  env: Environment,
  node: string,
  key: string,
  toRequest: ToRequest<A>
): Effect.fn.Return<A, Fault> {
  const { cluster } = env
  const deadline = now(env) + env.settings.deadline
  for (let left = maxRequests; left > 0; left--) {
    const { dialect } = yield* cluster.handshake(node, deadline)
    const to = cluster.state.current.nodes.get(node)
    const request = toRequest(protocolOf(dialect, to?.fences))
    // A Go server needs a `delete` before a `put`.
    const earlier = earlierRequests(env, request, key, to)
    const reply = yield* inOrder((...one) => env.post(node, ...one, deadline), request.command, request.encode, earlier)
    const decoded = request.decode(reply)
    if (decoded.ok) return decoded.answer
    const { fault } = decoded
    if (fault.reason !== "Redirected") return yield* Effect.fail(fault)
    const { redirect } = fault
    // If this node holds hints for a live owner, a command only starts their delivery. This waits for it.
    yield* redirect._tag === "HasHints" && ClusterState.isLive(cluster.state.current, redirect.owner)
      ? cluster.deliverHints(node, redirect.owner)
      : cluster.followRedirect(node, redirect, deadline)
  }
  return yield* Effect.fail(lateHandoff(node))
})

/** There are no retries here, so a fault goes to `abandoned`, whose probe finds out whether the node is dead. */
export const get = (env: Environment, node: string, key: string): ReturnType<Nodes["get"]> =>
  Effect.tapError(
    ask(env, node, key, (protocol) => protocol.get(key)),
    (fault) => Effect.sync(() => ClusterState.blamesNode(fault) && env.abandoned.report(node, fault))
  )

export const put = (env: Environment, node: string, key: string, value: unknown): ReturnType<Nodes["put"]> =>
  ask(env, node, key, (protocol) => protocol.put(key, () => stringify(key, value), Ttl.forever))
