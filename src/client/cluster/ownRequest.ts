/** Sends the requests that a client makes on its own behalf, such as pings and handoffs. */
import * as Effect from "effect/Effect"
import type { Fault } from "../../core/model/GhostDBError.ts"
import type * as Protocol from "../protocol/Protocol.ts"
import { inOrder } from "../transport/PostOnly.ts"
import type { Connections } from "../transport/Transport.ts"

/**
 * The fault for a handoff redirect in the reply to one of the client's own requests. A node redirects only commands on
 * keys, when it must first catch up on the writes that it has missed.
 */
const unexpectedRedirect: Fault = { reason: "BadReply", detail: "the reply is an unexpected redirect" }

/** Sends a request, after the `earlier` ones that it needs, and decodes its reply. There is no retry or failover. */
export const request = <A>(
  connections: Pick<Connections, "post">,
  node: string,
  { command, decode, earlier, encode }: Omit<Protocol.Request<A>, "whenTooLarge">,
  deadline?: number,
  options?: { readonly urgent?: boolean }
): Effect.Effect<A, Fault> =>
  Effect.flatMap(
    inOrder((...one) => connections.post(node, ...one, deadline, options), command, encode, earlier),
    (reply) => {
      const decoded = decode(reply)
      if (decoded.ok) return Effect.succeed(decoded.answer)
      return Effect.fail(decoded.fault.reason === "Redirected" ? unexpectedRedirect : decoded.fault)
    }
  )
