/**
 * The server side of the three dialects (versions of GhostDB's protocol: `v1`, `v2` and `raft`): how a node reads
 * request bodies and writes its replies. The replies equal those of GhostDB's Go servers, the real servers, byte for
 * byte, except that a value's JSON is returned as the client wrote it. `ServerDialectV1` implements `v1`, and
 * `ServerDialectGobj` the other two.
 */

import type { Dialect } from "../../core/model/Dialect.ts"
import { stringOf } from "../../core/model/JsonCodec.ts"
import type { JsonText } from "../../core/model/Wire.ts"
import { goJson } from "./GoJson.ts"
import { JsonDocument, nameOf } from "./JsonDocument.ts"

/**
 * A node's answer to one request. `contentType` is absent if the real servers send none, as in v1's answer to `ping`.
 *
 * @category models
 * @since 0.1.0
 */
export interface NodeReply {
  readonly status: number
  readonly contentType: string | undefined
  readonly body: string
  /** @internal The `Server` header; none by default. */
  readonly server?: string | undefined
}

/**
 * A reply whose body is `before`, a stored `value` and `after`. It is kept in parts, so that a listener can copy the
 * value's bytes straight to the socket.
 */
export class FoundReply {
  readonly before: string
  /** Valid until the next write to the node. */
  readonly value: JsonText
  /** ASCII only. */
  readonly after: string

  constructor(before: string, value: JsonText, after: string) {
    this.before = before
    this.value = value
    this.after = after
  }
}

export type Answer = NodeReply | FoundReply

/**
 * Adds the entry's remaining lifetime `millis` to the reply of a `get`, if the client has asked for it and the entry
 * has an expiry.
 */
export const withTimeLeft = (request: NodeRequest, reply: FoundReply, millis: number | undefined): FoundReply =>
  request.left === undefined || millis === undefined || !Number.isFinite(millis)
    ? reply
    : new FoundReply(reply.before, reply.value, reply.after.replace(/\}\n$/, `,"Left":${Math.floor(millis)}}\n`))

export const replyOf = (answer: Answer): NodeReply =>
  answer instanceof FoundReply ? ok(answer.before + stringOf(answer.value) + answer.after) : answer

/**
 * The content of a request body. A field that is missing or of the wrong type has Go's zero value (`""`, `null`, 0), as
 * on the real servers.
 */
export interface NodeRequest {
  readonly key: string
  /**
   * The value as the JSON text that replies carry; in v1 that is a JSON string which holds a document. Valid until the
   * next request is read.
   */
  readonly value: JsonText
  /** Whole seconds; -1 is never. */
  readonly ttl: number
  /** What is wrong with the request, in plain words, if anything. */
  readonly problem: string | undefined
  /**
   * The token that the client got with a miss, and sends back with the value that it has loaded, so that the node can
   * refuse that value if the key was written in between. It is "" if the client supports fences but has none to send,
   * and absent if the client does not support them.
   */
  readonly fence?: string | undefined
  /** The owners of the key that the client cannot reach, as `model/FallbackFields.ts` writes them. */
  readonly absent?: string | undefined
  /** When the client last heard from each node in `absent`, and since when it has been unable to reach that node. */
  readonly seen?: string | undefined
  /** If this is present, the client asks for the entry's remaining lifetime. */
  readonly left?: string | undefined
  /** The idempotency key of a write, as `model/IdempotencyKey.ts` writes it. */
  readonly idempotencyKey?: string | undefined
}

const commonCommands = ["get", "put", "add", "delete", "flush", "ping"] as const

export const nodeCommands = [...commonCommands, "nodeSize", "systemMetrics", "applicationMetrics", "getLeader"] as const

/**
 * The commands of a node, by one name for all dialects.
 *
 * @category models
 * @since 0.1.0
 */
export type NodeCommand = (typeof nodeCommands)[number]

export const commandsWith = (others: { readonly [name: string]: NodeCommand }): ReadonlyMap<string, NodeCommand> =>
  new Map([...commonCommands.map((name) => [name, name] as const), ...Object.entries(others)])

export interface ServerDialect {
  /** The commands of this dialect, by their names on the wire. */
  readonly commands: ReadonlyMap<string, NodeCommand>
  /** Reads a body; `needsValue` says whether the command takes a value and a TTL besides the key. */
  readonly decode: (body: JsonText, needsValue: boolean) => NodeRequest
  /** The reply to an invalid request; undefined for a valid one. */
  readonly validate: (request: NodeRequest, needsValue: boolean) => NodeReply | undefined
  /** The error document that a real server puts before its reply if it could not decode the body, or "". */
  readonly errorDocument: (command: NodeCommand | undefined, body: string) => string
  readonly unknownCommand: (name: string) => NodeReply
  readonly hit: (request: NodeRequest, value: JsonText) => FoundReply
  readonly miss: (request: NodeRequest) => NodeReply
  readonly fenced: (request: NodeRequest, fence: string) => NodeReply
  /** The reply to a `put` of a loaded value that is refused, because the key may have been written since the miss. */
  readonly outdated: NodeReply
  /** The reply to a successful `put`. In v1 it repeats the value, and in the other dialects it is `stored`. */
  readonly put: (request: NodeRequest) => Answer
  readonly stored: NodeReply
  readonly notStored: NodeReply
  readonly removed: NodeReply
  readonly notFound: NodeReply
  readonly flushed: NodeReply
  readonly notFlushed: NodeReply
  readonly pong: NodeReply
  /**
   * The answer to a ping that asks whether a `put` replaces the old entry, which it does on this node. The answer
   * includes a fence and the id of the clients' hash ring if the ping asks for them. `hasSharedName` says that a client
   * has found another node behind this node's host name.
   */
  readonly replacing: (fence: string | undefined, ring?: string, hasSharedName?: true) => NodeReply
  readonly notLeader: NodeReply
  readonly nodeSize: (size: number) => NodeReply
  readonly leader: (address: string) => NodeReply
  /** `rows` is the JSON text of the rows' array, or `null`. */
  readonly metrics: (rows: string) => NodeReply
}

