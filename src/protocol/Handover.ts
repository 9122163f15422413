/**
 * How nodes of this package learn what was written while they were away. A request for a key whose owners cannot be reached names
 * them; `server/node/Absences.ts` says what a node does with that.
 */

import type { Fault } from "../model/GhostDBError.js"
import { isRecord, type JsonText, parse, type Reply, wrapped } from "../model/Wire.js"
import { bad, notOk, ok } from "./Decode.js"
import type { Decoded, Protocol, ReplyReader, Request } from "./Protocol.js"

/**
 * The refusal of a node that must not serve the key. `returned` names the owner that is back, and the number of its returns; it is
 * empty if the node itself does not know yet what was written while it was away.
 */
export interface Returned extends Fault {
  readonly returned: string
}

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

const withAbsent = (json: JsonText, absent: string): JsonText => {
  const member = `${json.length > 2 ? "," : ""}"Absent":${JSON.stringify(absent)}}`
  return typeof json === "string" ? json.slice(0, -1) + member : wrapped("", json.subarray(0, -1), member)
}

/** The request of a client that cannot reach these owners. */
const inPlaceOf = <A>(absent: string, request: Request<A>): Request<A> => ({
  command: request.command,
  encode: () => withAbsent(request.encode(), absent),
  whenTooLarge: request.whenTooLarge,
  decode: refusable(request.decode)
})

/** The protocol of a node that stands in for these owners. */
export const standingIn = (protocol: Protocol, absent: string): Protocol => ({
  ...protocol,
  absent,
  get: (...args) => inPlaceOf(absent, protocol.get(...args)),
  put: (...args) => inPlaceOf(absent, protocol.put(...args)),
  add: (...args) => inPlaceOf(absent, protocol.add(...args)),
  delete: (...args) => inPlaceOf(absent, protocol.delete(...args)),
  flush: inPlaceOf(absent, protocol.flush)
})

type OwnRequest<A> = Omit<Request<A>, "whenTooLarge">

const own = <A>(body: object, read: (document: Readonly<Record<string, unknown>>) => Decoded<A>): OwnRequest<A> => ({
  command: "handover",
  encode: () => JSON.stringify(body),
  decode: (reply: Reply) => {
    if (reply.status !== 200) return notOk(reply)
    const document = parse(reply.body)
    return isRecord(document) ? read(document) : bad("the body is not an answer to a handover")
  }
})

/** What a node has written for an owner. */
export interface Takeover {
  readonly returns: number
  readonly id: number
  /** Since when the node knows what it has written for others, in milliseconds since the epoch. */
  readonly since: number
  /** `null`: nobody knows all of them. */
  readonly written: ReadonlyArray<unknown> | null
  readonly moved: ReadonlyArray<unknown>
}

/** Tells a node that an owner is back, and asks what it has written for it. Undefined while another client does so. */
export const collect = (owner: string): OwnRequest<Takeover | undefined> =>
  own({ Returned: owner }, ({ Busy, Id, Moved, Returns, Since, Written }) => {
    if (Busy === true) return ok(undefined)
    if (typeof Returns !== "number" || typeof Id !== "number" || typeof Since !== "number" || !Array.isArray(Moved)) {
      return bad("the body is not an answer to a handover")
    }
    return ok({
      returns: Returns,
      id: Id,
      since: Since,
      written: Array.isArray(Written) ? Written : null,
      moved: Moved
    })
  })

/** The owner knows what {@link collect} gave. */
export const told = (owner: string, id: number): OwnRequest<void> => own({ Told: owner, Id: id }, () => ok(undefined))

/** Tells a node what was written for it. */
export const tell = ({ moved, written }: Pick<Takeover, "moved" | "written">): OwnRequest<void> =>
  own({ Written: written, Moved: moved }, () => ok(undefined))

/**
 * The node now knows all. `since`: since when the others know what they wrote for it; `away`: since when the client could not reach it.
 * In milliseconds since the epoch.
 */
export const settle = (since: number, away: number | undefined): OwnRequest<void> =>
  own({ Since: since, Away: away }, () => ok(undefined))
