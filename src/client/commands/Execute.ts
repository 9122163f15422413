/**
 * Runs commands: on the fast path as long as nothing fails, with failover when something does. A node's **dialect** is
 * its version of GhostDB's protocol, which is unknown until a first ping, the **handshake**.
 */

import * as Effect from "effect/Effect"
import type * as Tracer from "effect/Tracer"
import { type Fault, KeyError, type NoMoreServers } from "../../core/model/GhostDBError.ts"
import { keyError } from "../../core/model/keyError.ts"
import type { Reply } from "../../core/model/Wire.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as CommandSpan from "../../core/telemetry/CommandSpan.ts"
import * as Telemetry from "../../core/telemetry/Telemetry.ts"
import type * as ClusterState from "../cluster/ClusterState.ts"
import * as Routing from "../cluster/Routing.ts"
import { protocolOf } from "../protocol/Dialects.ts"
import type * as Protocol from "../protocol/Protocol.ts"
import type { EarlierRequest, Exchange } from "../transport/Transport.ts"
import {
  type AddEvent,
  type Command,
  type CommandResult,
  type Environment,
  elapsed,
  type FirstAttempt,
  handshake,
  now,
  refuse,
  type ToRequest
} from "./Command.ts"
import { runWithFailover } from "./Failover.ts"
import * as NodeLimit from "./NodeLimit.ts"
import { earlierRequests, Outgoing, prepare } from "./Outgoing.ts"

/** Makes the function that adds the steps of a command to its span, as events. */
export const eventsOf =
  ({ clock }: Environment, span: Tracer.Span): AddEvent =>
  (name, node, reason, others) =>
    span.event(name, clock.currentTimeNanosUnsafe(), {
      ...(node === undefined ? {} : Telemetry.nodeAttributes(node)),
      ...(reason === undefined ? {} : { "error.type": reason }),
      ...others
    })

const traced = <A>(
  env: Environment,
  { operation }: Telemetry.Recorder,
  key: string | undefined,
  use: (addEvent: AddEvent) => CommandResult<A>
): CommandResult<A> => {
  const attributes = env.settings.keysInSpans && key !== undefined ? { "ghostdb.key": key } : {}
  return CommandSpan.one(CommandSpan.ghostdb, operation, attributes, (span) =>
    use((name, node, reason) => {
      // The span's own attributes name the node that was tried last.
      if (name === "attempt" && node !== undefined) {
        for (const attribute of Object.entries(Telemetry.nodeAttributes(node))) span.attribute(...attribute)
      }
      eventsOf(env, span)(name, node, reason)
    })
  )
}

/** A command on a key. */
export interface Keyed<A> {
  readonly recorder: Telemetry.Recorder
  readonly key: string
  readonly access: "read" | "write"
  readonly toRequest: ToRequest<A>
  /** When the command was issued, in milliseconds of the monotonic clock. */
  readonly startedAt: number
}

export const runKeyed = <A>(
  env: Environment,
  recorder: Telemetry.Recorder,
  key: string,
  access: "read" | "write",
  toRequest: ToRequest<A>
): CommandResult<A> =>
  Fibers.withCaller((fiber, caller) => {
    const error = keyError(key)
    if (error !== undefined) return refuse(recorder, error)
    if (!env.isTraced(fiber)) return new FastPath(env, recorder, key, access, toRequest, caller).run()
    return traced(env, recorder, key, (addEvent) =>
      Fibers.withCaller((_, caller) => new FastPath(env, recorder, key, access, toRequest, caller, addEvent).run())
    )
  })

/**
 * Runs a command on a key in the usual case, with one attempt on a known live node. It needs no retry schedule, no
 * timer and no frame on the fiber's stack. In any other case it falls back to {@link runWithFailover}.
 */
