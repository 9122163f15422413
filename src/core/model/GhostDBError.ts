/**
 * The errors of the package. Commands fail with {@link NoMoreServers} or {@link KeyError}, layers that read a nodes
 * file with {@link NodesFileError}.
 */

import * as Schema from "effect/Schema"
import { cutOff } from "./RequestSizeLimit.ts"
import { escaped, quoted } from "./shown.ts"
import { shownKey } from "./shownKey.ts"

/**
 * Why a node did not serve a command.
 *
 * - `Refused`, `Unreachable`, `UnknownHost`, `ConnectTimeout`: no connection could be made.
 * - `Reset`: the connection broke before the reply was complete.
 * - `AttemptTimeout`: no complete reply within `attemptTimeout`.
 * - `BadReply`: a reply that does not answer the command: not the dialect's JSON, two documents, an HTTP status other
 *   than 200, or malformed HTTP. With a `status`, the reply refuses this request: see {@link NodeFailure}.
 * - `NotLeader`: the node is a follower of a raft cluster, or the cluster has no leader now.
 * - `Deadline`: the command's `deadline` passed while this node was being tried.
 * - `ReplyTooLarge`: a reply of more than `maxReplyBytes`.
 * - `QueueTimeout`: the command's `deadline` passed while its request waited in this client, behind others for the
 *   node. Or a store's read was shed, because the node or its link is congested.
 * - `Overloaded`: this client could not send, or read the reply, in time: it is out of file descriptors, or its event
 *   loop was blocked.
 *
 * The last four are not counted against the node, and neither is a refused request.
 *
 * @category errors
 * @since 0.1.0
 */
export const FailureReason = Schema.Literals([
  "Refused",
  "Unreachable",
  "UnknownHost",
  "ConnectTimeout",
  "Reset",
  "AttemptTimeout",
  "BadReply",
  "NotLeader",
  "Deadline",
  "ReplyTooLarge",
  "QueueTimeout",
  "Overloaded"
])

/**
 * Why a node did not serve a command.
 *
 * @category errors
 * @since 0.1.0
 */
export type FailureReason = typeof FailureReason.Type

/**
 * The failure of one node: its address as written in the nodes file, the reason, and a short description. Never
 * contains a value, a header or any other part of a request or reply.
 *
 * @category errors
 * @since 0.1.0
 */
export const NodeFailure = Schema.Struct({
  /** The address as the nodes file writes it. */
  node: Schema.String,
  /** The kind of failure, for programs to match on: one of the twelve values of `FailureReason`. */
  reason: FailureReason,
  /** A short description for people, such as the code of a system error. May be empty. */
  detail: Schema.String,
  /**
   * The HTTP status, 400 to 499, of a reply that refuses this request: 401 for wrong credentials, 429 for too many
   * requests. The node, or a proxy in front of it, is alive, so nothing is counted against it. 400 also stands for a
   * node's `INVALID_REQUEST_ERR`. Absent in all other failures.
   */
  status: Schema.optionalKey(Schema.Number)
})

/**
 * The failure of one node: its address, the reason, and a short description.
 *
 * @category errors
 * @since 0.1.0
 */
export interface NodeFailure extends Schema.Schema.Type<typeof NodeFailure> {}

/**
 * A {@link NodeFailure} without its node, which is known from the context: the error of a `Transport`.
 *
 * @category errors
 * @since 0.1.0
 */
export type Fault = Omit<NodeFailure, "node">

const isSlowClient = (reason: FailureReason): boolean => reason === "QueueTimeout" || reason === "Overloaded"

/**
 * Whether a failure's detail is about encryption, such as `ERR_SSL_WRONG_VERSION_NUMBER` or
 * `SELF_SIGNED_CERT_IN_CHAIN`.
 *
 * @internal
 */
export const isAboutTls = (detail: string): boolean => /CERT|SSL|TLS|ISSUER|SIGNATURE|EPROTO/i.test(detail)

/**
 * Whether the server has closed the connection. Redis does so at any HTTP request, and a node with TLS does so at an
 * unencrypted request.
 *
 * @internal
 */
export const isHangUp = ({ detail, reason }: Fault): boolean =>
  reason === "Reset" && /^the node closed|ECONNRESET|EPIPE|UND_ERR_SOCKET/.test(detail)

const isOfRedis = ({ node }: NodeFailure): boolean => node.startsWith("redis:")

