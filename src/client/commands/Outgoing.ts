/**
 * Makes a command's request for one node, and reads its reply. That includes the limits on a request's size: the client
 * does not send one over `maxRequestBytes`, and a node or a proxy may refuse a smaller one.
 */

import * as Effect from "effect/Effect"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { Dialect } from "../../core/model/Dialect.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { oversizeBytes } from "../../core/model/JsonCodec.ts"
import { type JsonText, type Reply, withheld } from "../../core/model/Wire.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type * as ClusterState from "../cluster/ClusterState.ts"
import * as Routing from "../cluster/Routing.ts"
import { protocolOf } from "../protocol/Dialects.ts"
import type * as Protocol from "../protocol/Protocol.ts"
import type { EarlierRequest } from "../transport/Transport.ts"
import { type Environment, type ToRequest, warnOversized } from "./Command.ts"
import * as NodeLimit from "./NodeLimit.ts"

/**
 * The last step before a command goes to the node `to`, which is undefined if it has left the cluster meanwhile. Gives
 * the protocol to use, or undefined if the node's dialect (its version of the protocol) refuses the key. `write` makes
 * the request of a write, and is undefined for a read.
 */
export const prepare = (
  env: Environment,
  dialect: Dialect,
  key: string,
  to: ClusterState.NodeState | undefined,
  now: number,
  write: ToRequest<unknown> | undefined
): Protocol.Protocol | undefined => {
  const { cluster, settings } = env
  const protocol = protocolOf(dialect, to?.fences)
  if (key === "" && !protocol.allowsEmptyKey) return undefined
  if (to === undefined) return protocol
  if (dialect === "raft") {
    const readsFromLeader = write === undefined && settings.readFrom !== "any"
    if (readsFromLeader) cluster.renewLease(now)
    return protocol
  }
  if (cluster.state.current.counts.dead === 0) return protocol
  // The node may stand in for the key's dead owner, its node on the hash ring.
  if (write !== undefined) rememberFallbackWrite(env, key, to, protocol, write)
  return cluster.withAbsentOwners(protocol, to, key)
}

/** Remembers a write to a node that stands in for the key's owner, so that the key is deleted there later. */
const rememberFallbackWrite = (
  { cluster, settings }: Environment,
  key: string,
  to: ClusterState.NodeState,
  protocol: Protocol.Protocol,
  write: ToRequest<unknown>
): void => {
  // A node with `fences` (conditional writes) is one of this package's, which drop such keys by themselves.
  if (to.fences === true || !Routing.isFallback(cluster.state.current, key, to)) return
  const willBeSent = oversizeBytes(write(protocol).encode(), settings.maxRequestBytes) === undefined
  if (willBeSent) cluster.recordFallbackWrite(key, to.node)
}

/**
 * The requests that a node must carry out before `request`, such as the `delete` before a `put`. There are none if the
 * node replaces entries by itself, or if the setting `overwrites` is off. That setting does not apply to this package's
 * own keys, such as those that record tags' expiries, which are always overwritten.
 */
export const earlierRequests = (
  { settings }: Environment,
  request: Pick<Protocol.Request<unknown>, "earlier">,
  key: string | undefined,
  to: ClusterState.NodeState | undefined
): ReadonlyArray<EarlierRequest> | undefined => {
  if (to?.replaces === true) return undefined
  return settings.overwrites || key === undefined || ReservedKeys.isOverwritten(key) ? request.earlier : undefined
}

/** A request on its way to one node. It is encoded only when the transport can write it. */
export class Outgoing<A> {
  protected readonly env: Environment
  protected readonly request: Protocol.Request<A>
  protected readonly key: string | undefined
  /** The request's size, if it was found to exceed `maxRequestBytes`. */
  #oversize: number | undefined
  #wasRefused = false
  #isOverNodeLimit = false

  constructor(env: Environment, request: Protocol.Request<A>, key: string | undefined) {
    this.env = env
    this.request = request
    this.key = key
  }

  /** Encodes the request. Gives undefined if it is too large. */
  body(): JsonText | undefined {
    const body = this.request.encode()
    this.#oversize = oversizeBytes(body, this.env.settings.maxRequestBytes)
    if (this.#oversize !== undefined) return undefined
    this.#isOverNodeLimit = NodeLimit.isExceeded(this.env.settings, body)
    return body
  }

  /**
   * A node breaks the connection of a request over 4 MiB, which is no sign that the node is dead. So for such a
   * request, a reset or status 400 becomes the fault `cutOff`, which says that the size may be the cause.
   */
  blamingSize(fault: Fault | Protocol.Redirected): Fault | Protocol.Redirected {
    return this.#isOverNodeLimit ? NodeLimit.blamingSize(fault) : fault
  }

  post(node: string, deadline: number): Effect.Effect<Reply, Fault> {
    const { env, request } = this
    env.attempts.attempted(node, 1)
    const earlier = earlierRequests(env, request, this.key, env.cluster.state.current.nodes.get(node))
    if (earlier === undefined) return env.post(node, request.command, () => this.body(), deadline)
    const exchange = { body: () => this.body(), earlier, onReply: Effect.succeed<Reply>, onFault: Effect.fail<Fault> }
    return Fibers.withCaller((_, caller) => env.exchange(node, request.command, exchange, deadline, caller))
  }

  /** Decodes a reply. A request too large to be sent (`withheld`), or for the node, gets the answer `whenTooLarge`. */
  read(reply: Reply): Protocol.Decoded<A> {
    if (reply.status === 200) return this.request.decode(reply)
    this.#wasRefused = reply.status === tooLarge
    return reply.status === withheld.status || this.#wasRefused
      ? { ok: true, answer: this.request.whenTooLarge }
      : this.request.decode(reply)
  }

  get isOversized(): boolean {
    return this.#oversize !== undefined || this.#wasRefused
  }

  get warnOversized(): Effect.Effect<void> {
    return this.#wasRefused
      ? warnRefused(this.env, this.request, this.key)
      : warnOversized(this.env, this.request.command, this.key, this.#oversize)
  }
}

/** The HTTP status with which a node, or a proxy in front of it, refuses a request that is too large for it. */
export const tooLarge = 413

/** Warns of a request that a node has refused for its size, by default with the status {@link tooLarge}. */
export const warnRefused = (
  env: Environment,
  request: Pick<Protocol.Request<unknown>, "command" | "encode">,
  key: string | undefined,
  what = "refused (HTTP 413): it is too large for the node, which takes 4 MiB, or for a proxy; set maxRequestBytes to their limit"
): Effect.Effect<void> =>
  Effect.suspend(() => warnOversized(env, request.command, key, oversizeBytes(request.encode(), 0), what))
