/** The protocol of v1 servers, which store values as strings. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { Hit, Miss, type Read } from "../../core/model/Answer.ts"
import { jsonText, parse, stringOf, wrapped } from "../../core/model/JsonCodec.ts"
import {
  bad,
  type DocumentReader,
  deleteOutcome,
  enveloped,
  flushOutcome,
  fromJson,
  miss,
  none,
  notOk,
  ok,
  snitchRows,
  storeOutcome,
  watchdogRows
} from "./Decode.ts"
import {
  type Decoded,
  fenceMemberOf,
  getMembersOf,
  type KeyDialect,
  onKeys,
  type Protocol,
  type Request,
  unkeyed
} from "./Protocol.ts"

/**
 * A v1 server's reply about a key: to `get` and, as an echo, to `put`. Only a miss on a node of this package has a
 * fence: a token by which it refuses the value that is then loaded, if the key was written meanwhile.
 */
const keyValueReply = enveloped(
  Schema.Struct({
    Key: Schema.String,
    Value: Schema.String,
    TTL: Schema.Number,
    Fence: Schema.optional(Schema.String)
  }),
  "v1"
)

/** A v1 server's reply to everything else. Other dialects have a `Gobj` beside the message. */
const message = enveloped(Schema.Struct({ Message: Schema.String, Gobj: Schema.optional(Schema.Undefined) }), "v1")

/** Metrics rows of a v1 server are JSON text inside the message. */
const messageRows = <A>(read: DocumentReader<A>) => message((reply) => read(parse(reply.Message)))

/** Reads a reply about one key. A reply with another key belongs to another request. */
const replyAbout = <A>(key: string, read: (value: string, fence: string | undefined) => Decoded<A>) =>
  keyValueReply((reply) => (reply.Key === key ? read(reply.Value, reply.Fence) : bad("the reply is about another key")))

const readValue = (text: string, fence: string | undefined): Decoded<Read> => {
  if (text === "CACHE_MISS") return fence === undefined ? miss : ok(new Miss({ text: fence }))
  // Other clients may have stored text that is not JSON: the text is the value.
  const value = parse(text)
  return ok(new Hit(value === undefined ? text : value))
}

const stored: Decoded<"STORED"> = ok("STORED")

const keyDialect = (hasFences: boolean): KeyDialect => {
  const fenceMember = hasFences ? fenceMemberOf : () => ""
  return {
    keyBody: (key, question) => `{"Key":${JSON.stringify(key)}${hasFences ? getMembersOf(question) : ""}}`,
    entryBody: (key, json, ttl, fence) =>
      wrapped(
        `{"Key":${JSON.stringify(key)},"Value":`,
        jsonText(JSON.stringify(stringOf(json()))),
        `,"TTL":${ttl}${fenceMember(fence)}}`
      ),
    readGet: (key) => replyAbout(key, readValue),
    readPut: (key) => replyAbout(key, () => stored),
    readAdd: message((reply) => storeOutcome(reply.Message)),
    readDelete: message((reply) => deleteOutcome(reply.Message))
  }
}

const keyCommands = onKeys(keyDialect(false))

/** A request for a command that v1 servers lack. Their status 404 is read as an empty answer. */
const unsupported = (command: string): Request<Option.Option<never>> => ({
  command,
  encode: () => "{}",
  whenTooLarge: Option.none(),
  decode: (reply) => (reply.status === 404 ? none : notOk(reply))
})

/** A key that no user has. It is put and deleted before each flush. */
const filler = "\u0001flush"

export const v1: Protocol = {
  dialect: "v1",
  allowsEmptyKey: false,
  ...keyCommands,
  flush: {
    command: "flush",
    encode: () => "{}",
    // A v1 server that was full believes that it still is after a flush, and crashes at the next put. Putting and
    // deleting a key before the flush prevents that.
    earlier: [keyCommands.put(filler, () => "0", 1), keyCommands.delete(filler)],
    whenTooLarge: "ERR_FLUSH",
    decode: fromJson(message((reply) => flushOutcome(reply.Message)))
  },
  nodeSize: unsupported("nodeSize"),
  getLeader: unsupported("getLeader"),
  getSnitchMetrics: unkeyed("getSnitchMetrics", [], messageRows(snitchRows)),
  getWatchdogMetrics: unkeyed("getWatchdogMetrics", [], messageRows(watchdogRows))
}

export const fencedV1: Protocol = { ...v1, ...onKeys(keyDialect(true)) }
