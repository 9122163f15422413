/**
 * How nodes of this package learn what was written while they were away. A request for a key whose owners cannot be
 * reached names them; `server/node/Absences.ts` says what a node does with that.
 */

import type { Fault } from "../model/GhostDBError.js"
import * as Handoff from "../model/Handoff.js"
import { parse, wrapped } from "../model/JsonCodec.js"
import type { JsonText, Reply } from "../model/Wire.js"
import { bad, notOk, ok } from "./Decode.js"
import type { Protocol, ReplyReader, Request } from "./Protocol.js"

/**
 * The refusal of a node, after which the request is sent again. `returned` is
 *
 * - empty if the node itself does not know yet what was written while it was away;
 * - {@link awaitedNodes} if it hides its entries until other nodes have reported, which the client may be able to reach;
 * - `<owner>` if it has written something that this owner has not been told;
 * - `<owner> <term> <its age in milliseconds>` if the request names another term: the owner has returned since.
 */
export interface Returned extends Fault {
  readonly returned: string
}

export const awaitedNodes = "?"

export const isReturned = (fault: Fault): fault is Returned => "returned" in fault

const refusal = '{"Returned":"'

/** Reads a reply that may be such a refusal. */
export const refusable =
  <A>(read: ReplyReader<A>): ReplyReader<A> =>
  (reply) => {
    if (!reply.body.startsWith(refusal) || reply.status !== 200) return read(reply)
    const fault: Returned = {
      reason: "NotLeader",
      detail: "another node serves the key again",
      returned: reply.body.slice(refusal.length, reply.body.indexOf('"', refusal.length))
    }
    return { ok: false, fault }
  }

const withAbsent = (json: JsonText, absent: string, seen: string): JsonText => {
  const member = `${json.length > 2 ? "," : ""}"Absent":${JSON.stringify(absent)},"Seen":"${seen}"}`
  return typeof json === "string" ? json.slice(0, -1) + member : wrapped("", json.subarray(0, -1), member)
}

/** The request of a client that cannot reach these owners. */
const inPlaceOf = <A>(absent: string, seen: () => string, request: Request<A>): Request<A> => ({
  command: request.command,
  earlier: request.earlier,
  encode: () => withAbsent(request.encode(), absent, seen()),
  whenTooLarge: request.whenTooLarge,
  decode: refusable(request.decode)
})

/** The protocol of a node that stands in for these owners. `seen` has ages, so it is read when a request is sent. */
export const standingIn = (protocol: Protocol, absent: string, seen: () => string): Protocol => ({
  ...protocol,
  absent,
  get: (...args) => inPlaceOf(absent, seen, protocol.get(...args)),
  put: (...args) => inPlaceOf(absent, seen, protocol.put(...args)),
  add: (...args) => inPlaceOf(absent, seen, protocol.add(...args)),
  delete: (...args) => inPlaceOf(absent, seen, protocol.delete(...args)),
  flush: inPlaceOf(absent, seen, protocol.flush)
})

export type OwnRequest<A> = Omit<Request<A>, "whenTooLarge">

const requestOf = <A>(message: Handoff.Message, read: (document: unknown) => A | undefined): OwnRequest<A> => ({
  command: "handover",
  encode: () => JSON.stringify(Handoff.encode(message)),
  decode: (reply: Reply) => {
    if (reply.status !== 200) return notOk(reply)
    const answer = read(parse(reply.body))
    return answer === undefined ? bad("the body is not an answer to a handover") : ok(answer)
  }
})

/** The request of a message that a node answers with its status. */
export const send = (
  message: Exclude<Handoff.Message, { _tag: "Collect" | "TakeFences" }>
): OwnRequest<Handoff.Status> => requestOf(message, Handoff.decodeStatus)

export const collect = (owner: string, isBack: boolean): OwnRequest<Handoff.Hints | typeof Handoff.busy> =>
  requestOf({ _tag: "Collect", owner, isBack }, Handoff.decodeHints)

export const takeFences = (keys: ReadonlyArray<string>, isExact: boolean): OwnRequest<Handoff.Fences> =>
  requestOf({ _tag: "TakeFences", keys, isExact }, Handoff.decodeFences)
