/**
 * What all stages of a command share: its environment, its request, and how a reply becomes an answer. A node's
 * **dialect** is the version of GhostDB's protocol that it speaks, which a first ping, the **handshake**, finds out.
 */

import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as CircuitBreaker from "../../core/backend/CircuitBreaker.ts"
import type { WriteSequence } from "../../core/backend/IdempotentWrite.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { Dialect } from "../../core/model/Dialect.ts"
import type * as GhostDBConfig from "../../core/model/GhostDBConfig.ts"
import { type Fault, type KeyError, type NodeFailure, NoMoreServers } from "../../core/model/GhostDBError.ts"
import { oversizeBytes } from "../../core/model/JsonCodec.ts"
import * as RequestSizeLimit from "../../core/model/RequestSizeLimit.ts"
import { escaped, shorten } from "../../core/model/shown.ts"
import { shownKey } from "../../core/model/shownKey.ts"
import { type JsonText, type Reply, withheld } from "../../core/model/Wire.ts"
import type { Deadlines } from "../../core/runtime/DeadlineTimers.ts"
import * as EventLoop from "../../core/runtime/EventLoop.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Registry } from "../../core/runtime/Registry.ts"
import type * as Telemetry from "../../core/telemetry/Telemetry.ts"
import type * as Cluster from "../cluster/Cluster.ts"
import type * as ClusterState from "../cluster/ClusterState.ts"
import * as Routing from "../cluster/Routing.ts"
import { protocolOf } from "../protocol/Dialects.ts"
import type * as Protocol from "../protocol/Protocol.ts"
import type { Connections, EarlierRequest } from "../transport/Transport.ts"
import type { Abandoned } from "./Abandoned.ts"
import type * as FailoverState from "./FailoverState.ts"
import * as NodeLimit from "./NodeLimit.ts"

export interface Environment {
  readonly cluster: Cluster.Cluster
  /** Follows up the requests of interrupted callers, so that a dead node is still noticed. */
  readonly abandoned: Abandoned
  readonly post: Connections["post"]
  readonly exchange: NonNullable<Connections["exchange"]>
  readonly postMany: NonNullable<Connections["postMany"]>
  readonly settings: GhostDBConfig.Settings
  readonly requestLimit?: RequestSizeLimit.RequestLimit | undefined
  readonly clock: Clock.Clock
  readonly deadlines: Deadlines
  /** Numbers the writes for their idempotency keys. */
  readonly writeSequence: WriteSequence
  /** Whether the client is `GhostDBMemory`, whose node answers each request at once, and never fails. */
  readonly isMemory: boolean
  /** The registry of the client's metrics; undefined if metrics are off. */
  readonly registry: Registry | undefined
  readonly attempts: Telemetry.Attempts
  /** The deadline counts from this time of the monotonic clock, if the caller has already used some of it. */
  readonly startedAt?: number | undefined
  /** The circuit breaker, which is set only for the commands of a read that has a timeout. */
  readonly breaker?: CircuitBreaker.Breaker<string> | undefined
  /**
   * Runs an effect that waits for a node. If the circuit breaker finds that the node has stopped answering, the effect
   * is abandoned and `orElse` runs instead.
   */
  readonly unlessSilent: <A, E>(
    node: string,
    effect: Effect.Effect<A, E>,
    orElse: (fault: Fault) => Effect.Effect<A, E>
  ) => Effect.Effect<A, E>
  /** A command runs this before it fails for lack of a node's answer: see {@link beforeFailing}. */
  readonly beforeFailing: Effect.Effect<void>
  /** Whether a command of the fiber has a span. */
  readonly isTraced: (fiber: Fiber.Fiber<unknown, unknown>) => boolean
}

/** Builds a command's request for a dialect. */
export type ToRequest<A> = (protocol: Protocol.Protocol) => Protocol.Request<A>

/** A command: its request, and its route through the current cluster. */
export interface Command<A> extends FailoverState.Destination {
  readonly recorder: Telemetry.Recorder
  readonly toRequest: ToRequest<A>
  /** Absent for commands without a key. */
  readonly key?: string
  readonly access?: "read" | "write"
  /** When the command was issued, and its deadline, in milliseconds of the monotonic clock. */
  readonly startedAt: number
  readonly deadline: number
}

export type CommandResult<A> = Effect.Effect<A, NoMoreServers | KeyError>

/** The first attempt of a command, which has failed on the fast path. The path with failover continues from it. */
export interface FirstAttempt {
  readonly node: string
  /** Undefined if the handshake failed. */
  readonly dialect: Dialect | undefined
  readonly fault: Fault | Protocol.Redirected
  /** Tells the cluster that the command has failed on a node. Default: `Cluster.failed`. */
  readonly report?: Cluster.Cluster["failed"]
}

export type AddEvent = (name: string, node?: string, reason?: string, others?: Record<string, unknown>) => void

