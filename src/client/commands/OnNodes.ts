/**
 * Reads and writes an entry on one given node, bypassing the hash ring. That is for the records that every node holds,
 * such as the gossip about unreachable nodes. No metric or span shows these requests.
 */
import * as Effect from "effect/Effect"
import type { Nodes } from "../../core/backend/NodeAccess.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { stringify } from "../../core/model/JsonCodec.ts"
import { Ttl } from "../../core/model/Ttl.ts"
import * as ClusterState from "../cluster/ClusterState.ts"
import { protocolOf } from "../protocol/Dialects.ts"
import { inOrder } from "../transport/PostOnly.ts"
import { type Environment, earlierRequests, now, type ToRequest } from "./Command.ts"
import { lateHandoff } from "./FailoverState.ts"

const ask = Effect.fnUntraced(function* <A>(
  env: Environment,
  node: string,
  key: string,
  toRequest: ToRequest<A>
): Effect.fn.Return<A, Fault> {
  const { cluster } = env
  const deadline = now(env) + env.settings.deadline
  // A node that catches up after an outage redirects the request once for each step that the client must take.
  for (let left = 4; left > 0; left--) {
    const { dialect } = yield* cluster.handshake(node, deadline)
    const to = cluster.state.current.nodes.get(node)
    const request = toRequest(protocolOf(dialect, to?.fences))
    const earlier = earlierRequests(env, request, key, to)
    const reply = yield* inOrder((...one) => env.post(node, ...one, deadline), request.command, request.encode, earlier)
    const decoded = request.decode(reply)
    if (decoded.ok) return decoded.answer
    const { fault } = decoded
    if (fault.reason !== "Redirected") return yield* Effect.fail(fault)
    const { redirect } = fault
    // Unlike a command, this waits until the owner has learned which of its keys were written on this node.
    yield* redirect._tag === "HasHints" && ClusterState.isLive(cluster.state.current, redirect.owner)
      ? cluster.deliverHints(node, redirect.owner)
      : cluster.followRedirect(node, redirect, deadline)
  }
  return yield* Effect.fail(lateHandoff(node))
})

export const get = (env: Environment, node: string, key: string): ReturnType<Nodes["get"]> =>
  Effect.tapError(
    ask(env, node, key, (protocol) => protocol.get(key)),
    (fault) => Effect.sync(() => ClusterState.blamesNode(fault) && env.abandoned.report(node, fault))
  )

export const put = (env: Environment, node: string, key: string, value: unknown): ReturnType<Nodes["put"]> =>
  ask(env, node, key, (protocol) => protocol.put(key, () => stringify(key, value), Ttl.forever))
