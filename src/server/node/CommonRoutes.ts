/**
 * Reads requests and writes replies for the routes that this package adds to GhostDB's protocol, such as `/handover`.
 * They are plain JSON, and alike in all versions of the protocol.
 *
 * `document` is the node's one JSON scanner. `document.read` and `problemOf` check a body without building its values,
 * and leave the number of those in `document.parts`.
 */
import * as HandoffMessages from "../../core/model/HandoffMessages.ts"
import { isRecord, parse, stringOf } from "../../core/model/JsonCodec.ts"
import type { JsonText } from "../../core/model/Wire.ts"
import { document, type NodeReply, ok, problemOf } from "./ServerDialect.ts"

/** Parsed JSON takes up to fifty times the memory of its text, so a request with more values is not parsed. */
const maxValues = 120_000

export const replyWith = (document: object): NodeReply => ok(`${JSON.stringify(document)}\n`)

export const refusal = (status: number, Message: string): NodeReply => ({ ...replyWith({ Message }), status })

/** The members of a request. A request that cannot be read has none. */
export const membersOf = (body: JsonText): Readonly<Record<string, unknown>> => {
  const request = problemOf(body) === undefined && document.parts <= maxValues ? parse(stringOf(body)) : undefined
  return isRecord(request) ? request : {}
}

/**
 * Decodes the body of a request to `/handover`, or returns the reply that refuses it. By that route, clients tell a
 * node which of its keys were written elsewhere while it was away. After a status 413, they split the message.
 */
export const messageOf = (body: JsonText): HandoffMessages.Message | NodeReply => {
  const problem = document.read(body)
  if (problem !== undefined) {
    return refusal(400, `the request body is ${problem === "too deep" ? "nested too deeply" : "not JSON"}`)
  }
  if (document.parts > maxValues) return refusal(413, `the request has more than ${maxValues} values`)
  const message = HandoffMessages.decode(parse(stringOf(body)))
  return message._tag === "Malformed" ? refusal(400, message.problem) : message
}
