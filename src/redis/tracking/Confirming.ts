/** Asks a server, on its tracking connection, to confirm that it has reported every write that has returned. */
import { faultOf, isPassing } from "../connection/Faults.js"
import { fieldOf } from "../connection/Fields.js"
import type { Conversation } from "./Conversation.js"
import { type Reply, ReplyError } from "./Resp3.js"

/** Calls `confirmed` or `refused` at most once. It calls neither if the connection is lost. */
export type ConfirmOne = (confirmed: () => void, refused: (lastingReason?: string) => void) => void

/** A server's role and its number of I/O threads are asked for again after this many milliseconds. */
const keptFor = 5000

const lastingReasonOf = (reply: Reply): string | undefined => {
  const fault = reply instanceof ReplyError ? faultOf(reply) : undefined
  return fault === undefined || isPassing(fault) ? undefined : fault.detail
}

/**
 * A server reports writes at the end of each turn of its event loop, but it may answer their writers earlier: by an I/O
 * thread, or while it still owes them a large reply. So a `PONG` confirms only if its `PING` was read in a later turn.
 *
 * With one thread, a turn reads only the connections that had input when it began. A `PING` therefore waits until all
 * earlier commands are answered. Unless one thread is certain, a second `PING` follows the first one's `PONG` instead.
 */
export const make = ({ isIdle, send, whenIdle }: Conversation, isCluster: boolean, now: () => number): ConfirmOne => {
  let [isMaster, hasOneThread, showsThreads] = [false, false, true]
  let askAt = -Infinity
  const askRole = () =>
    send(["HELLO", "3"], (reply) => {
      isMaster = fieldOf(reply, "role") === "master"
    })
  const askThreads = () =>
    send(["CONFIG", "GET", "io-threads"], (reply) => {
      hasOneThread = fieldOf(reply, "io-threads") === "1"
      // Hosted servers and restricted users lack this command, and each attempt would fill their logs.
      showsThreads = lastingReasonOf(reply) === undefined
    })

  /** The confirmations that are not sent yet. They share one `PING`. */
  let due: Array<Parameters<ConfirmOne>> = []
  const confirmAll = () => {
    const [all, isAlone] = [due, isIdle()]
    if (all.length === 0) return
    due = []
    const confirmed = () => all.forEach(([one]) => void one())
    const refused = (reason?: string) => all.forEach(([, one]) => void one(reason))
    // No other reply confirms anything: during a long script, Redis answers `BUSY` and holds its reports back.
    const ping = (then: () => void) =>
      send(["PING"], (reply) => (reply === "PONG" ? then() : refused(lastingReasonOf(reply))))
    const isOutdated = now() >= askAt
    if (isOutdated) askAt = now() + keptFor
    if (isOutdated && showsThreads) askThreads()
    // A replica answers `PING` before it has a write. A Cluster's former master redirects reads at once, so there the
    // role is asked for each time.
    if (isOutdated || isCluster || !isMaster) askRole()
    ping(() => {
      if (!isMaster) refused("the channel listens to a replica")
      else if (hasOneThread && isAlone) confirmed()
      else ping(confirmed)
    })
  }

  return (...callbacks) => {
    due.push(callbacks)
    if (hasOneThread) whenIdle(confirmAll)
    else confirmAll()
  }
}
