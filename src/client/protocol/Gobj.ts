/**
 * The protocol of v2 and raft servers, whose requests and replies wrap an entry in the member `Gobj`.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { Hit, Miss, type Read } from "../../core/model/Answer.js"
import type { Json } from "../../core/model/Json.js"
import { wrapped } from "../../core/model/JsonCodec.js"
import {
  bad,
  deleteOutcome,
  enveloped,
  flushOutcome,
  invalidRequest,
  miss,
  none,
  ok,
  snitchRows,
  storeOutcome,
  unexpected,
  watchdogRows
} from "./Decode.js"
import { redirectable } from "./HandoffRequests.js"
import { type Decoded, memberOf, membersOf, onKeys, type Protocol, type ReplyReader, unkeyed } from "./Protocol.js"

/** The envelope of v2 and raft replies, which write a TTL as a number or as a decimal string. */
const envelopeOf = (ttl: "number" | "string") =>
  Schema.Struct({
    Gobj: Schema.Struct({
      // The value comes from parsed JSON, so it is not checked again.
      Value: Schema.declare((u): u is Json => u !== undefined),
      TTL: Schema.declare((u): u is number | string => typeof u === ttl)
    }),
    Status: Schema.Number,
    Message: Schema.String,
    Error: Schema.String
  })

export const envelopes = { v2: envelopeOf("number"), raft: envelopeOf("string") }

type GobjReply = typeof envelopes.v2.Type

/**
 * The answer of a raft follower to a write, and of any member while there is no leader. The spelling is the server's.
 */
const notLeaderMessage = "Error commiting to raft cluster"

const notLeader: Decoded<never> = {
  ok: false,
  fault: { reason: "NotLeader", detail: "the node does not lead its raft cluster" }
}

const isUnknownCommand = (reply: GobjReply): boolean => reply.Error === "INVALID_COMMAND_ERR"

const isInvalidRequest = (reply: GobjReply): boolean => reply.Error === "INVALID_REQUEST_ERR"

const isNotLeader = (reply: GobjReply): boolean => reply.Status === 500 && reply.Message === notLeaderMessage

const value = (reply: GobjReply): Decoded<Read> => {
  if (reply.Message === "OK") return ok(new Hit(reply.Gobj.Value))
  return reply.Message === "CACHE_MISS" ? miss : unexpected
}

const nodeSize = (reply: GobjReply): Decoded<Option.Option<number>> => {
  if (isUnknownCommand(reply)) return none
  if (isNotLeader(reply)) return notLeader
  if (reply.Message !== "OK") return unexpected
  const size = reply.Gobj.Value
  return typeof size === "number" && Number.isSafeInteger(size)
    ? ok(Option.some(size))
    : bad("the size is not a whole number")
}

const leaderAddress = (reply: GobjReply): Decoded<Option.Option<string>> => {
  if (isUnknownCommand(reply)) return none
  if (reply.Status !== 200) return unexpected
  return reply.Message === "" ? none : ok(Option.some(reply.Message))
}

// The readers below compare a reply with its expected text before they parse it. Nearly all replies match exactly, and
// comparing takes a fraction of the time of parsing. A `Map` of the texts would have to hash each reply, which takes
// longer than parsing it.

/** The exact text of a usual reply. `ttl` is the TTL as the dialect writes it in every reply. */
const replyText = (ttl: string, value: string, status: 0 | 1, message: string): string =>
  `{"Gobj":{"Key":"","Value":${value},"TTL":${ttl}},"Status":${status},"Message":"${message}","Error":""}\n`

/**
 * Makes a reader for the reply to a command with the two outcomes `done` and `notDone`, which it recognizes by their
 * exact text. Any other reply goes to `other`.
 */