export const attemptFailed = (env: Environment, node: string, { reason }: Fault, addEvent?: AddEvent): void => {
  env.attempts.failed(node, reason)
  addEvent?.("attempt failed", node, reason)
}

/** Waits for the protocol of a node. A handshake that fails counts against the node even if the caller has left. */
export const handshake = (
  { abandoned, cluster }: Environment,
  node: string,
  deadline: number
): Effect.Effect<Protocol.Protocol, Fault> => cluster.handshake(node, deadline, abandoned.takeOverHandshake)

/**
 * The last step before a command goes to the node `to`. Gives the protocol to use, or undefined if the node's dialect
 * refuses the key. `write` makes the request of a write, and is undefined for a read. There are two side effects:
 *
 * - A read from the raft leader renews the leader's lease.
 * - A write to a node that stands in for the key's dead owner is remembered, so that the key is deleted there later.
 *   That is skipped if the write is too large to be sent, or if the node drops the key by itself, as the nodes of this
 *   package do. They are recognized by `fences`, their support for conditional writes.
 */
export const prepare = (
  { cluster, settings }: Environment,
  dialect: Dialect,
  key: string,
  to: ClusterState.NodeState | undefined,
  now: number,
  write: ToRequest<unknown> | undefined
): Protocol.Protocol | undefined => {
  const protocol = protocolOf(dialect, to?.fences)
  if (key === "" && !protocol.allowsEmptyKey) return undefined
  if (to === undefined) return protocol
  if (dialect === "raft") {
    if (write === undefined && settings.readFrom !== "any") cluster.renewLease(now)
    return protocol
  }
  if (cluster.state.current.counts.dead === 0) return protocol
  if (
    to.fences !== true &&
    write !== undefined &&
    Routing.isFallback(cluster.state.current, key, to) &&
    oversizeBytes(write(protocol).encode(), settings.maxRequestBytes) === undefined
  ) {
    cluster.recordFallbackWrite(key, to.node)
  }
  // A node that stands in for the key's dead owner (its node on the hash ring) is told whose key this is.
  return cluster.withAbsentOwners(protocol, to, key)
}

/** The node that the circuit breaker judges for a command on a key: `to` or, if that is no node, the key's owner. */
export const awaitedNode = (state: ClusterState.ClusterState, to: Routing.Route, key: string): string =>
  typeof to === "string" ? (Routing.ownerOf(state, key) ?? "") : to.node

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

  /** One attempt on one node. */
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

  /** Whether to warn that the request was too large. */
  get isOversized(): boolean {
    return this.#oversize !== undefined || this.#wasRefused
  }

  get warnOversized(): Effect.Effect<void> {
    return this.#wasRefused
      ? warnRefused(this.env, this.request, this.key)
      : warnOversized(this.env, this.request.command, this.key, this.#oversize)
  }
}

/** Warns of a request that is not sent. */
export const warnOversized = (
  { requestLimit, settings: { keysInLogs, maxRequestBytes } }: Pick<Environment, "requestLimit" | "settings">,
  command: string,
  key: string | undefined,
  bytes: number | undefined,
  what = `not sent: it is larger than ${RequestSizeLimit.nameOf(requestLimit)}`
): Effect.Effect<void> =>
  Effect.logWarning(`GhostDB request ${what}`).pipe(
    Effect.annotateLogs({
      command,
      key:
        key === undefined ? key : keysInLogs ? escaped(shorten(key)) : shownKey(ReservedKeys.outOfNamespace(key).text),
      bytes,
      ...(requestLimit?.annotations ?? { maxRequestBytes })
    })
  )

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

/** Milliseconds of the monotonic clock. */
export const now = ({ clock }: Environment): number => Fibers.now(clock)

/** Seconds since a command began. */
export const elapsed = (env: Environment, startedAt: number): number => (now(env) - startedAt) / 1000

/** The error of a command, without a stack trace, which would show only the runtime and cost more than all the rest. */
export const noMoreServers = (failures: ReadonlyArray<NodeFailure>): NoMoreServers => {
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = 0
  const error = new NoMoreServers({ failures })
  Error.stackTraceLimit = stackTraceLimit
  return error
}

/**
 * Yields to the event loop, as the wait for an answer would. A command can fail without any I/O, as when its node is
 * dead, silent or congested, and a caller in a loop would then starve the timers and sockets that could end the
 * trouble. `Effect.yieldNow` would never end under a test's fake timers. It is used for nodes in this process all the
 * same, since their answers go through Effect's scheduler too, which a simulation replaces.
 */
export const beforeFailing = (isInProcess: boolean): Effect.Effect<void> =>
  isInProcess ? Effect.yieldNow : Effect.callback<void>((resume) => EventLoop.inLaterTurn(() => resume(Effect.void)))

/** Records in the metrics that a command has failed because its key is invalid, and returns the error. */
export const refuse = (recorder: Telemetry.Recorder, error: KeyError): KeyError => {
  recorder.failed(error._tag, 0)
  return error
}
