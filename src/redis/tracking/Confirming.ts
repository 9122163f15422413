/** Asks a server, on its tracking connection, to confirm that it has reported every write that has returned. */
import { faultOf, isPassing } from "../connection/Faults.js"
import { fieldOf } from "../connection/Fields.js"
import { type Reply, ReplyError } from "./Resp3.js"

/** Sends a command, and passes its reply on. */
export type Send = (args: ReadonlyArray<string>, onReply: (reply: Reply) => void) => void

/** Calls `confirmed` or `refused` at most once. It calls neither if the connection is lost. */
export type ConfirmOne = (confirmed: () => void, refused: (lastingReason?: string) => void) => void

/** A server's role and its number of I/O threads are asked for again after this many milliseconds. */
const keptFor = 5000

const lastingReasonOf = (reply: Reply): string | undefined => {
  const fault = reply instanceof ReplyError ? faultOf(reply) : undefined
  return fault === undefined || isPassing(fault) ? undefined : fault.detail
}

/**
 * A server reports writes once in each turn of its event loop. With one thread, it does so before it answers their
 * writers, so one `PONG` confirms. An I/O thread may answer a writer earlier, and a `PONG` can then overtake the report.
 * A second `PING` that follows this `PONG` is read in a later turn, so it is sent unless one thread is certain.
 */
export const make = (send: Send, isCluster: boolean, now: () => number): ConfirmOne => {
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

  return (confirmed, refused) => {
    // No other reply confirms anything: during a long script, Redis answers `BUSY` and holds its reports back.
    const ping = (then: () => void) =>
      send(["PING"], (reply) => (reply === "PONG" ? then() : refused(lastingReasonOf(reply))))
    const isDue = now() >= askAt
    if (isDue) askAt = now() + keptFor
    if (isDue && showsThreads) askThreads()
    // A replica answers `PING` before it has a write. A Cluster's former master redirects reads at once, so there the
    // role is asked for each time.
    if (isDue || isCluster || !isMaster) askRole()
    ping(() => {
      if (!isMaster) refused("the channel listens to a replica")
      else if (hasOneThread) confirmed()
      else ping(confirmed)
    })
  }
}
