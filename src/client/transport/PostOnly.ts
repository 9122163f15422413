/**
 * A transport need only implement `post`. This file builds its optional operations from that: requests that must arrive
 * in order, a request with callbacks for its outcome (an exchange), and many posts at once.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { JsonText, Reply } from "../../core/model/Wire.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import { type Connections, type EarlierRequest, withheld } from "./Transport.ts"
import { queueTimeout } from "./TransportFaults.ts"

/**
 * Posts the earlier requests, each after the reply to the previous request, and then the request itself. If `body`
 * returns undefined, none of them is sent, and the reply is `withheld`.
 */
export const inOrder = (
  post: (command: string, body: () => JsonText | undefined) => Effect.Effect<Reply, Fault>,
  command: string,
  body: () => JsonText | undefined,
  earlier: ReadonlyArray<EarlierRequest> = []
): Effect.Effect<Reply, Fault> =>
  earlier.reduceRight(
    (next, { command, encode }) =>
      Effect.flatMap(
        post(command, () => (body() === undefined ? undefined : encode())),
        (reply) => (reply === withheld ? Effect.succeed(reply) : next)
      ),
    post(command, body)
  )

/** The transport's own `exchange`, or one made from its `post` if it has none or cannot send `earlier` requests. */
export const exchangeOf = ({ exchange, post, handlesEarlier }: Connections): NonNullable<Connections["exchange"]> => {
  const posting: NonNullable<Connections["exchange"]> = (node, command, exchange, deadline) =>
    Effect.matchEffect(
      inOrder(
        (command, body) => post(node, command, body, deadline),
        command,
        () => exchange.body(),
        handlesEarlier === true ? undefined : exchange.earlier
      ),
      { onFailure: (fault) => exchange.onFault(fault), onSuccess: (reply) => exchange.onReply(reply) }
    )
  if (exchange === undefined || handlesEarlier === true) return exchange ?? posting
  return (node, command, one, deadline, caller) =>
    (one.earlier === undefined ? exchange : posting)(node, command, one, deadline, caller)
}

const concurrency = 128

export interface ManyConnections extends Connections {
  readonly postMany: NonNullable<Connections["postMany"]>
}

/** The connections with their own `postMany`, or with one made from their `post`, which ends with the scope. */
export const withPostMany = (connections: Connections): Effect.Effect<ManyConnections, never, Scope.Scope> => {
  const { post, postMany, handlesEarlier } = connections
  if (postMany !== undefined && handlesEarlier === true) return Effect.succeed({ ...connections, postMany })
  return Effect.map(Effect.all([Effect.scope, Clock.Clock]), ([scope, clock]) => {
    /** The node of each batch of posts, by the function that ends them. */
    const open = new Map<() => void, string>()
    const endAll = (node: string) =>
      Effect.sync(() => {
        for (const [end, itsNode] of [...open]) if (itsNode === node) end()
      })
    const postAll: ManyConnections["postMany"] = (node, command, exchanges, deadline) => {
      const waiting = new Set(Array.from({ length: exchanges.size }, (_, index) => index))
      const fail = (index: number, fault: Fault) => {
        if (waiting.delete(index)) exchanges.onFault(index, fault)
      }
      const bodyOf = (index: number) => () => {
        const body = exchanges.body(index)
        // A request without a body is not sent, and neither `onReply` nor `onFault` is called for it.
        if (body === undefined) waiting.delete(index)
        return body
      }
      const postOne = (index: number) =>
        Effect.suspend(() => {
          if (Fibers.now(clock) >= deadline) return Effect.sync(() => fail(index, queueTimeout))
          const posted = inOrder(
            (command, body) => post(node, command, body, deadline),
            command,
            bodyOf(index),
            handlesEarlier === true ? undefined : exchanges.earlier?.(index)
          )
          return Effect.match(posted, {
            onFailure: (fault) => fail(index, fault),
            onSuccess: (reply) => {
              if (waiting.delete(index)) exchanges.onReply(index, reply)
            }
          })
        })
      return Effect.forEach([...waiting], postOne, { concurrency, discard: true }).pipe(
        Effect.interruptible,
        Effect.forkIn(scope),
        Effect.map((fiber) => {
          const end = () => {
            open.delete(end)
            Later.interruptUnsafe(fiber)
            for (const index of waiting) fail(index, ended)
          }
          open.set(end, node)
          // The fiber also ends if the node is dead, the scope has closed, or a post has a defect, which a single
          // `post` reports.
          fiber.addObserver(end)
          return () => {
            waiting.clear()
            end()
          }
        })
      )
    }
    return {
      ...connections,
      postMany: (node, command, exchanges, deadline) => {
        const send = exchanges.earlier === undefined && postMany !== undefined ? postMany : postAll
        return send(node, command, exchanges, deadline)
      },
      interrupt: (node) => Effect.andThen(connections.interrupt(node), endAll(node)),
      release: (node) => Effect.andThen(connections.release(node), endAll(node))
    }
  })
}

const ended: Fault = { reason: "Reset", detail: "the request was ended by the client" }
