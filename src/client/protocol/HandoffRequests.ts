/**
 * The requests of the hinted handoff. While a key's owner is unreachable, a fallback node serves the key, and records
 * its writes as hints. This file adds the absent owners to the commands that go there, and makes the requests by which
 * a client later carries the hints to the owner.
 */

import * as HandoffMessages from "../../core/model/HandoffMessages.ts"
import { bad, fromJson, ok } from "./Decode.ts"
import { type Protocol, type Request, withMembers } from "./Protocol.ts"

/** Adds the members `Absent` and `Seen`, which tell a fallback node which owners the client cannot reach. */
const inPlaceOf = <A>(absent: string, seen: () => string, request: Request<A>): Request<A> => ({
  command: request.command,
  earlier: request.earlier,
  encode: () => withMembers(request.encode(), `"Absent":${JSON.stringify(absent)},"Seen":"${seen()}"`),
  whenTooLarge: request.whenTooLarge,
  decode: request.decode
})

/**
 * The protocol for a fallback node, which serves in place of the owners that `absent` lists. `seen` encodes how long
 * ago the client last heard from them and lost them, so it is called only when a request is sent.
 */
export const onFallback = (protocol: Protocol, absent: string, seen: () => string): Protocol => ({
  ...protocol,
  absent,
  get: (...args) => inPlaceOf(absent, seen, protocol.get(...args)),
  put: (...args) => inPlaceOf(absent, seen, protocol.put(...args)),
  add: (...args) => inPlaceOf(absent, seen, protocol.add(...args)),
  delete: (...args) => inPlaceOf(absent, seen, protocol.delete(...args)),
  flush: inPlaceOf(absent, seen, protocol.flush)
})

/** A request that the client makes for itself, and that is never too large to send. */
export type OwnRequest<A> = Omit<Request<A>, "whenTooLarge">

const requestOf = <A>(message: HandoffMessages.Message, read: (document: unknown) => A | undefined): OwnRequest<A> => ({
  command: "handover",
  encode: () => JSON.stringify(HandoffMessages.encode(message)),
  decode: fromJson((document) => {
    const answer = read(document)
    return answer === undefined ? bad("the body is not an answer to a handover") : ok(answer)
  })
})

/** The messages that a node answers with its status. */
export type WithStatus = Exclude<HandoffMessages.Message, { _tag: "Collect" | "Overtake" | "TakeFences" }>

/** Sends a step of a handoff. The answer says whether the node still lacks hints. */
export const send = (message: WithStatus): OwnRequest<HandoffMessages.Status> =>
  requestOf(message, HandoffMessages.decodeStatus)

/**
 * Asks a fallback node for its hints for `owner`. With `isBack`, the node also stops serving the owner's keys. The
 * answer is `busy` while another client is passing the hints on.
 */
export const collect = (
  owner: string,
  isBack: boolean
): OwnRequest<HandoffMessages.Hints | typeof HandoffMessages.busy> =>
  requestOf({ _tag: "Collect", owner, isBack }, HandoffMessages.decodeHints)

/**
 * Has a fallback node drop its older copies of keys that this client has written on their owner, which other clients
 * cannot reach. The answer is whether the node may hold entries for any owner.
 */
export const overtake = (writes: HandoffMessages.AgedWrites): OwnRequest<boolean> =>
  requestOf({ _tag: "Overtake", writes }, HandoffMessages.decodeStandsIn)

/**
 * Asks a gateway, a node in front of a store such as Redis, for a **fence** for each key: a token by which the store
 * refuses a loaded value if the key was written since. This only shares the handoff's route.
 *
 * With `isExact`, entries carry their own expiry, so the store may keep an old one until the load is over. With
 * `isWatch`, only an unconditional `put` or `add` of the key counts as a write.
 */
export const takeFences = (
  keys: ReadonlyArray<string>,
  isExact: boolean,
  isWatch = false
): OwnRequest<HandoffMessages.Fences> =>
  requestOf({ _tag: "TakeFences", keys, isExact, ...(isWatch && { isWatch }) }, HandoffMessages.decodeFences)
