/**
 * Sends single requests so that they can outlive a caller who is interrupted. Their outcome then goes to `Abandoned`,
 * which still needs it to find out whether the node is dead.
 *
 * A transport has two ways to send: `post` gives the reply, and `exchange` passes it to the request's callbacks. An
 * exchange may have `earlier` requests, which the node must carry out first, such as the `delete` before a `put`.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { type Body, type JsonText, type Reply, textOf } from "../../core/model/Wire.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import { exchangeOf } from "../transport/PostOnly.ts"
import type { Connections } from "../transport/Transport.ts"
import type { Abandoned, OnOutcome } from "./Abandoned.ts"
import type { Environment } from "./Command.ts"

/**
 * The transport's own way to report abandoned exchanges, which saves a fiber for each. It bypasses any code around
 * `exchange`, so it is not used if a wrapper has replaced that, or if the client has to send the `earlier` requests.
 */
export const reportingOf = ({ exchange, handlesEarlier, reporting }: Connections): Connections["reporting"] =>
  handlesEarlier === true && reporting?.replaces === exchange ? reporting : undefined

/**
 * The transport's `post` and `exchange`, whose requests go to `abandoned` if their callers leave. While nodes in this
 * process answer at once, no caller can leave in between, so the requests are sent directly.
 */
export const make = (connections: Connections, abandoned: Abandoned): Pick<Environment, "post" | "exchange"> => {
  const { answersAtOnce, post } = connections
  const exchange = exchangeOf(connections)

  /** Runs a request in its own fiber, which starts at once, so the request keeps its order and its async context. */
  const detached = (
    node: string,
    command: string,
    body: Body,
    send: (body: () => JsonText | undefined) => Effect.Effect<Reply, Fault>
  ): Effect.Effect<Reply, Fault> =>
    Effect.flatMap(Effect.context<never>(), (runtime) =>
      Effect.callback<Reply, Fault>((resume) => {
        let isAbandoned = false
        let onOutcome: OnOutcome | undefined
        const sent = send(() => (isAbandoned ? undefined : textOf(body))).pipe(
          Effect.tap((reply) => Effect.sync(() => onOutcome?.(reply))),
          Effect.tapError((fault) => Effect.sync(() => onOutcome?.(fault)))
        )
        const fiber = Effect.runForkWith(runtime)(Effect.interruptible(sent))
        fiber.addObserver(resume)
        return Effect.suspend(() => {
          isAbandoned = true
          onOutcome = abandoned.keep(node, command, () => Later.interruptUnsafe(fiber))
          // `keep` declines if it has a request of this node already, or if this is a write that might be sent late.
          if (onOutcome === undefined) return Effect.asVoid(Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)))
          // The request may have ended already, or may end in a defect.
          fiber.addObserver(() => onOutcome?.())
          return Effect.void
        })
      })
    )

  const detachedExchange: Environment["exchange"] = (node, command, request, deadline, caller) => {
    if (answersAtOnce?.() === true) return exchange(node, command, request, deadline, caller)
    const send = (body: () => JsonText | undefined) => {
      const plain = { body, earlier: request.earlier, onReply: Effect.succeed<Reply>, onFault: Effect.fail<Fault> }
      return Fibers.withCaller((_, own) => exchange(node, command, plain, deadline, own))
    }
    return Effect.matchEffect(
      detached(node, command, () => request.body(), send),
      { onFailure: (fault) => request.onFault(fault), onSuccess: (reply) => request.onReply(reply) }
    )
  }

  return {
    post: (node, command, body, ...limits) =>
      answersAtOnce?.() === true
        ? post(node, command, body, ...limits)
        : detached(node, command, body, (body) => post(node, command, body, ...limits)),
    exchange: reportingOf(connections)?.to(abandoned.report) ?? detachedExchange
  }
}
