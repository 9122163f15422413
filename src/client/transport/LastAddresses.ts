/**
 * When a DNS lookup is slow, a connection may use the addresses of the previous lookup. But another node may have one
 * of them by now, and would confirm writes that the named node never gets. So this file pings such an address first,
 * and allows it only if the answer has the identity that the process knows under that name. Otherwise the connection
 * waits for the lookup, or times out. The identity is part of the fence, a token in each answer to a ping.
 *
 * A restart changes a node's identity too. So a lookup that ends after such a check makes the process forget the
 * identity, or a name whose lookups are all slow would never connect again. Go servers have no identity to check.
 */
import * as Fence from "../../core/model/Fence.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { perProcess } from "../../core/model/perProcess.ts"
import type { Reply } from "../../core/model/Wire.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import type { Dialer } from "../http/Dialing.ts"
import * as Dialects from "../protocol/Dialects.ts"

/** The identities of nodes, by host and port. Clients share them, as they share their lookups. */
const identities = () => perProcess("identities", () => new Lru<string, string>(4096))

const identityIn = (reply: Reply): string | undefined => {
  const greeting = Dialects.greet.decode(reply)
  return greeting.ok ? Fence.issuerOf(greeting.answer.fence) : undefined
}

export const recordIdentity = (name: string, reply: Reply): void => {
  const identity = identityIn(reply)
  if (identity !== undefined) identities().set(name, identity)
}

/** Wraps a name's `resolve` so that cached addresses are checked. `onCorrection` gets the lookup's late result. */
export const guarded =
  (
    name: string,
    resolve: Dialer["resolve"],
    ping: (address: string, onOutcome: (outcome: Reply | Fault) => void) => void
  ): Dialer["resolve"] =>
  (callback, user) => {
    let isChecking = false
    let verified: string | undefined
    const connectTo = (addresses: ReadonlyArray<string>) => {
      isChecking = false
      callback(null, addresses)
    }
    const onAnswer: typeof callback = (error, addresses, areCached) => {
      const known = areCached === true ? identities().use(name) : undefined
      if (known === undefined) return callback(error, addresses)
      isChecking = true
      let refusals = 0
      for (const address of user.isWaiting() ? addresses : [])
        ping(address, (outcome) => {
          if (!isChecking) return
          if ("reason" in outcome) {
            // If all addresses refuse, the connection may try them: it is refused too, and reports the node as down.
            if (outcome.reason === "Refused" && ++refusals === addresses.length) connectTo(addresses)
          } else if (identityIn(outcome) === known) {
            verified = address
            connectTo([address])
          }
        })
    }
    const onCorrection = (addresses: ReadonlyArray<string>) => {
      if (isChecking || (verified !== undefined && !addresses.includes(verified))) identities().delete(name)
      if (isChecking) connectTo(addresses)
      else user.onCorrection(addresses)
    }
    resolve(onAnswer, { ...user, onCorrection })
  }