class FastPath<A> implements Keyed<A> {
  private readonly env: Environment
  readonly recorder: Telemetry.Recorder
  readonly key: string
  readonly access: "read" | "write"
  readonly toRequest: ToRequest<A>
  private readonly caller: Fibers.Caller
  private readonly addEvent: AddEvent | undefined
  readonly startedAt: number

  constructor(
    env: Environment,
    recorder: Telemetry.Recorder,
    key: string,
    access: "read" | "write",
    toRequest: ToRequest<A>,
    caller: Fibers.Caller,
    addEvent?: AddEvent
  ) {
    this.env = env
    this.recorder = recorder
    this.key = key
    this.access = access
    this.toRequest = toRequest
    this.caller = caller
    this.addEvent = addEvent
    this.startedAt = env.startedAt ?? now(env)
  }

  /** Routes and sends the command. `at` is the current time. */
  run(at = this.startedAt): CommandResult<A> {
    const { access, caller, env, key } = this
    const deadline = this.startedAt + env.settings.deadline
    const to = routeKey(env, env.cluster.state.current, key, access, at)
    if (typeof to === "string") return this.takeSlowPath()
    const { dialect, node } = to
    if (env.breaker?.isSilent(node) === true) return this.takeSlowPath()
    if (dialect === undefined) {
      // Thousands of commands may wait for a node's first answer, so each holds no more memory than a queued request.
      return Effect.matchEffect(env.unlessSilent(node, handshake(env, node, deadline), Effect.fail), {
        onFailure: (fault) => this.takeSlowPath({ node, dialect, fault }),
        onSuccess: () => this.run(now(env))
      })
    }
    const protocol = prepare(env, dialect, key, to, at, access === "write" ? this.toRequest : undefined)
    if (protocol === undefined) return refuse(this.recorder, new KeyError({ key, reason: "Empty" }))
    const request = this.toRequest(protocol)
    this.addEvent?.("attempt", node)
    env.attempts.attempted(node, 1)
    const exchange = new FastExchange(env, request, this, to)
    return env.exchange(node, request.command, exchange, deadline, caller)
  }

  takeSlowPath(first?: FirstAttempt): CommandResult<A> {
    return runWithFailover(this.env, keyCommand(this.env, this), first, this.addEvent)
  }
}

class FastExchange<A> extends Outgoing<A> implements Exchange<A, NoMoreServers | KeyError> {
  private readonly command: FastPath<A>
  private readonly to: ClusterState.NodeState

  constructor(env: Environment, request: Protocol.Request<A>, command: FastPath<A>, to: ClusterState.NodeState) {
    super(env, request, command.key)
    this.command = command
    this.to = to
  }

  /** The requests that the node must carry out first, such as the `delete` that some nodes need before a `put`. */
  get earlier(): ReadonlyArray<EarlierRequest> | undefined {
    return earlierRequests(this.env, this.request, this.key, this.to)
  }

  onReply(reply: Reply): CommandResult<A> {
    const decoded = this.read(reply)
    if (!decoded.ok) return this.onFault(decoded.fault)
    const { command, env } = this
    const { node } = this.to
    command.recorder.succeeded(decoded.answer, elapsed(env, command.startedAt))
    env.cluster.answered(node, command.startedAt)
    const done = Effect.succeed(decoded.answer)
    if (this.isOversized) return Effect.andThen(this.warnOversized, done)
    // A success clears the node's recent failures. `suspects` is read when the reply arrives, since other commands may
    // have failed after this command was sent.
    return env.cluster.suspects.has(node) ? Effect.andThen(env.cluster.succeeded(node), done) : done
  }

  onFault(fault: Fault | Protocol.Redirected): CommandResult<A> {
    return this.command.takeSlowPath({ node: this.to.node, dialect: this.to.dialect, fault: this.blamingSize(fault) })
  }
}

/**
 * Where a command on a key goes at `now`, milliseconds of the monotonic clock. In a raft cluster, a write goes to the
 * leader, and so does a read unless `readFrom` is `"any"`. Only a read needs the leader's lease to be valid, since
 * followers reject a write.
 */