const outcome = <A extends string>(ttl: string, done: A, notDone: A, other: ReplyReader<A>): ReplyReader<A> => {
  const [isDone, isNotDone] = [ok(done), ok(notDone)]
  const [doneText, notDoneText] = [replyText(ttl, "null", 1, done), replyText(ttl, "null", 0, notDone)]
  return (reply) => {
    if (reply.status !== 200) return other(reply)
    if (reply.body === doneText) return isDone
    return reply.body === notDoneText ? isNotDone : other(reply)
  }
}

/** Reads the reply to a `get`. Where a value was found, the text around it is the same for all values. */
const found = (ttl: string, other: ReplyReader<Read>): ReplyReader<Read> => {
  const missText = replyText(ttl, "null", 0, "CACHE_MISS")
  const [before = "", after = ""] = replyText(ttl, "@", 1, "OK").split("@")
  return (reply) => {
    const { body, status } = reply
    if (status !== 200) return other(reply)
    if (body === missText) return miss
    // Faster than `startsWith` and `endsWith`, which V8 runs character by character.
    if (body.slice(0, before.length) !== before || body.slice(-after.length) !== after) return other(reply)
    try {
      return { ok: true, answer: new Hit(JSON.parse(body.slice(before.length, -after.length))) }
    } catch {
      return other(reply)
    }
  }
}

/** Reads a miss that has a fence. */
const fencedMiss = (ttl: string, other: ReplyReader<Read>): ReplyReader<Read> => {
  const before = replyText(ttl, "null", 0, "CACHE_MISS").replace("}\n", ',"Fence":"')
  return (reply) =>
    reply.status === 200 && reply.body.startsWith(before)
      ? { ok: true, answer: new Miss({ text: reply.body.slice(before.length, -'"}\n'.length) }) }
      : other(reply)
}

/** The protocol of v2 and raft servers; with fences, that of this package's nodes. */
export const gobj = (dialect: "v2" | "raft", hasFences = false): Protocol => {
  const any = enveloped(envelopes[dialect], dialect)
  const envelope = <A>(read: (reply: GobjReply) => Decoded<A>) =>
    any((reply) => (isInvalidRequest(reply) ? invalidRequest : read(reply)))
  const envelopeOutcome = <A>(read: (message: string) => Decoded<A>) =>
    envelope((reply) => (isNotLeader(reply) ? notLeader : read(reply.Message)))
  const ttl = dialect === "v2" ? "-1" : `"-1"`
  const own = hasFences ? memberOf : () => ""
  const get = found(ttl, fencedMiss(ttl, redirectable(envelope(value))))
  const store = outcome(ttl, "STORED", "NOT_STORED", redirectable(envelopeOutcome(storeOutcome)))
  const remove = outcome(ttl, "REMOVED", "NOT_FOUND", redirectable(envelopeOutcome(deleteOutcome)))
  const metrics = <A>(read: (u: unknown) => Decoded<ReadonlyArray<A>>) =>
    envelope((reply) => {
      if (isUnknownCommand(reply)) return ok([])
      return reply.Message === "OK" ? read(reply.Gobj.Value) : unexpected
    })
  return {
    dialect,
    allowsEmptyKey: true,
    ...onKeys({
      key: (key, question) => `{"Gobj":{"Key":${JSON.stringify(key)}}${hasFences ? membersOf(question) : ""}}`,
      entry: (key, json, ttl, fence) =>
        wrapped(
          `{"Gobj":{"Key":${JSON.stringify(key)},"Value":`,
          json(),
          `,"TTL":${dialect === "v2" ? ttl : `"${ttl}"`}}${own(fence)}}`
        ),
      found: () => get,
      put: () => store,
      added: store,
      removed: remove
    }),
    flush: unkeyed("flush", "ERR_FLUSH", envelopeOutcome(flushOutcome)),
    nodeSize: unkeyed("nodeSize", Option.none(), envelope(nodeSize)),
    getLeader: unkeyed("getLeader", Option.none(), envelope(leaderAddress)),
    getSnitchMetrics: unkeyed("getSysMetrics", [], metrics(snitchRows)),
    getWatchdogMetrics: unkeyed("getAppMetrics", [], metrics(watchdogRows))
  }
}
