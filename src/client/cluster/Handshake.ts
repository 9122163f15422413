/**
 * The handshake: a ping that finds out a node's dialect, which is the version of GhostDB's protocol that it speaks. It
 * is sent at first use, and whenever the node may have been replaced. The ping also names the client's hash ring, and
 * the reply names that of the node's other clients, so that `RingCheck` can warn if they differ.
 *
 * Three limits end an unanswered ping, each in case the one before does not:
 *
 * 1. The transport's `attemptTimeout`. It does not run out while replies to earlier requests still arrive.
 * 2. The request's own deadline, which is `grace` before the last limit, so that the transport's fault comes first.
 * 3. `pingTimeout`, at which the client stops waiting for the transport.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Scope from "effect/Scope"
import type { Dialect } from "../../core/model/Dialect.ts"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import * as SharedWork from "../../core/runtime/SharedWork.ts"
import * as Dialects from "../protocol/Dialects.ts"
import type * as Protocol from "../protocol/Protocol.ts"
import type { Connections } from "../transport/Transport.ts"
import { closed } from "../transport/TransportFaults.ts"
import * as ClusterState from "./ClusterState.ts"
import { request } from "./ownRequest.ts"
import type { RingCheck } from "./RingCheck.ts"
import type { StateRef } from "./StateRef.ts"

export interface PingFault extends Fault {
  /** Whether the ping timed out, and the node has sent nothing since it began, not even an older request's reply. */
  readonly isSilence: boolean
}

/** The pings of a client. Each ends by `deadline`, in milliseconds of the monotonic clock. */
export interface Handshake {
  /** Asks a node for its dialect. Concurrent callers share one ping; the state does not change. */
  readonly ping: (node: string, deadline: number) => Effect.Effect<Dialect, PingFault>
  /**
   * The protocol of a node's dialect; at first use, a ping determines it. `onInterrupt` is called if the caller is
   * interrupted while it waits for that ping.
   */
  readonly handshake: (
    node: string,
    deadline: number,
    onInterrupt?: SharedWork.OnInterrupt
  ) => Effect.Effect<Protocol.Protocol, Fault>
}

/** A configured dialect applies to all nodes, whatever they answer. */
export const make = Effect.fnUntraced(function* (
  ref: StateRef,
  ringCheck: RingCheck,
  connections: Connections,
  settings: Settings
): Effect.fn.Return<Handshake, never, Scope.Scope> {
  const { attemptTimeout, dialect: configured } = settings
  const grace = graceOf(attemptTimeout)
  const timeout = pingTimeout(settings)
  const replies = repliesOf(connections)
  const pingFault = (node: string, before: number, fault: Fault): PingFault => ({
    ...fault,
    isSilence: isTimeout(fault) && replies(node) === before
  })
  /** For each node that is being pinged, its count of replies when the ping began. */
  const repliesBeforePing = new Map<string, number>()
  const limits = {
    timeout,
    isolated: connections.isolatesCallers === true,
    timedOut: (node: string) => Exit.fail(pingFault(node, repliesBeforePing.get(node) ?? 0, noReply(attemptTimeout))),
    late: Exit.fail<PingFault>({
      reason: "Deadline",
      detail: "no answer to a ping before the command's deadline",
      isSilence: false
    }),
    closed: Exit.fail<PingFault>({ ...closed, isSilence: false })
  }
  const greet = (node: string, deadline: number) =>
    ringCheck.exchange(
      node,
      (ownRing) => request(connections, node, Dialects.greetWith(ownRing), deadline, { urgent: true }),
      (greeting) => greeting.ring
    )
  const pings = yield* SharedWork.make<Dialect, PingFault>({
    work: (node, endsAt) =>
      Effect.suspend(() => {
        const count = replies(node)
        repliesBeforePing.set(node, count)
        return Effect.matchEffect(greet(node, endsAt - grace), {
          onFailure: (fault) => Effect.fail(pingFault(node, count, fault)),
          onSuccess: (greeting) =>
            Effect.as(
              ref.update((self) => ClusterState.capabilitiesKnown(self, node, greeting)),
              configured === "auto" ? greeting.dialect : configured
            )
        })
      }).pipe(Effect.ensuring(Effect.sync(() => repliesBeforePing.delete(node)))),
    ...limits
  })
  // Thousands of commands may wait for a node's first answer: update the state only once.
  const firstPings = yield* SharedWork.make<Protocol.Protocol, Fault>({
    work: (node, endsAt) =>
      Effect.flatMap(pings.run(node, endsAt), (dialect) =>
        Effect.as(
          ref.update((self) => ClusterState.dialectKnown(self, node, dialect)),
          Dialects.protocols[dialect]
        )
      ),
    ...limits
  })
  return {
    ping: pings.run,
    handshake: (node, deadline, onInterrupt) =>
      Effect.suspend(() => {
        const dialect = ref.current.nodes.get(node)?.dialect
        return dialect === undefined
          ? firstPings.run(node, deadline, onInterrupt)
          : Effect.succeed(Dialects.protocols[dialect])
      })
  }
})

/**
 * Whether the fault is a timeout, of the attempt or of connecting. Other failures come sooner and leave time for the
 * `retry` schedule, whose last attempt decides whether the node is dead.
 */
export const isTimeout = ({ reason }: Fault): boolean => reason === "AttemptTimeout" || reason === "ConnectTimeout"

/** The number of replies received from a node; always 0 if the transport cannot count them. */
export const repliesOf =
  ({ replyCount }: Connections) =>
  (node: string): number =>
    replyCount?.(node) ?? 0

/** The client ends an attempt itself after `attemptTimeout` times this factor, in case the transport does not. */
export const headroom = 1.25

const graceOf = (attemptTimeout: number): number => attemptTimeout * (headroom - 1)

/**
 * The maximum duration of a ping, in milliseconds. It allows for at least two attempts, because the ping may have to
 * wait behind an earlier request that also times out.
 */
export const pingTimeout = ({ attemptTimeout, deadline }: Settings): number =>
  Math.max(attemptTimeout * headroom * 2, deadline) + graceOf(attemptTimeout)

const noReply = (attemptTimeout: number): Fault => ({
  reason: "AttemptTimeout",
  detail: `no reply in ${attemptTimeout} ms`
})