export const routeKey = (
  { settings: { failover, readFrom } }: Environment,
  state: ClusterState.ClusterState,
  key: string,
  access: "read" | "write",
  now: number
): Routing.Route =>
  access === "read"
    ? Routing.route(state, key, readFrom !== "any", now, failover)
    : Routing.route(state, key, true, undefined, failover)

/** The node to which a write of the key would go now, if there is one. */
export const nodeForWrite = (env: Environment, key: string): ClusterState.NodeState | undefined => {
  const to = routeKey(env, env.cluster.state.current, key, "write", now(env))
  return typeof to === "string" ? undefined : to
}

/** A command on a key, for the path with failover. */
export const keyCommand = <A>(env: Environment, keyed: Keyed<A>): Command<A> => {
  const { access, key, recorder, startedAt, toRequest } = keyed
  const { deadline, failover, readFrom } = env.settings
  return {
    recorder,
    toRequest,
    key,
    access,
    startedAt,
    deadline: startedAt + deadline,
    route: (state) => routeKey(env, state, key, access, now(env)),
    withoutLeader:
      access === "read" && readFrom === "leaderPreferred"
        ? (state) => Routing.routeWithoutLeader(state, key)
        : undefined,
    only: failover === "none" ? Routing.ownerOf(env.cluster.state.current, key) : undefined
  }
}

/** Runs a command without a key, for which there is no KeyError. */
export const runUnkeyed = <A>(
  env: Environment,
  command: Command<A>,
  first?: FirstAttempt
): Effect.Effect<A, NoMoreServers> =>
  Effect.withFiber((fiber) =>
    Effect.catchTag(
      env.isTraced(fiber)
        ? traced(env, command.recorder, undefined, (addEvent) => runWithFailover(env, command, first, addEvent))
        : runWithFailover(env, command, first),
      "KeyError",
      Effect.die
    )
  )

/** Runs a command on one node. With `wantsLeader`, the leader runs it instead if the node is a raft member. */
export const runOn = <A>(
  env: Environment,
  recorder: Telemetry.Recorder,
  node: string,
  toRequest: ToRequest<A>,
  wantsLeader: boolean,
  startedAt: number
): Effect.Effect<A, NoMoreServers> =>
  runUnkeyed(env, {
    recorder,
    toRequest,
    only: node,
    startedAt,
    deadline: startedAt + env.settings.deadline,
    route: (state) => Routing.routeTo(state, node, wantsLeader)
  })

/**
 * Tests a node with an ordinary `get`, so that a failure can take the node out of the ring. If `fault` is given, the
 * probe counts it as the failure of its own first attempt.
 */
export const runProbe = (env: Environment, node: string, fault?: Fault): Effect.Effect<void> =>
  Effect.suspend(() => {
    const startedAt = now(env)
    const probe: Command<unknown> = {
      recorder: Telemetry.recorder("get", undefined),
      // Like real commands, the request has the member `Fence`, which this package's nodes use for conditional writes.
      // A node that is still catching up after an outage answers requests without it, and so would seem healthy.
      toRequest: ({ dialect }) =>
        protocolOf(dialect, env.cluster.state.current.nodes.get(node)?.fences).get("\u0001probe"),
      only: node,
      isProbe: true,
      startedAt,
      deadline: startedAt + env.settings.deadline,
      route: (state) => Routing.routeTo(state, node, false)
    }
    const dialect = env.cluster.state.current.nodes.get(node)?.dialect
    // `fault` may come from an interrupted caller's request, whose size is unknown. If the client may send requests
    // over the nodes' size limit (`isRaised`), a reset connection does not show that the node has failed.
    const isEvidence = fault !== undefined && !(fault.reason === "Reset" && NodeLimit.isRaised(env.settings))
    return Effect.ignore(runUnkeyed(env, probe, isEvidence ? { node, dialect, fault } : undefined))
  })
