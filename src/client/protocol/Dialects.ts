/** The protocol of each dialect (version of GhostDB's servers), and the ping that tells them apart. */
import * as Schema from "effect/Schema"
import type { Dialect } from "../../core/model/Dialect.ts"
import { parse } from "../../core/model/JsonCodec.ts"
import type { Announcement } from "../../core/model/RingId.ts"
import { bad, notOk, ok } from "./Decode.ts"
import { hasFence, hasRing, hasSharedName, replacesEntries } from "./Extensions.ts"
import { envelopes, gobj } from "./Gobj.ts"
import type { Protocol, Request } from "./Protocol.ts"
import { fencedV1, v1 } from "./V1.ts"

export const protocols: { readonly [D in Dialect]: Protocol } = {
  v1,
  v2: gobj("v2"),
  raft: gobj("raft")
}

/** The protocols for this package's nodes, which have fences: tokens by which they refuse outdated loaded values. */
const fencedProtocols: typeof protocols = { v1: fencedV1, v2: gobj("v2", true), raft: gobj("raft", true) }

/**
 * The protocol for a node. A client with a configured dialect has not asked whether the node has fences. Its
 * `hasFences` is undefined, and its requests include the member `Fence` anyway, because servers without fences ignore
 * unknown members.
 */
export const protocolOf = (dialect: Dialect, hasFences: boolean | undefined): Protocol =>
  (hasFences === false ? protocols : fencedProtocols)[dialect]

const lacksGobj = Schema.is(Schema.Struct({ Gobj: Schema.optional(Schema.Undefined) }))
const isV2 = Schema.is(envelopes.v2)

const isRaft = Schema.is(envelopes.raft)

export interface Greeting {
  readonly dialect: Dialect
  /** Whether a `put` replaces the old entry of its key, as on nodes of this package. Go servers keep both. */
  readonly replaces: boolean
  /** A fresh fence. Only nodes of this package send one. */
  readonly fence: string | undefined
  /**
   * The id of the ring that the node's clients use, if the ping asked for it and the node supports that. It is empty
   * while the node knows of no ring.
   */
  readonly ring: string | undefined
  /** Set if the node was asked, and a client has lately found another node behind the same host name. */
  readonly hasSharedName?: true
}

/**
 * The handshake: a ping that also asks whether the node replaces entries, and for a fence. Only a node of this package
 * understands these questions, and adds the members `Replaces` and `Fence` to its reply; other clients, which do not
 * ask, never see them. The form of the reply shows the server's dialect.
 */
export const greet: Omit<Request<Greeting>, "whenTooLarge"> = {
  command: "ping",
  encode: () => '{"Replaces":null,"Fence":""}',
  decode: (reply) => {
    if (reply.status !== 200) return notOk(reply)
    const parsed: unknown = parse(reply.body)
    const replaces = replacesEntries(parsed)
    // A v1 Go server answers with an empty body, and this package's v1 node with no envelope `Gobj`.
    const isV1 = reply.body === "" || (replaces && lacksGobj(parsed))
    const dialect = isV1 ? "v1" : isV2(parsed) ? "v2" : isRaft(parsed) ? "raft" : undefined
    return dialect === undefined
      ? bad("the body is not an answer to a ping")
      : ok({
          dialect,
          replaces,
          fence: hasFence(parsed) ? parsed.Fence : undefined,
          ring: hasRing(parsed) ? parsed.Ring : undefined,
          ...(hasSharedName(parsed) ? { hasSharedName: true as const } : {})
        })
  }
}

/** A handshake that also compares rings. */
export const greetWith = (announcement: Announcement): typeof greet => ({
  ...greet,
  encode: () => JSON.stringify({ Replaces: null, Fence: "", ...announcement })
})

/**
 * A handshake that also asks whether a client has found another node behind this node's host name. If `Namesake`, as
 * the wire calls that, is true, it reports such a finding to the node.
 */
export const greetAboutHostName = (Namesake: boolean): typeof greet => ({
  ...greet,
  encode: () => JSON.stringify({ Replaces: null, Fence: "", Namesake })
})

export const ping: Omit<Request<Dialect>, "whenTooLarge"> = {
  command: "ping",
  encode: () => "{}",
  decode: (reply) => {
    const greeting = greet.decode(reply)
    return greeting.ok ? ok(greeting.answer.dialect) : greeting
  }
}