/** The advice that an error message gives if all nodes have failed in this way; undefined if there is none. */
const adviceOn = (failure: NodeFailure): string | undefined => {
  if (isOfRedis(failure)) return undefined
  const { detail, reason, status } = failure
  if (detail === cutOff.detail) return "split or compress the value"
  if (detail.includes("name servers")) return "check the node's name, and the name servers of this machine"
  if (reason === "Unreachable" && isAboutTls(detail)) {
    return "see the options `protocol` and `tls`: both sides must speak HTTPS, and the client must trust the certificate"
  }
  if (isHangUp({ detail, reason })) {
    return 'if this lasts, the server may be Redis, which needs `Redis.layer`, or a node that needs `protocol: "https"`'
  }
  switch (reason) {
    case "Refused":
      return "no node runs there: `npx ghostdb serve` starts nodes for development, `npx ghostdb ping` asks yours"
    case "Unreachable":
    case "UnknownHost":
    case "ConnectTimeout":
      return "check the address, the route and the firewall from this machine, with `npx ghostdb ping`"
    case "AttemptTimeout":
      return "a longer attemptTimeout or smaller values may help"
    case "BadReply":
      return status === undefined ? "this may be another kind of server, or a proxy" : undefined
    case "NotLeader":
      return "an election takes about a second, and `npx ghostdb leader` shows who leads"
    case "QueueTimeout":
    case "Overloaded":
      return "send fewer commands at once, and look for what blocks the event loop"
    default:
      return undefined
  }
}

/**
 * No node served the command. `failures` has an entry for each node tried, in the order of the attempts; it is empty if
 * the command's deadline passed before any was tried. The message tells whether it was this client or the nodes
 * that failed.
 *
 * @category errors
 * @since 0.1.0
 */
export class NoMoreServers extends Schema.TaggedError<NoMoreServers>()("NoMoreServers", {
  failures: Schema.Array(NodeFailure)
}) {
  override get message(): string {
    const { failures } = this
    if (failures.length === 0) {
      return "no GhostDB node served the command: none could be tried in time, none is known yet, or the client's layer has been closed: provide it once, around all code that uses it"
    }
    // If only this client was slow, the nodes may be healthy, so the message does not blame them.
    const what = failures.every(({ reason }) => isSlowClient(reason))
      ? "this client could not handle the GhostDB command in time"
      : `no ${failures.every(isOfRedis) ? "Redis server" : "GhostDB node"} served the command`
    const nodes = failures.map(
      ({ detail, node, reason }) =>
        `${escaped(node)} ${reason}${detail === "" ? "" : ` (${escaped(detail.replaceAll("\n", " "))})`}`
    )
    const [alike, ...others] = new Set(failures.map(adviceOn))
    return [`${what}: ${nodes.join("; ")}`, ...(others.length === 0 && alike !== undefined ? [alike] : [])].join("; ")
  }
}

/**
 * The key cannot be used.
 *
 * - `NotAString`: only reachable from untyped code.
 * - `NotWellFormed`: holds a lone surrogate. It has no UTF-8 form, so that two such keys would be the same key on the
 *   server.
 * - `Empty`: the empty string, which v1 servers refuse. It is a key like any other on later servers.
 *
 * @category errors
 * @since 0.1.0
 */
export class KeyError extends Schema.TaggedError<KeyError>()("KeyError", {
  key: Schema.Unknown,
  reason: Schema.Literals(["NotAString", "NotWellFormed", "Empty"])
}) {
  override get message(): string {
    switch (this.reason) {
      case "NotAString":
        return `a key is a string, not ${this.key === null ? "null" : typeof this.key}`
      case "NotWellFormed":
        return `the key ${shownKey(this.key)} is not well-formed Unicode: it holds a lone surrogate`
      case "Empty":
        return "GhostDB v1 servers refuse the empty key"
    }
  }
}

/**
 * The nodes file cannot be used: it cannot be read, a line is not a node address, or it has no node.
 *
 * @category errors
 * @since 0.1.0
 */
export class NodesFileError extends Schema.TaggedError<NodesFileError>()("NodesFileError", {
  /** The path or URL, as given. */
  file: Schema.String,
  /** The line's number, from 1; absent when the error is not about one line. */
  line: Schema.optionalKey(Schema.Number),
  /** The text of the line, without the line break. */
  text: Schema.optionalKey(Schema.String),
  /** A short description of the problem. */
  reason: Schema.String
}) {
  override get message(): string {
    const place = this.line === undefined ? this.file : `${this.file}:${this.line}`
    return `${escaped(`${place}: ${this.reason}`)}${this.text === undefined ? "" : `: ${quoted(this.text)}`}`
  }
}