export const jsonType = "application/json; charset=UTF-8"

export const textType = "text/plain; charset=utf-8"

export const ok = (body: string): NodeReply => ({ status: 200, contentType: jsonType, body })

/** The JSON members, without braces, that the reply {@link ServerDialect.replacing} has in all dialects. */
export const greetingMembers = (Fence: string | undefined, Ring: string | undefined, Namesake?: true): string =>
  JSON.stringify({ Replaces: true, Ring, Namesake, Fence }).slice(1, -1)

export const unreadable = (problem: string): NodeRequest => ({ key: "", value: "null", ttl: 0, problem })

/**
 * The parsed body of the request that is being answered. Its members, and their members, are looked up by name, and
 * identified by numbers. The number 0 is the body itself, and is also the result for a missing member.
 */
export const document = new JsonDocument()

export const names: Readonly<
  Record<
    "absent" | "fence" | "gobj" | "key" | "left" | "memory" | "replaces" | "seen" | "idempotencyKey" | "ttl" | "value",
    Uint8Array
  >
> = {
  absent: nameOf("Absent"),
  fence: nameOf("Fence"),
  gobj: nameOf("Gobj"),
  key: nameOf("Key"),
  left: nameOf("Left"),
  memory: nameOf("Memory"),
  replaces: nameOf("Replaces"),
  seen: nameOf("Seen"),
  idempotencyKey: nameOf("Stamp"),
  ttl: nameOf("TTL"),
  value: nameOf("Value")
}

/** Reads a body into {@link document}. Returns what is wrong with it, in plain words. */
export const problemOf = (body: JsonText): string | undefined => {
  const problem = document.read(body)
  if (problem === undefined) return undefined
  return problem === "too deep" ? '"Value" is nested too deeply' : "the request body is not JSON"
}

/** Reads a string member of the object `of` in {@link document}. */
export const textOf = (of: number, name: Uint8Array): string | undefined => {
  const text = document.primitive(document.member(of, name))
  return typeof text === "string" ? text : undefined
}

/**
 * Returns the value of `member` in `document`, as a node stores it: unchanged or, with `emulateQuirks`, re-encoded as
 * GhostDB's Go servers do.
 */
export const valueAt = (member: number, emulateQuirks: boolean): JsonText =>
  emulateQuirks ? goJson(stringOf(document.json(member))) : document.json(member)

/** The text that a node would store of this value. It is valid until the next request is read. */
export const asStored = (json: string): JsonText => (document.read(json) === undefined ? document.json(0) : json)

/** Reads from `document` the members of the current request that only this package's clients send. */
export const extensionMembers = (): Pick<NodeRequest, "absent" | "fence" | "left" | "seen" | "idempotencyKey"> => {
  const absent = textOf(0, names.absent)
  const seen = absent === undefined ? undefined : textOf(0, names.seen)
  return {
    absent,
    fence: textOf(0, names.fence),
    left: textOf(0, names.left),
    seen,
    idempotencyKey: textOf(0, names.idempotencyKey)
  }
}

/** Reads a body that has no key, and gives its {@link extensionMembers}. A malformed body has none. */
export const extensionMembersOf = (body: JsonText): ReturnType<typeof extensionMembers> =>
  problemOf(body) === undefined ? extensionMembers() : {}

/** A whole number as Go parses it. */
export const decimal = /^-?\d+$/

/** The whole seconds of a TTL field, or undefined if it is invalid: raft takes a string, the others a number. */
export const ttlOf = (of: number, dialect: Dialect): number | undefined => {
  const value = document.primitive(document.member(of, names.ttl))
  const seconds =
    dialect !== "raft" ? value : typeof value === "string" && decimal.test(value) ? Number(value) : undefined
  return Number.isSafeInteger(seconds) ? Number(seconds) : undefined
}

/**
 * The reply to `locate`, which asks on which server a key is, and how long its entry is kept. It is the same in all
 * dialects. `KeptFor` is in milliseconds: null for ever, absent without an entry.
 */
export const located = (keptFor?: number, server?: string): NodeReply =>
  ok(`${JSON.stringify({ KeptFor: keptFor, Server: server })}\n`)
