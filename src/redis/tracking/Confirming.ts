/**
 * Asks a server, on the connection with `CLIENT TRACKING`, to confirm that it has reported every write that it has
 * acknowledged. A consistent near cache waits for that before it answers from this process's memory.
 */
import { faultOf, isTransient } from "../connection/Faults.ts"
import { fieldOf } from "../connection/Fields.ts"
import { type Reply, ReplyError } from "./Resp3.ts"
import type { Resp3Client } from "./Resp3Client.ts"

/** Calls `confirmed` or `refused` at most once. It calls neither if the connection is lost. */
export type ConfirmOne = (confirmed: () => void, refused: (permanentError?: string) => void) => void

/** A server's role and its number of I/O threads are asked for again after this many milliseconds. */
const refreshInterval = 5000

const permanentErrorOf = (reply: Reply): string | undefined => {
  const fault = reply instanceof ReplyError ? faultOf(reply) : undefined
  return fault === undefined || isTransient(fault) ? undefined : fault.detail
}

/**
 * A server reports writes at the end of each turn of its event loop, but it may answer their writers earlier: by an I/O
 * thread, or while it still owes them a large reply. So a `PONG` confirms only if its `PING` was read in a later turn.
 *
 * With one thread, a turn reads only the connections that had input when it began. A `PING` therefore waits until all
 * earlier commands are answered. Unless one thread is certain, a second `PING` follows the first one's `PONG` instead.
 */
export const make = ({ isIdle, send, whenIdle }: Resp3Client, isCluster: boolean, now: () => number): ConfirmOne => {
  let [isMaster, hasOneThread, mayAskThreads] = [false, false, true]
  let refreshAt = -Infinity
  const askRole = () =>
    send(["HELLO", "3"], (reply) => {
      isMaster = fieldOf(reply, "role") === "master"
    })
  const askThreads = () =>
    send(["CONFIG", "GET", "io-threads"], (reply) => {
      hasOneThread = fieldOf(reply, "io-threads") === "1"
      // Hosted servers and restricted users lack this command, and each attempt would fill their logs.
      mayAskThreads = permanentErrorOf(reply) === undefined
    })

  /** The confirmations that are not sent yet. They share one `PING`. */
  let unsent: Array<Parameters<ConfirmOne>> = []
  const confirmAll = () => {
    const [all, wasIdle] = [unsent, isIdle()]
    if (all.length === 0) return
    unsent = []
    const confirmed = () => all.forEach(([one]) => void one())
    const refused = (reason?: string) => all.forEach(([, one]) => void one(reason))
    // No other reply confirms anything: during a long script, Redis answers `BUSY` and holds its reports back.
    const ping = (then: () => void) =>
      send(["PING"], (reply) => (reply === "PONG" ? then() : refused(permanentErrorOf(reply))))
    const isOutdated = now() >= refreshAt
    if (isOutdated) refreshAt = now() + refreshInterval
    if (isOutdated && mayAskThreads) askThreads()
    // A replica answers `PING` before it has a write. A Cluster's former master redirects reads at once, so there the
    // role is asked for each time.
    if (isOutdated || isCluster || !isMaster) askRole()
    ping(() => {
      if (!isMaster) refused("the channel listens to a replica")
      else if (hasOneThread && wasIdle) confirmed()
      else ping(confirmed)
    })
  }

  return (...callbacks) => {
    unsent.push(callbacks)
    if (hasOneThread) whenIdle(confirmAll)
    else confirmAll()
  }
}
