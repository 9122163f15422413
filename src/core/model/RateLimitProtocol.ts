/**
 * The request and reply by which a server counts a rate limit, in one step and by its own clock.
 * `server/node/RateLimitCommand.ts` and `redis/commands/RateLimitScript.ts` are the two servers' sides.
 *
 * **No request is counted twice.** Each has its sender's name and a serial number, and the server keeps a **receipt**,
 * its last reply to each sender, which a repeat gets again. A few receipts lie in the count's entry, and so move and
 * are saved with it. Further senders each get an entry of their own, so that a call does not read and write the
 * receipts of all others.
 *
 * **Clients and the server can take a count over from each other.** Clients that count by themselves
 * (`adapters/RateCounts.ts`) keep numbered versions of a count, and store the latest odd-numbered one in a fixed entry.
 * The server keeps its count in that same entry, with even numbers. So those clients go on from the server's count, and
 * an odd number tells the server to go on from theirs.
 */
import type * as Effect from "effect/Effect"
import type { KeyError, NoMoreServers } from "./GhostDBError.ts"
import { isSender, type Numbered } from "./IdempotencyKey.ts"
import { isRecord } from "./JsonCodec.ts"
import { type Found, isTake, isVersion, type Take, type Version } from "./RateCount.ts"

/** Calls on one key, which the server counts in their order. A limiter has one request at a time for a key. */
export interface CountRequest extends Numbered {
  /** For how many milliseconds the request may be sent again. Until then, the server repeats its first reply. */
  readonly retriedFor: number
  readonly takes: ReadonlyArray<Take>
  /**
   * The latest count that clients have kept by themselves, for the server to take over. It is sent after a reply with
   * `isForeign`.
   */
  readonly inherited?: Version | undefined
}

export interface CountReply extends Found {
  /**
   * Set if the server has counted nothing, because the stored count was written by clients that count by themselves,
   * and the request has no `inherited` version to go on from.
   */
  readonly isForeign?: true | undefined
}

/** Counts on the server of a key. The result is undefined if that server cannot count. */
export type Counter = (
  key: string,
  request: CountRequest
) => Effect.Effect<CountReply | undefined, NoMoreServers | KeyError>

/** The `Version.first` of every count that a server writes, and so of the counts that clients derive from it. */
export const onServer = "server"

/** The most calls in one request. */
export const maxTakes = 256

/** On Redis, a receipt gets an entry of its own if the count's entry has this many receipts of other senders. */
export const fewReceipts = 4

/** The most receipts in a count's entry, on a server where receipts cannot have entries of their own. */
export const maxReceipts = 256

/**
 * A reserved sender name, which no real sender has. A receipt under this name is only a marker: it says until when
 * other senders' receipts may be in entries of their own.
 */
export const elsewhere = "*"

/**
 * If a count's time is more than this many milliseconds in the future, the count is moved to the present: it was made
 * by a wrong clock, and no token would be refilled until that time.
 */
export const maxLead = 1000

export const isCountRequest = (u: unknown): u is CountRequest =>
  isRecord(u) &&
  typeof u.sender === "string" &&
  isSender(u.sender) &&
  Number.isSafeInteger(u.serial) &&
  Number.isSafeInteger(u.retriedFor) &&
  Array.isArray(u.takes) &&
  u.takes.length <= maxTakes &&
  u.takes.every(isTake) &&
  (u.inherited === undefined || isVersion(u.inherited))
