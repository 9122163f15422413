/**
 * The attempts of one command on one node. What follows an attempt that gets no answer depends on its fault:
 *
 * | fault                                         | counts against the node | next                            |
 * | --------------------------------------------- | ----------------------- | ------------------------------- |
 * | unreachable, reset, timed out, or a bad reply | yes (`blamesNode`)      | a retry by the `retry` schedule |
 * | a temporary refusal, such as HTTP 429         | no                      | the same (`isRepeatable`)       |
 * | any other refusal, or "not the raft leader"   | no                      | `Failed`                        |
 * | cut off, perhaps for the request's size       | no                      | one more attempt at once        |
 * | the deadline has passed                       | only an earlier fault   | `Late`                          |
 * | a redirect, to catch up after an outage       | no                      | that step, and then `Deferred`  |
 *
 * The cluster hears at once of a fault that counts (`disconnected`), since the node may have restarted, and of a
 * timeout (`attemptTimedOut`), which starts a ping in the background. Whether the node is dead is for `Failover` to
 * ask. A node's **dialect** is its version of GhostDB's protocol.
 */

import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Dialect } from "../../core/model/Dialect.ts"
import { type Fault, KeyError, type NodeFailure } from "../../core/model/GhostDBError.ts"
import { cutOff } from "../../core/model/RequestSizeLimit.ts"
import * as ClusterState from "../cluster/ClusterState.ts"
import type * as Protocol from "../protocol/Protocol.ts"
import {
  type AddEvent,
  attemptFailed,
  type Command,
  type Environment,
  type FirstAttempt,
  handshake,
  now
} from "./Command.ts"
import type * as FailoverState from "./FailoverState.ts"
import { Retries } from "./NodeRetries.ts"
import { Outgoing, prepare, warnRefused } from "./Outgoing.ts"

/**
 * Runs the retries or checks that follow a failure. If the caller is interrupted meanwhile, `abandoned` follows up the
 * last failure in its place, so that a dead node is still noticed.
 */
export const reportingIfAbandoned = <A>(
  { abandoned }: Environment,
  effect: Effect.Effect<A>,
  lastFailure: () => NodeFailure | undefined
): Effect.Effect<A> =>
  Effect.onInterrupt(effect, () =>
    Effect.sync(() => {
      const failure = lastFailure()
      if (failure !== undefined) abandoned.report(failure.node, failure)
    })
  )

/** Whether a fault means that no time is left for the command. */
export const isLate = ({ reason }: Fault, isPastDeadline: boolean): boolean =>
  reason === "QueueTimeout" || reason === "Deadline" || (reason === "Overloaded" && isPastDeadline)

/**
 * The failure of a command whose deadline has passed. A fault of the circuit breaker, a refusal, or a problem of this
 * process keeps its own reason.
 */
export const lateFailure = ({ breaker, settings }: Environment, node: string, fault: Fault): NodeFailure => {
  const faultClass = ClusterState.classify(fault)
  return fault === breaker?.fault || faultClass === "refusal" || (faultClass === "local" && fault.reason !== "Deadline")
    ? { ...fault, node }
    : { node, reason: "Deadline", detail: `no answer within the deadline of ${settings.deadline} ms` }
}

/**
 * The result of trying a command on one node.
 *
 * - `Refused`: the key is invalid in the node's dialect.
 * - `Moved`: the route now leads to another node, or to none.
 * - `Deferred`: the node has redirected the command, which can now be sent again.
 * - `Late`: the deadline has passed. `blamed` is an earlier failure that counts against the node.
 * - `Failed`: all attempts have failed.
 */
type Attempted<A> =
  | { readonly _tag: "Answered"; readonly answer: A }
  | { readonly _tag: "Refused"; readonly error: KeyError }
  | { readonly _tag: "Moved" }
  | { readonly _tag: "Deferred" }
  | { readonly _tag: "Late"; readonly failure: NodeFailure; readonly blamed: NodeFailure | undefined }
  | { readonly _tag: "Failed"; readonly failure: NodeFailure; readonly dialectUsed: Dialect | undefined }

type Attempt<A> = Effect.Effect<Attempted<A>, Fault | Protocol.Redirected>

const moved = Effect.succeed({ _tag: "Moved" } as const)

const overNodeLimit = "refused: nodes take 4 MiB at most, whatever maxRequestBytes says; split or compress the value"

/**
 * One request to a node, and its reply. `wasCutOff` says that the node has broken the connection of an earlier attempt,
 * as it does for a request over its size limit.
 */
const sendTo = <A>(
  env: Environment,
  command: Command<A>,
  node: string,
  protocolOfNode: Protocol.Protocol,
  addEvent: AddEvent,
  wasCutOff: boolean
): Attempt<A> => {
  const { access, deadline, key, toRequest } = command
  const to = env.cluster.state.current.nodes.get(node)
  // If the node stands in for dead nodes, the request must name them. `prepare` adds those for one key.
  const protocol =
    key !== undefined
      ? prepare(env, protocolOfNode.dialect, key, to, now(env), access === "write" ? toRequest : undefined)
      : to === undefined
        ? protocolOfNode
        : env.cluster.withAbsentOwners(protocolOfNode, to)
  if (protocol === undefined) return Effect.succeed({ _tag: "Refused", error: new KeyError({ key, reason: "Empty" }) })
  const request = toRequest(protocol)
  const outgoing = new Outgoing(env, request, key)
  addEvent("attempt", node)
  const sent = Effect.flatMap(outgoing.post(node, deadline), (reply): Attempt<A> => {
    const decoded = outgoing.read(reply)
    if (!decoded.ok) return Effect.fail(decoded.fault)
    env.cluster.answered(node, command.startedAt)
    const answered = { _tag: "Answered", answer: decoded.answer } as const
    // A command's success clears the node's failures. That of a probe, which only tests the node, does not.
    const report = command.isProbe === true ? env.cluster.probed : env.cluster.succeeded
    return Effect.as(outgoing.isOversized ? outgoing.warnOversized : report(node), answered)
  })
  return Effect.catch(sent, (original): Attempt<A> => {
    const fault = outgoing.blamingSize(original)
    // `blamingSize` gives `cutOff` only for a request over the nodes' size limit. A request that is cut off twice, by a
    // node that answers a ping, counts as too large.
    if (fault !== cutOff || !wasCutOff) return Effect.fail(fault)
    const warned = Effect.andThen(env.cluster.ping(node, deadline), warnRefused(env, request, key, overNodeLimit))
    return Effect.as(warned, { _tag: "Answered", answer: request.whenTooLarge })
  })
}

