/**
 * The command `count`, by which a node takes tokens from a rate limit in one step. The limit's **state** is an ordinary
 * entry, which holds the count of its tokens and a `number` that grows at each change.
 *
 * A client whose server lacks this command counts by itself, with plain reads and writes of that entry. Such clients
 * write odd numbers and the node writes even ones, so that each notices when it must go on from the other's state.
 *
 * The state also holds a **receipt** for each sender: the reply to its last request that changed the count. A retried
 * request gets that reply again, and takes no more tokens. If there are many senders, the receipts of further ones get
 * entries of their own, and a marker with the sender's name `elsewhere` says until when there may be such entries.
 */

import type { Dialect } from "../../core/model/Dialect.ts"
import { parse, stringOf } from "../../core/model/JsonCodec.ts"
import * as RateCount from "../../core/model/RateCount.ts"
import { type CountRequest, elsewhere, isCountRequest, maxLead, onServer } from "../../core/model/RateLimitProtocol.ts"
import { serverSlack, Ttl, ttlForServer } from "../../core/model/Ttl.ts"
import type { JsonText } from "../../core/model/Wire.ts"
import type { Write } from "./Keyspace.ts"
import { type NodeReply, ok } from "./ServerDialect.ts"

/** `serial` numbers a sender's requests, and a retry repeats the number. */
type Receipt = readonly [sender: string, serial: number, keptUntil: number, reply: string]

const senderOf = (receipt: Receipt): string => receipt[0]
const serialOf = (receipt: Receipt): number => receipt[1]
const keptUntil = (receipt: Receipt): number => receipt[2]
const replyIn = (receipt: Receipt): string => receipt[3]

const isReceipt = (u: unknown): u is Receipt =>
  Array.isArray(u) && u.map((member) => typeof member).join() === "string,number,number,string"

/** The most receipts in a state's own entry. Redis has a lower limit, since its scripts parse them more slowly. */
const defaultMaxReceipts = 16

/**
 * The greatest length of a request or a stored state that is parsed. Parsing a large value would take many times its
 * size in memory.
 */
const maxLength = 100_000

/** In `v1`, the dialect of GhostDB's first protocol, the JSON document is itself inside a string. */
const documentOf = (dialect: Dialect, json: JsonText | undefined): unknown => {
  if (json === undefined || json.length > maxLength) return undefined
  const value = parse(stringOf(json))
  return dialect === "v1" && typeof value === "string" ? parse(value) : value
}

const valueOf = (dialect: Dialect, document: string): string => (dialect === "v1" ? JSON.stringify(document) : document)

export const countRequestOf = (dialect: Dialect, value: JsonText): CountRequest | undefined => {
  const request = documentOf(dialect, value)
  return isCountRequest(request) ? request : undefined
}

export const malformedCount: NodeReply = { ...ok('{"Message":"\\"Value\\" is not a request to count"}\n'), status: 400 }

/**
 * Whether a key holds a rate limit's state: clients end such keys with `:head0` or `:head1`. The entry is useless for
 * the last `serverSlack` milliseconds of its life, since all its tokens are back by then.
 */
export const isCountKey = (key: string): boolean => key.includes("\u0001RateLimiter:") && /:head[01]$/.test(key)

const receiptsIn = (state: object): ReadonlyArray<Receipt> =>
  "receipts" in state && Array.isArray(state.receipts) ? state.receipts.filter(isReceipt) : []

/** A count from the future was made by a wrong clock, and would refill no token until then. It is moved to `now`. */
const withoutLead = (count: RateCount.Count, now: number): RateCount.Count =>
  count.at > now + maxLead ? RateCount.shifted(count, now - count.at) : count

/** A count matters until its time `until`. Its entry lives `serverSlack` longer, since clocks differ. */
const expiryOf = ({ until }: RateCount.Count, now: number): number => {
  const left = Math.max(0, Math.ceil(until - now))
  return ttlForServer(left) === Ttl.forever ? Infinity : now + left + serverSlack
}

const put = (dialect: Dialect, key: string, document: unknown, expiresAt: number): Write => ({
  _tag: "Put",
  key,
  entry: { value: valueOf(dialect, JSON.stringify(document)), expiresAt }
})

/**
 * Applies a request to the rate limit under `key`. Returns the value of the reply, and what to store if the count has
 * changed. `takes` are the request's calls of the limiter, and the sender may retry it for `retriedFor` milliseconds.
 * The reply has the time and the count from before those calls, from which the sender computes the answer to each.
 */
export const count = (
  dialect: Dialect,
  { inherited, retriedFor, sender, serial, takes }: CountRequest,
  key: string,
  read: (key: string) => JsonText | undefined,
  now: number,
  maxReceipts = defaultMaxReceipts
): { readonly reply: string; readonly writes?: ReadonlyArray<Write> } => {
  const document = documentOf(dialect, read(key))
  const stored = RateCount.isVersion(document) ? document : undefined
  const isByNode = stored !== undefined && stored.number % 2 === 0
  // Clients that count by themselves may have a later state in another entry. `isForeign` tells the sender to find the
  // latest one, and to repeat its request with that as `inherited`.
  if (stored !== undefined && !isByNode && inherited === undefined) {
    return { reply: valueOf(dialect, JSON.stringify({ now, isForeign: true })) }
  }

  // A retry gets the reply from its receipt.
  const receipts = isByNode ? receiptsIn(stored) : []
  const receiptKey = `${key}:${sender}:receipt`
  const marker = receipts.find((one) => senderOf(one) === elsewhere && keptUntil(one) > now)
  const separate = marker && documentOf(dialect, read(receiptKey))
  const candidates = isReceipt(separate) ? [...receipts, separate] : receipts
  const repeated = candidates.find((one) => senderOf(one) === sender && serialOf(one) >= serial)
  if (repeated !== undefined) return { reply: valueOf(dialect, replyIn(repeated)) }

  const latest = !isByNode && inherited !== undefined && inherited.number >= (stored?.number ?? 0) ? inherited : stored
  const before = latest && withoutLead(latest.count, now)
  const reply = JSON.stringify({ now, count: before })
  // If the calls take nothing, as when all are refused, `after` is `before` itself, and a retry needs no receipt.
  const after = RateCount.countAfter(takes, before, now)
  if (after === undefined || (isByNode && after === stored.count)) return { reply: valueOf(dialect, reply) }

  const others = receipts.filter((one) => one !== marker && senderOf(one) !== sender && keptUntil(one) > now)
  const receipt: Receipt = [sender, serial, now + retriedFor, reply]
  const isCrowded = marker !== undefined || others.length >= maxReceipts
  const markedUntil = Math.max(marker === undefined ? 0 : keptUntil(marker), keptUntil(receipt))
  const state = {
    id: `${sender}-${serial}`,
    // Clients record here which state a series of changes began with. All of a server's states share one name.
    first: onServer,
    number: 2 * Math.floor((latest?.number ?? 0) / 2) + 2,
    count: after,
    receipts: [...others, isCrowded ? [elsewhere, 0, markedUntil, ""] : receipt]
  }
  const stateWrite = put(dialect, key, state, expiryOf(after, now))
  return {
    reply: valueOf(dialect, reply),
    writes: isCrowded ? [put(dialect, receiptKey, receipt, keptUntil(receipt)), stateWrite] : [stateWrite]
  }
}
