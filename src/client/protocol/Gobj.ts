/** The protocol of v2 and raft servers, whose requests and replies wrap an entry in the member `Gobj`. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { Hit, Miss, type Read } from "../../core/model/Answer.ts"
import { wrapped } from "../../core/model/JsonCodec.ts"
import {
  bad,
  type DocumentReader,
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
} from "./Decode.ts"
import { hasFence } from "./Extensions.ts"
import { type Decoded, fenceMemberOf, getMembersOf, onKeys, type Protocol, unkeyed } from "./Protocol.ts"

/** The envelope of v2 and raft replies, which write a TTL as a number or as a decimal string. */
const envelopeOf = <T extends number | string>(TTL: Schema.Codec<T>) =>
  Schema.Struct({
    // The value comes from parsed JSON, so it is not walked again.
    Gobj: Schema.Struct({ Value: Schema.Any, TTL }),
    Status: Schema.Number,
    Message: Schema.String,
    Error: Schema.String
  })

export const envelopes = { v2: envelopeOf(Schema.Number), raft: envelopeOf(Schema.String) }

const readers = { v2: enveloped(envelopes.v2, "v2"), raft: enveloped(envelopes.raft, "raft") }

type GobjReply = (typeof envelopes)["v2" | "raft"]["Type"]

/** The answer of a raft follower to a write, and of any member while there is no leader. The typo is the server's. */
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
  if (reply.Message !== "CACHE_MISS") return unexpected
  return hasFence(reply) ? ok(new Miss({ text: reply.Fence })) : miss
}

const isSize = Schema.is(Schema.Int)

const nodeSize = (reply: GobjReply): Decoded<Option.Option<number>> => {
  if (isUnknownCommand(reply)) return none
  if (isNotLeader(reply)) return notLeader
  if (reply.Message !== "OK") return unexpected
  const size: unknown = reply.Gobj.Value
  return isSize(size) ? ok(Option.some(size)) : bad("the size is not a whole number")
}

const leaderAddress = (reply: GobjReply): Decoded<Option.Option<string>> => {
  if (isUnknownCommand(reply)) return none
  if (reply.Status !== 200) return unexpected
  return reply.Message === "" ? none : ok(Option.some(reply.Message))
}

/**
 * The protocol of v2 and raft servers; with `hasFences`, that of this package's nodes. Their misses carry a fence: a
 * token by which they refuse the value that is then loaded, if its key was written meanwhile.
 */
export const gobj = (dialect: "v2" | "raft", hasFences = false): Protocol => {
  const inEnvelope: <A>(read: (reply: GobjReply) => Decoded<A>) => DocumentReader<A> = readers[dialect]
  const envelope = <A>(read: (reply: GobjReply) => Decoded<A>) =>
    inEnvelope((reply) => (isInvalidRequest(reply) ? invalidRequest : read(reply)))
  const envelopeOutcome = <A>(read: (message: string) => Decoded<A>) =>
    envelope((reply) => (isNotLeader(reply) ? notLeader : read(reply.Message)))
  const fenceMember = hasFences ? fenceMemberOf : () => ""
  const get = envelope(value)
  const store = envelopeOutcome(storeOutcome)
  const metrics = <A>(read: DocumentReader<ReadonlyArray<A>>) =>
    envelope((reply) => {
      if (isUnknownCommand(reply)) return ok([])
      return reply.Message === "OK" ? read(reply.Gobj.Value) : unexpected
    })
  return {
    dialect,
    allowsEmptyKey: true,
    ...onKeys({
      keyBody: (key, question) => `{"Gobj":{"Key":${JSON.stringify(key)}}${hasFences ? getMembersOf(question) : ""}}`,
      entryBody: (key, json, ttl, fence) =>
        wrapped(
          `{"Gobj":{"Key":${JSON.stringify(key)},"Value":`,
          json(),
          `,"TTL":${dialect === "v2" ? ttl : `"${ttl}"`}}${fenceMember(fence)}}`
        ),
      readGet: () => get,
      readPut: () => store,
      readAdd: store,
      readDelete: envelopeOutcome(deleteOutcome)
    }),
    flush: unkeyed("flush", "ERR_FLUSH", envelopeOutcome(flushOutcome)),
    nodeSize: unkeyed("nodeSize", Option.none(), envelope(nodeSize)),
    getLeader: unkeyed("getLeader", Option.none(), envelope(leaderAddress)),
    getSnitchMetrics: unkeyed("getSysMetrics", [], metrics(snitchRows)),
    getWatchdogMetrics: unkeyed("getAppMetrics", [], metrics(watchdogRows))
  }
}
