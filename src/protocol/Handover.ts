/**
 * How nodes of this package learn what was written while they were away. A request for a key whose owners cannot be
 * reached names them; `server/node/Absences.ts` says what a node does with that.
 */

import type { Fault } from "../model/GhostDBError.js"
import { isRecord, parse, wrapped } from "../model/JsonCodec.js"
import type { JsonText, Reply } from "../model/Wire.js"
import { bad, notOk, ok } from "./Decode.js"
import type { Decoded, Protocol, ReplyReader, Request } from "./Protocol.js"

/**
 * The refusal of a node, after which the request is sent again. `returned` is
 *
 * - empty if the node itself does not know yet what was written while it was away;
 * - `<owner>` if it has written something that this owner has not been told;
 * - `<owner> <term> <its age in milliseconds>` if the request names another term: the owner has returned since.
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
  earlier: request.earlier,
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

export type OwnRequest<A> = Omit<Request<A>, "whenTooLarge">

const noAnswer = () => bad("the body is not an answer to a handover")

const own = <A>(body: object, read: (document: Readonly<Record<string, unknown>>) => Decoded<A>): OwnRequest<A> => ({
  command: "handover",
  encode: () => JSON.stringify(body),
  decode: (reply: Reply) => {
    if (reply.status !== 200) return notOk(reply)
    const document = parse(reply.body)
    return isRecord(document) ? read(document) : noAnswer()
  }
})

/** What a node has written for an owner. */
export interface Takeover {
  /** The next one, if the owner is back. */
  readonly term: number | undefined
  readonly id: number
  /** For how many milliseconds the node has known what it writes for others. */
  readonly known: number
  /** `null`: all keys. */
  readonly written: ReadonlyArray<unknown> | null
}

/** Whether no client has brought a node up to date since it started, or within the last `away` milliseconds. */
export const isBehind = (away: number | undefined): OwnRequest<boolean> =>
  own({ Away: away }, ({ IsBehind }) => (typeof IsBehind === "boolean" ? ok(IsBehind) : noAnswer()))

/** Asks what a node has written for an owner; with `isBack`, it stops that. Undefined while another client does so. */
export const collect = (owner: string, isBack: boolean): OwnRequest<Takeover | undefined> =>
  own({ Owner: owner, IsBack: isBack }, ({ Busy, Id, Known, Term, Written }) => {
    if (Busy === true) return ok(undefined)
    if (typeof Id !== "number" || typeof Known !== "number") return noAnswer()
    const term = typeof Term === "number" ? Term : undefined
    return ok({ term, id: Id, known: Known, written: Array.isArray(Written) ? Written : null })
  })

const order = (body: object): OwnRequest<void> =>
  own(body, (reply) => ("IsBehind" in reply ? ok(undefined) : noAnswer()))

/** Tells a node what was written for it. */
export const tell = (written: Takeover["written"]): OwnRequest<void> => order({ Written: written })

/** The owner knows what {@link collect} gave. */
export const told = (owner: string, id: number): OwnRequest<void> => order({ Told: owner, Id: id })

/** The node was told all of the last `known` milliseconds, by a client that could not reach it for `away`. */
export const settle = (known: number, away: number | undefined): OwnRequest<void> => order({ Known: known, Away: away })

/** Asks a gateway for the fences of keys, in their order. */
export const fencesOf = (keys: ReadonlyArray<string>, isExact: boolean): OwnRequest<ReadonlyArray<unknown>> =>
  own({ Keys: keys, IsExact: isExact }, ({ Fences }) => (Array.isArray(Fences) ? ok(Fences) : noAnswer()))
