/**
 * Has one Redis server report the writes under a prefix, by client-side tracking in broadcasting mode, and probes
 * whether it still answers.
 *
 * `ioredis` only makes the connection, which then speaks RESP3: all servers with tracking know it, and it needs no
 * ACL permissions for channels. The socket is read here, because `ioredis` drops the pushed invalidations.
 */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { Connection } from "../connection/Connection.ts"
import { faultOf, isTransient, replyTimedOut } from "../connection/Faults.ts"
import { stopReading } from "../connection/IoredisInternals.ts"
import type { Server } from "../servers/Server.ts"
import * as Confirming from "./Confirming.ts"
import { type Reply, ReplyError } from "./Resp3.ts"
import * as Resp3Client from "./Resp3Client.ts"

/**
 * A server is probed at this interval, in milliseconds. If a probe is still unanswered when the next one is due, near
 * caches hold nothing until the reply comes. So their values are outdated for two intervals at most.
 */
export const probeInterval = 500

/**
 * A connection is replaced after this many milliseconds without a reply. A shorter time would burden a busy server with
 * new connections.
 */
const maxSilence = 5000

/** If a server refuses tracking for a permanent reason, it is asked again after this many milliseconds. */
const refusalPause = 30_000

export interface ListenerContext {
  readonly prefix: string
  readonly now: () => number
  readonly later: (millis: number, f: () => void) => void
  /** Called when a server begins or ceases to report writes. */
  readonly changed: () => void
  /** Called with the keys that were written; undefined if all were. */
  readonly onKeys: (keys: ReadonlyArray<string> | undefined) => void
  readonly refused: (fault: Fault) => void
  readonly isCluster: boolean
  readonly onProbed: () => void
  /** Called when a node of a Cluster knows of other masters than before. */
  readonly onTopologyChange: (server: Server) => void
}

export interface Listener {
  /** Whether the server reports writes and answers its probes. */
  isLive: boolean
  /** When the last answered probe was sent. The server has reported all writes from before that time. */
  probedAt: number
  /** It is missing if the connection cannot be used. */
  confirm?: Confirming.ConfirmOne
}

const unsupportedIoredis: Fault = {
  reason: "BadReply",
  detail: "this version of ioredis reads its sockets in an unknown way: use an earlier one"
}

/** Listens on a server's new connection, until that is closed. */
export const listen = (server: Server, connection: Connection, context: ListenerContext): Listener => {
  const { changed, isCluster, later, now, onTopologyChange, onProbed, prefix, refused } = context
  const listener: Listener = { isLive: false, probedAt: -Infinity }
  const { socket } = connection
  if (socket === undefined || !stopReading(socket)) {
    refused(unsupportedIoredis)
    return listener
  }
  const client = Resp3Client.make(socket, prefix, context.onKeys)
  const { send } = client
  listener.confirm = Confirming.make(client, isCluster, now)
  let isTracking = false
  let isProbePending = false
  /** For how many milliseconds the server has owed the reply to a probe. */
  let silentFor = 0
  let layout: string | undefined

  const setLive = (isLive: boolean) => {
    listener.isLive = isLive
    changed()
  }
  const track = () => {
    if (connection.fault !== undefined) return
    const unlessRefused = (then: () => void) => (reply: Reply) => {
      if (!(reply instanceof ReplyError)) return then()
      const fault = faultOf(reply)
      refused(fault)
      later(isTransient(fault) ? probeInterval : refusalPause, track)
    }
    const tracked = unlessRefused(() => {
      isTracking = true
      setLive(silentFor === 0)
      // The connection also subscribes, because the server limits the output buffer of subscribers only. This protects
      // the server from a process that stops reading. If the subscription is refused, tracking still works.
      send(["SUBSCRIBE", "__redis__:invalidate"], () => {})
    })
    const hello = unlessRefused(() => send(["CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", prefix], tracked))
    send(["HELLO", "3"], hello)
  }
  const check = () => {
    if (connection.fault !== undefined) return
    if (isProbePending) {
      silentFor += probeInterval
      setLive(false)
      if (silentFor >= maxSilence) connection.close(replyTimedOut)
    } else {
      isProbePending = true
      const sentAt = now()
      send(isCluster ? ["CLUSTER", "INFO"] : ["PING"], (reply) => {
        listener.probedAt = sentAt
        isProbePending = false
        silentFor = 0
        setLive(isTracking)
        onProbed()
        // These fields of the probe's reply change with the masters. Without the ACL permission for `CLUSTER INFO`, the
        // periodic query finds new masters within seconds.
        const before = layout
        layout = String(reply)
          .match(/^cluster_(state|known_nodes|size|current_epoch):\w+/gm)
          ?.join()
        if (layout !== before) onTopologyChange(server)
      })
    }
    // Replies that arrived while the process was busy are read before the check.
    later(probeInterval, () => setImmediate(check))
  }
  track()
  check()
  return listener
}
