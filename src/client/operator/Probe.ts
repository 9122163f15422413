/** Requests to single nodes, for monitors and operators of a cluster. They never change the state of a client. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import { toOption } from "../../core/model/Answer.ts"
import type { Dialect } from "../../core/model/Dialect.ts"
import * as GhostDBConfig from "../../core/model/GhostDBConfig.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { FlushResult } from "../../core/model/GhostDBService.ts"
import type { Json } from "../../core/model/Json.ts"
import type { SnitchMetrics, WatchdogMetrics } from "../../core/model/Metrics.ts"
import type { NodeMemory } from "../../core/model/NodeMemory.ts"
import type { DurationLike, ShortText } from "../../core/model/Ttl.ts"
import { request } from "../cluster/ownRequest.ts"
import * as Dialects from "../protocol/Dialects.ts"
import { memory } from "../protocol/MemoryRequest.ts"
import * as Protocol from "../protocol/Protocol.ts"
import { Transport } from "../transport/Transport.ts"

/**
 * The connection options of a {@link Probe}. The defaults are those of `GhostDBOptions`.
 *
 * @category options
 * @since 0.1.0
 */
export interface ProbeOptions
  extends Pick<GhostDBConfig.GhostDBOptions, "port" | "protocol" | "headers" | "tls" | "maxReplyBytes"> {
  /** The time limit of one request, including connecting. Default 1 second. */
  readonly timeout?: DurationLike | ShortText | undefined
}

/**
 * A node's answer to a ping.
 *
 * @category models
 * @since 0.1.0
 */
export interface Pong {
  readonly dialect: Dialect
  /** The round-trip time in milliseconds; for the first ping of a node, it includes connecting. */
  readonly millis: number
}

/**
 * Requests to single nodes. Each fails within the timeout, with the reason why the node did not answer.
 *
 * @category models
 * @since 0.1.0
 */
export interface Probe {
  readonly ping: (node: string) => Effect.Effect<Pong, Fault>
  /**
   * The number of entries on the node; none if the dialect has no such command. Of raft members, only the leader
   * answers.
   */
  readonly nodeSize: (node: string, dialect: Dialect) => Effect.Effect<Option.Option<number>, Fault>
  /** Empties the node. Of raft members, only the leader can do it. */
  readonly flush: (node: string, dialect: Dialect) => Effect.Effect<FlushResult, Fault>
  readonly snitchMetrics: (node: string, dialect: Dialect) => Effect.Effect<ReadonlyArray<SnitchMetrics>, Fault>
  readonly watchdogMetrics: (node: string, dialect: Dialect) => Effect.Effect<ReadonlyArray<WatchdogMetrics>, Fault>
  /** The value that this node holds for a key, whether it owns the key or not. */
  readonly get: (node: string, dialect: Dialect, key: string) => Effect.Effect<Option.Option<Json>, Fault>
  /** @internal How full the node is; none if it does not tell. */
  readonly memory: (node: string) => Effect.Effect<Option.Option<NodeMemory>, Fault>
  /** Closes the connection to a node. */
  readonly release: (node: string) => Effect.Effect<void>
}

const needsTls: Fault = {
  reason: "Unreachable",
  detail: "it speaks TLS alone: see the options `protocol` and `tls`"
}

/**
 * A probe over the provided `Transport`; its connections close with the scope. Invalid options are a defect.
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = Effect.fnUntraced(function* ({
  timeout,
  ...options
}: ProbeOptions = {}): Effect.fn.Return<Probe, never, Transport | Scope.Scope> {
  const settings = yield* GhostDBConfig.resolveOrDie({
    ...options,
    ...(timeout === undefined ? {} : { attemptTimeout: timeout })
  })
  const limit = settings.attemptTimeout
  const transport = yield* Transport
  // A transport checks for timeouts periodically. Its limit is a little shorter, so that it reports the reason first.
  const connections = yield* transport.connect({ ...settings, attemptTimeout: limit * 0.9 })
  const late: Fault = {
    reason: "AttemptTimeout",
    detail: `no answer within ${Duration.format(Duration.fromInputUnsafe(limit))}`
  }

  /** Whether the node speaks TLS. A certificate error or a TLS alert counts as a yes. */
  const speaksTls = (node: string) =>
    transport.connect({ ...settings, protocol: "https", headers: {}, attemptTimeout: limit * 0.9 }).pipe(
      Effect.flatMap((encrypted) => request(encrypted, node, Dialects.ping)),
      Effect.scoped,
      Effect.match({
        onFailure: ({ detail, status }) => status !== undefined || /CERT|ISSUER|SIGNATURE|ALERT/.test(detail),
        onSuccess: () => true
      })
    )

  /**
   * Replaces the fault of a plain HTTP request by `needsTls` if the node speaks TLS. The check may take `left`
   * milliseconds.
   */
  const explained = (node: string, fault: Fault, left: number): Effect.Effect<Fault> =>
    settings.protocol === "https" || !(fault.reason === "Reset" || fault.status === 400)
      ? Effect.succeed(fault)
      : Effect.map(Effect.timeoutOption(speaksTls(node), Math.max(left, 0)), (speaks) =>
          Option.contains(speaks, true) ? needsTls : fault
        )

  const ask = <A>(node: string, question: Omit<Protocol.Request<A>, "whenTooLarge">) =>
    Effect.timeoutOrElse(request(connections, node, question), { duration: limit, orElse: () => Effect.fail(late) })
  const asking =
    <A>(toRequest: (protocol: Protocol.Protocol) => Protocol.Request<A>) =>
    (node: string, dialect: Dialect) =>
      ask(node, toRequest(Dialects.protocols[dialect]))

  return {
    ping: (node) =>
      Effect.flatMap(Clock.monotonicTimeNanos, (start) => {
        const elapsed = Effect.map(Clock.monotonicTimeNanos, (now) => Number(now - start) / 1e6)
        return Effect.matchEffect(ask(node, Dialects.ping), {
          onFailure: (fault) =>
            Effect.flatMap(elapsed, (millis) => Effect.flip(explained(node, fault, limit - millis))),
          onSuccess: (dialect) => Effect.map(elapsed, (millis) => ({ dialect, millis }))
        })
      }),
    nodeSize: (node, dialect) => Effect.map(ask(node, Dialects.protocols[dialect].nodeSize), Protocol.entriesOf),
    flush: asking((protocol) => protocol.flush),
    snitchMetrics: asking((protocol) => protocol.getSnitchMetrics),
    watchdogMetrics: asking((protocol) => protocol.getWatchdogMetrics),
    get: (node, dialect, key) => Effect.map(ask(node, Dialects.protocols[dialect].get(key)), toOption),
    memory: (node) => ask(node, memory),
    release: connections.release
  }
})
