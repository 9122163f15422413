/**
 * The three dialects (versions of the protocol) of GhostDB's servers: requests out, replies in. Pure; knows neither
 * nodes nor connections.
 *
 * A {@link Protocol} makes a {@link Request} for each command: where it is posted, its body, and how its reply is read.
 * Reading never throws: a reply that does not answer the command is a `BadReply` fault.
 *
 * A **fence** is a token that a node of this package hands out before a value is loaded. The write of that value sends
 * it back, and is refused if the key was written meanwhile.
 */

import * as Option from "effect/Option"
import { Hit, miss, type Read, type Written } from "../../core/model/Answer.ts"
import type { Dialect } from "../../core/model/Dialect.ts"
import { type Fence, isBroken, onlyKeepingVersion } from "../../core/model/Fence.ts"
import type { DeleteResult, FlushResult, StoreResult } from "../../core/model/GhostDBService.ts"
import { wrapped } from "../../core/model/JsonCodec.ts"
import type { SnitchMetrics, WatchdogMetrics } from "../../core/model/Metrics.ts"
import type { JsonText } from "../../core/model/Wire.ts"
import { type DocumentReader, fromJson, ok, type ReplyReader } from "./Decode.ts"
import { hasTimeLeft, refusesFence } from "./Extensions.ts"

export type { Decoded, Redirected } from "./Decode.ts"

/** One command in one dialect. */
export interface Request<A> {
  /** The command's name on the wire, without the leading slash. */
  readonly command: string
  /** Makes the body. Throws if the value cannot be encoded. */
  readonly encode: () => JsonText
  /**
   * Requests that must be carried out before this one, in this order, unless the node replaces entries by itself. A
   * Go server does not drop the old entry at a `put`, and later expires or evicts the new entry in its place.
   */
  readonly earlier?: ReadonlyArray<Omit<Request<unknown>, "whenTooLarge">> | undefined
  /** The answer if the request is too large to be sent. */
  readonly whenTooLarge: A
  readonly decode: ReplyReader<A>
}

/**
 * Turns a server's count of entries into a number of at least 0. Servers fail to count some entries but still subtract
 * them, so a count can be negative.
 */
export const entriesOf = (size: Option.Option<number>): Option.Option<number> =>
  Option.map(size, (count) => Math.max(0, count))

/** What a `get` may ask besides the value. Only nodes of this package answer it. */
export interface GetOptions {
  /**
   * If set, the node answers whether this fence still holds, which means that the key was not written since the fence
   * was taken, instead of reading the entry.
   */
  readonly fence?: Fence | undefined
  /** The node adds how long the entry has left. */
  readonly withTimeLeft?: boolean | undefined
}

/** The requests of the commands on keys. `json` makes the value's JSON, and `ttl` is whole seconds or -1. */
interface OnKeys {
  readonly get: (key: string, question?: GetOptions) => Request<Read>
  readonly put: (key: string, json: () => JsonText, ttl: number, fence?: Fence | undefined) => Request<Written>
  readonly add: (key: string, json: () => JsonText, ttl: number, fence?: Fence | undefined) => Request<Written>
  readonly delete: (key: string, fence?: Fence | undefined) => Request<DeleteResult>
}

export const unkeyed = <A>(command: string, whenTooLarge: NoInfer<A>, read: DocumentReader<A>): Request<A> => ({
  command,
  encode: () => "{}",
  whenTooLarge,
  decode: fromJson(read)
})

/** What a dialect says about keys: the bodies of requests, and the meaning of replies. */
export interface KeyDialect {
  readonly keyBody: (key: string, question?: GetOptions) => JsonText
  readonly entryBody: (key: string, json: () => JsonText, ttl: number, fence?: Fence | undefined) => JsonText
  readonly readGet: (key: string) => DocumentReader<Read>
  readonly readPut: (key: string) => DocumentReader<StoreResult>
  readonly readAdd: DocumentReader<StoreResult>
  readonly readDelete: DocumentReader<DeleteResult>
}

/**
 * A request that is made for each key. It is a class and not a literal, since V8 may assume that literals are
 * long-lived: it then allocates them in the old space, where they keep all that they refer to from being collected.
 */
class KeyRequest<A> implements Request<A> {
  readonly command: string
  readonly encode: () => JsonText
  readonly whenTooLarge: A
  readonly decode: ReplyReader<A>

  constructor(command: string, encode: () => JsonText, whenTooLarge: A, read: DocumentReader<A>) {
    this.command = command
    this.encode = encode
    this.whenTooLarge = whenTooLarge
    this.decode = fromJson(read)
  }
}

