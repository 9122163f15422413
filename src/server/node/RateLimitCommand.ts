/**
 * The command `count`, by which a node takes tokens from a rate limit in one step. The limit's state, its count, is an
 * ordinary entry, with a `number` that grows at each change. Clients may also count by themselves in that entry. They
 * write odd numbers and the node writes even ones, so that each can go on from the other's count.
 *
 * The entry also holds a **receipt** for each sender: the reply to its last request that changed the count. A retried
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

const isReceipt = (u: unknown): u is Receipt =>
  Array.isArray(u) && u.map((member) => typeof member).join() === "string,number,number,string"

/** The most receipts in a count's own entry. Redis has a lower limit, since its scripts parse them more slowly. */
const defaultMaxReceipts = 16

/**
 * The greatest length of a request or a stored count that is parsed. Parsing a large value would take many times its
 * size in memory.
 */
const maxLength = 100_000

/** Parses a value. In `v1`, the dialect of GhostDB's first protocol, the JSON document is itself inside a string. */
const documentOf = (dialect: Dialect, json: JsonText | undefined): unknown => {
  if (json === undefined || json.length > maxLength) return undefined
  const value = parse(stringOf(json))
  return dialect === "v1" && typeof value === "string" ? parse(value) : value
}

const valueOf = (dialect: Dialect, document: string): string => (dialect === "v1" ? JSON.stringify(document) : document)

/** Reads the value of a request; undefined if it is malformed. */
export const countRequestOf = (dialect: Dialect, value: JsonText): CountRequest | undefined => {
  const request = documentOf(dialect, value)
  return isCountRequest(request) ? request : undefined
}

export const malformedCount: NodeReply = { ...ok('{"Message":"\\"Value\\" is not a request to count"}\n'), status: 400 }

/**
 * Whether a key holds a rate limit's count, including one that is held for another node or that clients update
 * themselves. Such an entry is useless for the last `serverSlack` milliseconds of its life, since all its tokens are
 * back by then.
 */
export const isCountKey = (key: string): boolean => key.includes("\u0001RateLimiter:") && /:head[01]$/.test(key)

/**
 * Applies a request to the rate limit's count under `key`. Returns the value of the reply, and what to store if the
 * count has changed. `takes` are the request's calls of the limiter, and the sender may retry it for `retriedFor`
 * milliseconds. The reply has the time and the count from before those calls, from which the sender computes the
 * answer to each.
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
  // Clients that count by themselves have written this count, and may have a later one elsewhere. `isForeign` tells the
  // sender to repeat its request with their latest count, as `inherited`.
  if (stored !== undefined && !isByNode && inherited === undefined) {
    return { reply: valueOf(dialect, JSON.stringify({ now, isForeign: true })) }
  }
  const receipts =
    isByNode && "receipts" in stored && Array.isArray(stored.receipts) ? stored.receipts.filter(isReceipt) : []
  const receiptKey = `${key}:${sender}:receipt`
  const marker = receipts.find((receipt) => receipt[0] === elsewhere && receipt[2] > now)
  const separateReceipt = marker && documentOf(dialect, read(receiptKey))
  const repeated = (isReceipt(separateReceipt) ? [...receipts, separateReceipt] : receipts).find(
    (receipt) => receipt[0] === sender && receipt[1] >= serial
  )
  if (repeated !== undefined) return { reply: valueOf(dialect, repeated[3]) }

  const last = !isByNode && inherited !== undefined && inherited.number >= (stored?.number ?? 0) ? inherited : stored
  // A count from the future was made by a wrong clock, and would refill no token until then.
  const found =
    last !== undefined && last.count.at > now + maxLead
      ? RateCount.shifted(last.count, now - last.count.at)
      : last?.count
  const reply = JSON.stringify({ now, count: found })
  // If the calls take nothing, as when all are refused, `next` is `found` itself, and a retry needs no receipt.
  const next = RateCount.countAfter(takes, found, now)
  if (next === undefined || (isByNode && next === stored.count)) return { reply: valueOf(dialect, reply) }

  const others = receipts.filter((receipt) => receipt !== marker && receipt[0] !== sender && receipt[2] > now)
  const receipt: Receipt = [sender, serial, now + retriedFor, reply]
  const isCrowded = marker !== undefined || others.length >= maxReceipts
  const version = {
    id: `${sender}-${serial}`,
    // Clients name a chain of counts by its first one. All chains that a server writes have the same name.
    first: onServer,
    number: 2 * Math.floor((last?.number ?? 0) / 2) + 2,
    count: next,
    receipts: [...others, isCrowded ? [elsewhere, 0, Math.max(marker?.[2] ?? 0, receipt[2]), ""] : receipt]
  }
  const put = (key: string, document: unknown, expiresAt: number): Write => ({
    _tag: "Put",
    key,
    entry: { value: valueOf(dialect, JSON.stringify(document)), expiresAt }
  })
  // The count matters until `next.until`. Its entry lives `serverSlack` longer, since clocks differ.
  const left = Math.max(0, Math.ceil(next.until - now))
  const counted = put(key, version, ttlForServer(left) === Ttl.forever ? Infinity : now + left + serverSlack)
  return {
    reply: valueOf(dialect, reply),
    writes: isCrowded ? [put(receiptKey, receipt, receipt[2]), counted] : [counted]
  }
}
