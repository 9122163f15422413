/**
 * Resolves the host names of nodes for the socket transport. During a slow DNS lookup, a connection may use the name's
 * previous addresses, which another server may have by now. There are two guards against that:
 *
 * 1. Such an address is pinged first, and used only if the same node answers as before (`LastAddresses`).
 * 2. If the lookup's late answer lacks the address, and replies have come meanwhile, listeners hear that those may be
 *    from another server.
 */
import * as Dns from "node:dns"
import * as Net from "node:net"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { format, parseAddress } from "../../core/model/NodeAddress.ts"
import type { Reply } from "../../core/model/Wire.ts"
import type { HttpEndpoint } from "../http/PipelinedConnection.ts"
import * as Dialects from "../protocol/Dialects.ts"
import * as LastAddresses from "./LastAddresses.ts"
import { lookUp } from "./Lookups.ts"
import type { Names, TransportSettings } from "./Transport.ts"

type Resolve = HttpEndpoint["resolve"]

/** Orders the addresses so that IPv4 and IPv6 alternate, since one of the two families may lead nowhere. */
const interleaved = (found: ReadonlyArray<Dns.LookupAddress>): ReadonlyArray<string> => {
  const isFirst = ({ family }: Dns.LookupAddress) => family === found[0]?.family
  const firsts = found.filter(isFirst)
  const others = found.filter((address) => !isFirst(address))
  const turns = firsts.flatMap((address, at) => [address, ...others.slice(at, at + 1)])
  return [...turns, ...others.slice(firsts.length)].map(({ address }) => address)
}

/** Resolves a host without the guards. */
export const resolverOf = (host: string): Resolve => {
  if (Net.isIP(host) !== 0) return (callback) => callback(null, [host])
  // These are the hints of `net.connect`: they leave out the addresses of a family that this machine does not use.
  const hints = process.platform === "win32" ? 0 : Dns.ADDRCONFIG
  return (callback, user) =>
    lookUp(host, { hints }, (error, found, areCached) => callback(error, interleaved(found), areCached), user)
}

const addressesOf = (host: string, attemptTimeout: number): ReturnType<Names["addressesOf"]> =>
  Effect.callback((resume) => {
    if (Net.isIP(host) !== 0) return resume(Effect.succeed(undefined))
    let isWaiting = true
    const onAnswer = (_: unknown, addresses: ReadonlyArray<string>) => {
      isWaiting = false
      resume(Effect.succeed(addresses))
    }
    resolverOf(host)(onAnswer, { attemptTimeout, isWaiting: () => isWaiting, onCorrection: () => {} })
    return Effect.sync(() => {
      isWaiting = false
    })
  })

/** The second guard. `onCorrection` gets the late answer, if `callback` has got the previous addresses. */
const noticingWrongAddress =
  (resolve: Resolve, replyCount: () => number, onWrongAddress: () => void): Resolve =>
  (callback, user) => {
    const before = replyCount()
    let used: ReadonlyArray<string> = []
    const onCorrection = (addresses: ReadonlyArray<string>) => {
      const isMisled = replyCount() > before && used.some((address) => !addresses.includes(address))
      user.onCorrection(addresses)
      if (isMisled) onWrongAddress()
    }
    const onAnswer: typeof callback = (error, addresses) => {
      used = addresses
      callback(error, addresses)
    }
    resolve(onAnswer, { ...user, onCorrection })
  }

export const make = (
  { attemptTimeout, port }: TransportSettings,
  now: () => number,
  replyCount: (node: string) => number,
  postAt: Names["postAt"]
) => {
  const hostOf = (node: string) => parseAddress(node, port).host
  const nameOf = (node: string) => {
    const address = parseAddress(node, port)
    return format(address.host, address.port)
  }
  const names: Names = {
    wrongAddressListeners: new Set(),
    addressesOf: (node) => addressesOf(hostOf(node), attemptTimeout),
    postAt
  }
  /** Resolves a node's name, with both guards. */
  const resolverFor = (node: string): Resolve => {
    const pinging = LastAddresses.guarded(nameOf(node), resolverOf(hostOf(node)), (address, onOutcome) => {
      const ping = names.postAt(address)(node, "ping", Dialects.greet.encode(), now() + attemptTimeout)
      Effect.runFork(Effect.map(Effect.result(ping), (outcome) => onOutcome(Result.merge(outcome))))
    })
    const tellListeners = () => {
      for (const listener of names.wrongAddressListeners) listener(node)
    }
    return noticingWrongAddress(pinging, () => replyCount(node), tellListeners)
  }
  /** Remembers which node has answered a ping under its name, for the first guard. */
  const recordPing = (node: string, reply: Reply): void => LastAddresses.recordIdentity(nameOf(node), reply)
  return { names, recordPing, resolverFor }
}