/** All attempts on one node, by the `retry` schedule, while the node is live and the route leads to it. */
export const attemptOn = <A>(
  env: Environment,
  command: Command<A>,
  node: string,
  route: FailoverState.Destination["route"],
  addEvent: AddEvent,
  first: FirstAttempt | undefined,
  cutOffBy: Set<string>
): Effect.Effect<Attempted<A>> => {
  const { cluster } = env
  const { deadline } = command
  let dialectUsed = first?.dialect
  let blamed: NodeFailure | undefined
  let retries: Retries | undefined
  const startedAt = first === undefined ? now(env) : command.startedAt

  const oneAttempt = Effect.flatMap(handshake(env, node, deadline), (protocol): Attempt<A> => {
    const to = route(cluster.state.current)
    if (to === "no leader" && blamed !== undefined) return viaLeaderSearch
    return typeof to === "object" && to.node === node ? send(protocol) : moved
  })

  // The leader has failed: search for the leader again. If another node leads, a ping shows whether this node is dead.
  const viaLeaderSearch = Effect.flatMap(cluster.findLeader(deadline), (leader): Attempt<A> => {
    if (Option.contains(leader, node)) return Effect.flatMap(cluster.handshake(node, deadline), send)
    return cluster.isSilent(node) ? moved : Effect.andThen(cluster.ping(node, deadline), moved)
  })

  const send = (protocol: Protocol.Protocol): Attempt<A> => {
    dialectUsed = protocol.dialect
    return sendTo(env, command, node, protocol, addEvent, cutOffBy.has(node))
  }

  const attempt = (): Effect.Effect<Attempted<A>> =>
    Effect.matchEffect(
      Effect.suspend(() => oneAttempt),
      { onFailure: afterFault, onSuccess: Effect.succeed }
    )

  const afterFault = (fault: Fault | Protocol.Redirected): Effect.Effect<Attempted<A>> => {
    if (fault.reason === "Redirected") {
      const step = cluster.followRedirect(node, fault.redirect, deadline)
      // Of these steps, only bringing a `Returning` node up to date can fail. If the caller leaves meanwhile,
      // `abandoned` waits for it, so that the failure still counts.
      return Effect.matchEffect(fault.redirect._tag === "Returning" ? env.abandoned.waitFor(node, step) : step, {
        onFailure: afterFault,
        onSuccess: () => Effect.succeed<Attempted<A>>({ _tag: "Deferred" })
      })
    }
    const failure: NodeFailure = { ...fault, node }
    attemptFailed(env, node, fault, addEvent)
    if (fault.reason === "QueueTimeout") return Effect.succeed(late(failure))
    if (isLate(fault, now(env) >= deadline)) return Effect.as(cluster.attemptTimedOut(node), late(failure))
    if (fault === cutOff && now(env) < deadline && isLive()) {
      cutOffBy.add(node)
      return Effect.andThen(cluster.disconnected(node), attempt())
    }
    if (!ClusterState.blamesNode(fault)) return retryOrFail(fault, failure)
    blamed = failure
    return Effect.andThen(
      cluster.disconnected(node),
      Effect.suspend(() => retryOrFail(fault, failure))
    )
  }

  const retryOrFail = (fault: Fault, failure: NodeFailure): Effect.Effect<Attempted<A>> => {
    const unanswered = fault.reason === "AttemptTimeout" ? cluster.attemptTimedOut(node) : Effect.void
    if (now(env) >= deadline) return Effect.as(unanswered, late(failure))
    const failed: Attempted<A> = { _tag: "Failed", failure: death() ?? failure, dialectUsed }
    if (!ClusterState.isRepeatable(fault) || !isLive()) return Effect.succeed(failed)
    retries ??= new Retries(env, command, startedAt)
    const next = Effect.flatMap(retries.next(failure, dialectUsed), (again) => {
      if (!again || !isLive()) return Effect.succeed({ ...failed, failure: death() ?? failure })
      return now(env) >= deadline ? Effect.succeed(late(failure)) : attempt()
    })
    return Effect.andThen(unanswered, next)
  }

  const late = (fault: Fault): Attempted<A> => ({ _tag: "Late", failure: lateFailure(env, node, fault), blamed })

  const isLive = () => ClusterState.isLive(cluster.state.current, node)
  /** Why the node is dead, if another command found that out during this attempt. */
  const death = () => cluster.state.current.nodes.get(node)?.death

  const attempts = first === undefined ? attempt() : Effect.suspend(() => afterFault(first.fault))
  return reportingIfAbandoned(env, attempts, () => blamed)
}