/** A `put` that is preceded by a `delete` of its key. */
class PutRequest extends KeyRequest<Written> {
  private readonly key: string
  private readonly remove: (key: string) => Request<DeleteResult>

  constructor(
    key: string,
    encode: () => JsonText,
    read: DocumentReader<Written>,
    remove: (key: string) => Request<DeleteResult>
  ) {
    super("put", encode, "TOO_LARGE", read)
    this.key = key
    this.remove = remove
  }

  get earlier(): ReadonlyArray<Request<DeleteResult>> {
    return [this.remove(this.key)]
  }
}

/**
 * The JSON member `Fence` of a request, with a leading comma. A write uses it to send back the fence that the node
 * handed out before the load. Even when empty, it tells a node that the client understands fences.
 */
export const fenceMemberOf = (fence?: Fence): string =>
  fence === undefined ? ',"Fence":""' : `,"Fence":${JSON.stringify(fence.text)}`

/** The JSON members `Fence` and, if the time left is wanted, `Left`, for a request that names only a key. */
export const getMembersOf = (question?: GetOptions): string =>
  question?.withTimeLeft === true ? `${fenceMemberOf(question.fence)},"Left":""` : fenceMemberOf(question?.fence)

/** Adds JSON members, without braces, to the body of a request. */
export const withMembers = (json: JsonText, members: string): JsonText => {
  const end = `${json.length > 2 ? "," : ""}${members}}`
  return typeof json === "string" ? json.slice(0, -1) + end : wrapped("", json.subarray(0, -1), end)
}

/** Reads the reply to a `get` that has asked how long the entry has left. */
const timed =
  (read: DocumentReader<Read>): DocumentReader<Read> =>
  (document) => {
    const decoded = read(document)
    return decoded.ok && decoded.answer._tag === "Hit" && hasTimeLeft(document)
      ? ok(new Hit(decoded.answer.value, document.Left))
      : decoded
  }

/** Reads the reply to a `put` or an `add` that carried a fence. */
const fenced =
  (read: DocumentReader<Written>): DocumentReader<Written> =>
  (document) =>
    refusesFence(document) ? ok("REFUSED") : read(document)

export const onKeys = (dialect: KeyDialect): OnKeys => {
  const remove = (key: string, fence?: Fence) =>
    new KeyRequest("delete", () => dialect.keyBody(key, fence && { fence }), "NOT_FOUND", dialect.readDelete)
  return {
    get: (key, question) => {
      const read = question?.withTimeLeft === true ? timed(dialect.readGet(key)) : dialect.readGet(key)
      return new KeyRequest<Read>("get", () => dialect.keyBody(key, question), miss, read)
    },
    put: (key, json, ttl, fence) => {
      const read = fence === undefined ? dialect.readPut(key) : fenced(dialect.readPut(key))
      const encode = () => dialect.entryBody(key, json, ttl, fence)
      // A `put` with a real fence is not preceded by a `delete`, which would void the fence; a node that hands out
      // fences replaces entries by itself. The two placeholders that are tested here come from no node.
      return fence === undefined || fence === onlyKeepingVersion || isBroken(fence)
        ? new PutRequest(key, encode, read, remove)
        : new KeyRequest<Written>("put", encode, "TOO_LARGE", read)
    },
    add: (key, json, ttl, fence) => {
      const read = fence === undefined ? dialect.readAdd : fenced(dialect.readAdd)
      return new KeyRequest<Written>("add", () => dialect.entryBody(key, json, ttl, fence), "TOO_LARGE", read)
    },
    delete: remove
  }
}

/** The commands in one dialect. A command that the dialect lacks has an empty answer. */
export interface Protocol extends OnKeys {
  readonly dialect: Dialect
  /**
   * Set only for requests to a node that serves the keys of unreachable ones: those nodes, encoded as the request's
   * member `Absent`.
   */
  readonly absent?: string
  /** Whether the server accepts the empty string as a key. */
  readonly allowsEmptyKey: boolean
  /** `ERR_FLUSH` from a Go server means that the node is empty, and has miscounted its entries. */
  readonly flush: Request<FlushResult>
  /** The server's count of entries, for {@link entriesOf}. None if the dialect has no such command. */
  readonly nodeSize: Request<Option.Option<number>>
  /** The raft address of the leader, `<ip>:<port>`; none while there is none, and in dialects without one. */
  readonly getLeader: Request<Option.Option<string>>
  readonly getSnitchMetrics: Request<ReadonlyArray<SnitchMetrics>>
  readonly getWatchdogMetrics: Request<ReadonlyArray<WatchdogMetrics>>
}
