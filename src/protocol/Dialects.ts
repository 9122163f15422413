/** The dialects by name, and the ping that tells them apart. */
import * as Schema from "effect/Schema"
import type { Dialect } from "../model/Dialect.js"
import { isRecord, parse } from "../model/JsonCodec.js"
import { bad, notOk, ok } from "./Decode.js"
import { envelopes, gobj } from "./Gobj.js"
import type { Protocol, Request } from "./Protocol.js"
import { fencedV1, v1 } from "./V1.js"

/** The protocol of each dialect. */
export const protocols: { readonly [D in Dialect]: Protocol } = {
  v1,
  v2: gobj("v2"),
  raft: gobj("raft")
}

/** The same for nodes of this package, which have fences. */
export const fencedProtocols: typeof protocols = { v1: fencedV1, v2: gobj("v2", true), raft: gobj("raft", true) }

const isV2 = Schema.is(envelopes.v2)

const isRaft = Schema.is(envelopes.raft)

/** What a node says of itself. */
export interface Greeting {
  readonly dialect: Dialect
  /** Whether a `put` replaces the old entry of its key, as on nodes of this package. Published servers keep both. */
  readonly replaces: boolean
  /** A fence, which only nodes of this package have. */
  readonly fence: string | undefined
}

/**
 * The handshake: a {@link ping} that also asks whether the node replaces entries, and for a fence. Only a node that
 * does takes notice, and adds the members `Replaces` and `Fence` to its reply; other clients, which do not ask, never
 * see them.
 */
export const greet: Omit<Request<Greeting>, "whenTooLarge"> = {
  command: "ping",
  encode: () => '{"Replaces":null,"Fence":""}',
  decode: (reply) => {
    const parsed = parse(reply.body)
    const replaces = isRecord(parsed) && parsed.Replaces === true
    const fence = isRecord(parsed) && typeof parsed.Fence === "string" ? parsed.Fence : undefined
    if (replaces && reply.status === 200 && parsed.Gobj === undefined) return ok({ dialect: "v1", replaces, fence })
    const answered = ping.decode(reply)
    return answered.ok ? ok({ dialect: answered.answer, replaces, fence }) : answered
  }
}

/** A ping: the form of the answer to a ping shows the server's dialect. */
export const ping: Omit<Request<Dialect>, "whenTooLarge"> = {
  command: "ping",
  encode: () => "{}",
  decode: (reply) => {
    if (reply.status !== 200) return notOk(reply)
    if (reply.body === "") return ok("v1")
    const parsed = parse(reply.body)
    if (isV2(parsed)) return ok("v2")
    return isRaft(parsed) ? ok("raft") : bad("the body is not an answer to a ping")
  }
}
