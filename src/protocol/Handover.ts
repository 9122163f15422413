/**
 * How nodes of this package learn what was written while they were away. A request for a key whose owners cannot be
 * reached names them; `server/node/Absences.ts` says what a node does with that.
 */

import type { Fence } from "../model/Fence.js"
import type { Fault } from "../model/GhostDBError.js"
import { isRecord, parse, wrapped } from "../model/JsonCodec.js"
import type { JsonText, Reply } from "../model/Wire.js"
import { bad, notOk, ok } from "./Decode.js"
import type { Decoded, Protocol, ReplyReader, Request } from "./Protocol.js"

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
  /** Stands for further keys, which were too many to list. Only nodes read it. */
  readonly filter: string | undefined
  /** The nodes whose lists this node is waiting for itself. */
  readonly awaits: ReadonlyArray<string>
}

const addressesOf = (list: unknown) => (Array.isArray(list) ? list.map(String) : undefined)

/** What a node says of itself. */
export interface Standing {
  /** Whether no client has brought it up to date since it started, or within the last `away` milliseconds. */
  readonly isBehind: boolean
  /** The nodes whose lists it is waiting for. Undefined for an earlier release, which drops its entries instead. */
  readonly awaits: ReadonlyArray<string> | undefined
}

export const standing = (away: number | undefined): OwnRequest<Standing> =>
  own({ Away: away }, ({ Awaits, IsBehind }) =>
    typeof IsBehind === "boolean" ? ok({ isBehind: IsBehind, awaits: addressesOf(Awaits) }) : noAnswer()
  )

/** Asks what a node has written for an owner; with `isBack`, it stops that. Undefined while another client does so. */
export const collect = (owner: string, isBack: boolean): OwnRequest<Takeover | undefined> =>
  own({ Owner: owner, IsBack: isBack }, ({ Awaits, Busy, Filter, Id, Known, Listed, Term, Written }) => {
    if (Busy === true) return ok(undefined)
    if (typeof Id !== "number" || typeof Known !== "number") return noAnswer()
    const term = typeof Term === "number" ? Term : undefined
    const filter = typeof Filter === "string" ? Filter : undefined
    const written = filter === undefined ? Written : Listed
    return ok({
      term,
      id: Id,
      known: Known,
      written: Array.isArray(written) ? written : null,
      filter,
      awaits: addressesOf(Awaits) ?? []
    })
  })

const order = (body: object): OwnRequest<void> =>
  own(body, (reply) => ("IsBehind" in reply ? ok(undefined) : noAnswer()))

/** Tells a node what was written for it. */
export const tell = (written: Takeover["written"]): OwnRequest<void> => order({ Written: written })

/** Tells a node of the keys in a filter. A node of an earlier release takes that for all keys. */
export const tellFilter = (filter: string): OwnRequest<void> => order({ Written: null, Filter: filter })

/** The owner knows what {@link collect} gave. */
export const told = (owner: string, id: number): OwnRequest<void> => order({ Told: owner, Id: id })

/** What a client has learned from one other node. */
export interface Source {
  readonly node: string
  /** Whether its list was passed on. */
  readonly isReached: boolean
  /** For how many milliseconds that list is complete; without one, for how long the node has counted as dead. */
  readonly age: number
}

const membersOf = (sources: ReadonlyArray<Source>) => {
  const ages = (isReached: boolean) =>
    Object.fromEntries(sources.flatMap((one) => (one.isReached === isReached ? [[one.node, one.age]] : [])))
  return { Kept: ages(true), Unreached: ages(false) }
}

/** All other nodes were asked, by a client that could not reach this one for `away`. Earlier releases read `Known`. */
export const settle = (sources: ReadonlyArray<Source>, away: number | undefined): OwnRequest<void> =>
  order({
    Known: Math.min(Number.MAX_SAFE_INTEGER, ...sources.map(({ age }) => age)),
    Away: away,
    ...membersOf(sources)
  })

/** Some of the nodes that it waits for were asked. */
export const report = (sources: ReadonlyArray<Source>): OwnRequest<void> => order(membersOf(sources))

/** Asks a gateway for the fences of keys, in their order. */
export const fencesOf = (keys: ReadonlyArray<string>, isExact: boolean): OwnRequest<ReadonlyArray<unknown>> =>
  own({ Keys: keys, IsExact: isExact }, ({ Fences }) => (Array.isArray(Fences) ? ok(Fences) : noAnswer()))

/** Gives a gateway back the fences that no `put` has used. */
export const unusedFences = (
  unused: ReadonlyArray<{ readonly key: string; readonly fence: Fence }>
): OwnRequest<void> => order({ Unused: unused.map(({ fence, key }) => [key, fence.text]) })
