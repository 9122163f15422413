/**
 * What the stages of a command share: its environment, its description, and its errors.
 *
 * 1. `Execute` routes the command, and makes one attempt if the node is known and live. That is the **fast path**.
 * 2. In any other case, or if that attempt fails, `Failover` takes over, with retries and other nodes.
 *
 * In both, `Outgoing` makes the request and reads its reply. A node's **dialect** is the version of GhostDB's protocol
 * that it speaks, which a first ping, the **handshake**, finds out.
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
import * as RequestSizeLimit from "../../core/model/RequestSizeLimit.ts"
import { escaped, shorten } from "../../core/model/shown.ts"
import { shownKey } from "../../core/model/shownKey.ts"
import type { Deadlines } from "../../core/runtime/DeadlineTimers.ts"
import * as EventLoop from "../../core/runtime/EventLoop.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { Registry } from "../../core/runtime/Registry.ts"
import type * as Telemetry from "../../core/telemetry/Telemetry.ts"
import type * as Cluster from "../cluster/Cluster.ts"
import type * as ClusterState from "../cluster/ClusterState.ts"
import * as Routing from "../cluster/Routing.ts"
import type * as Protocol from "../protocol/Protocol.ts"
import type { Connections } from "../transport/Transport.ts"
import type { Abandoned } from "./Abandoned.ts"
import type * as FailoverState from "./FailoverState.ts"

export interface Environment {
  readonly cluster: Cluster.Cluster
  /** Follows up the requests of interrupted callers, so that a dead node is still noticed. */
  readonly abandoned: Abandoned
  readonly post: Connections["post"]
  /** Like `post`, but continues with callbacks where the reply is read, which saves steps of the fiber. */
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
  readonly beforeFailing: Effect.Effect<void>
  readonly isTraced: (fiber: Fiber.Fiber<unknown, unknown>) => boolean
}

export type ToRequest<A> = (protocol: Protocol.Protocol) => Protocol.Request<A>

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
 * The node for which a command on a key waits. If the route gives only a reason why there is none, such as "no leader",
 * it is the key's node on the ring.
 */
export const awaitedNode = (state: ClusterState.ClusterState, to: Routing.Route, key: string): string =>
  typeof to === "string" ? (Routing.ownerOf(state, key) ?? "") : to.node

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

export const refuse = (recorder: Telemetry.Recorder, error: KeyError): KeyError => {
  recorder.failed(error._tag, 0)
  return error
}
