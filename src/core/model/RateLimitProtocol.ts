/**
 * Counting a rate limit on the server, in one step and by the server's clock. `server/node/RateLimitCommand.ts` and
 * `redis/commands/RateLimitScript.ts` are the two servers' sides.
 *
 * The server keeps the count in an entry that clients which count by themselves (`adapters/RateCounts.ts`) use too: the
 * head for versions with odd numbers. The server writes only even numbers there. So those clients go on from the
 * server's count, their next change replaces that very entry, and the odd number tells the server that it has to take
 * their count over.
 *
 * A request that is sent again gets its first reply, from the **receipt** of its sender. A few receipts lie in the
 * count's entry. With more senders, each has an entry of its own, so that a call does not read and write those of all
 * others. A receipt of the sender {@link elsewhere} then says until when there may be such entries.
 */
import type * as Effect from "effect/Effect"
import type { KeyError, NoMoreServers } from "./GhostDBError.js"
import { isRecord } from "./JsonCodec.js"
import { type Found, isCount, isTake, isVersion, type Take, type Version } from "./RateCount.js"

/** Calls on one key, which the server counts in their order. */
export interface CountRequest {
  /** A random name of the limiter. It sends one request at a time for a key, each with a higher `serial`. */
  readonly sender: string
  readonly serial: number
  /** For how many milliseconds the request may be sent again. Until then, the server repeats its first reply. */
  readonly retriedFor: number
  readonly takes: ReadonlyArray<Take>
  /** The latest version that clients have counted by themselves, after a reply with `isForeign`. */
  readonly inherited?: Version | undefined
}

export interface CountReply extends Found {
  /** Set if nothing was counted, because clients have counted by themselves and the request inherits nothing. */
  readonly isForeign?: true | undefined
}

/** Counts on the server of a key. The result is undefined if that server cannot count. */
export type Counter = (
  key: string,
  request: CountRequest
) => Effect.Effect<CountReply | undefined, NoMoreServers | KeyError>

/** The value of `first` in all versions that a server writes, and so in the versions that descend from them. */
export const onServer = "server"

/** The most calls in one request. */
export const maxTakes = 256

/**
 * A receipt is the stored reply to a sender's last request. On Redis, it gets an entry of its own if the count's entry
 * has this many receipts of other senders.
 */
export const fewReceipts = 4

/** The most receipts in a count's entry, on a server where receipts cannot have entries of their own. */
export const maxReceipts = 256

/**
 * The sender of the receipt that says until when other receipts may have entries of their own. No real sender has this
 * name.
 */
export const elsewhere = "*"

/**
 * A count that lies more than so many milliseconds in the future is moved to the present: the clock that it was made by
 * was wrong, and no token would return until that time.
 */
export const maxLead = 1000

export const isCountRequest = (u: unknown): u is CountRequest =>
  isRecord(u) &&
  typeof u.sender === "string" &&
  /^[\w-]{1,40}$/.test(u.sender) &&
  Number.isSafeInteger(u.serial) &&
  Number.isSafeInteger(u.retriedFor) &&
  Array.isArray(u.takes) &&
  u.takes.length <= maxTakes &&
  u.takes.every(isTake) &&
  (u.inherited === undefined || isVersion(u.inherited))

export const isCountReply = (u: unknown): u is CountReply =>
  isRecord(u) && Number.isFinite(u.now) && (u.count === undefined || isCount(u.count))
