/**
 * Turns Redis's client-side tracking, in broadcasting mode, into invalidations of the keys under a prefix.
 *
 * `ioredis` only makes the connection, which then speaks RESP3: all servers with tracking know it, and it needs no
 * rights to channels. `ioredis` 5 cannot read RESP3, and version 6 drops these pushed messages.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Runtime from "effect/Runtime"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Redis } from "ioredis"
import type { Fault } from "../../model/GhostDBError.js"
import type { Invalidation, Timed } from "../../near/Channel.js"
import * as AsyncContext from "../../runtime/AsyncContext.js"
import * as Deadlines from "../../runtime/Deadlines.js"
import * as Fibers from "../../runtime/Fibers.js"
import type { Connect } from "../connection/Connection.js"
import { faultOf, isPassing } from "../connection/Faults.js"
import { withOptionalInfo } from "../connection/Login.js"
import { isCluster } from "../connection/Sender.js"
import { type Reply, ReplyError, reader } from "./Resp3.js"

/**
 * A server is probed at this interval, in milliseconds. If a probe has no reply by the next one, near caches hold
 * nothing until it has, so they are late by two intervals at most.
 */
const interval = 500

/**
 * A connection is replaced after this many milliseconds without a reply. A shorter time would burden a busy server with
 * new connections.
 */
const maxSilence = 5000

/** A server that refuses for a lasting reason is asked again after this time. */
const refusalPause = 30_000

const server = "redis"

/** The connections to all servers share these settings and callbacks. */
interface Listening {
  readonly prefix: string
  readonly now: () => number
  readonly later: (millis: number, f: () => void) => void
  /** Called when a server begins or ceases to report writes. */
  readonly changed: () => void
  /** Called with the keys that were written; undefined if all were. */
  readonly onKeys: (keys: ReadonlyArray<string> | undefined) => void
  readonly refused: (error: Error) => void
  /** This command checks that the server answers. */
  readonly probe: ReadonlyArray<string>
  readonly onProbed: (reply: Reply) => void
}

interface Listener {
  readonly client: Redis
  /** Whether the server reports writes and answers its probes. */
  isLive: boolean
  /** When the last probe that has its reply was sent. The server has reported all writes from before that time. */
  probedAt: number
}

/** Takes the socket over from `ioredis`, and returns a function that sends commands on it in RESP3. */
const takeOver = ({ stream }: Redis, { prefix, onKeys }: Listening) => {
  /** Called with the replies, in the order of the commands. */
  const waiting: Array<(reply: Reply) => void> = []
  const read = reader((reply, isPushed) => {
    const [kind, keys] = isPushed && Array.isArray(reply) ? reply : []
    if (kind !== "invalidate") waiting.shift()?.(reply)
    // After a `FLUSHALL`, the message has no list of keys.
    else onKeys(Array.isArray(keys) ? keys.map((key) => String(key).slice(prefix.length)) : undefined)
  })
  stream.removeAllListeners("data")
  stream.on("data", (bytes: Buffer) => {
    try {
      read(bytes)
    } catch (error) {
      stream.destroy(error instanceof Error ? error : undefined)
    }
  })
  return (args: ReadonlyArray<string>, onReply: (reply: Reply) => void) => {
    waiting.push(onReply)
    const parts = args.map((arg) => `$${Buffer.byteLength(arg)}\r\n${arg}\r\n`)
    stream.write(`*${args.length}\r\n${parts.join("")}`)
  }
}

/** Listens on a connection, and on those that are made when it is lost. */
const listen = (client: Redis, listening: Listening): Listener => {
  const { changed, later, now, onProbed, prefix, probe, refused } = listening
  const listener: Listener = { client, isLive: false, probedAt: -Infinity }
  const setLive = (isLive: boolean) => {
    if (isLive === listener.isLive) return
    listener.isLive = isLive
    changed()
  }
  client.on("ready", () => {
    const { stream } = client
    const send = takeOver(client, listening)
    let isTracking = false
    let isAsked = false
    /** For how long the server has owed a reply. */
    let late = 0

    const track = () => {
      if (stream.destroyed) return
      const unlessRefused = (then: () => void) => (reply: Reply) => {
        if (!(reply instanceof ReplyError)) return then()
        refused(reply)
        later(isPassing(faultOf(reply, silent)) ? interval : refusalPause, track)
      }
      const tracked = unlessRefused(() => {
        isTracking = true
        setLive(late === 0)
        // The server limits the output buffer of subscribers only, so this protects it from a process that stops
        // reading. A refusal is harmless otherwise.
        send(["SUBSCRIBE", "__redis__:invalidate"], () => {})
      })
      const hello = unlessRefused(() => send(["CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", prefix], tracked))
      send(["HELLO", "3"], hello)
    }
    const check = () => {
      if (stream.destroyed) return
      if (isAsked) {
        late += interval
        setLive(false)
        if (late >= maxSilence) stream.destroy()
      } else {
        isAsked = true
        const sentAt = now()
        send(probe, (reply) => {
          listener.probedAt = sentAt
          isAsked = false
          late = 0
          setLive(isTracking)
          onProbed(reply)
        })
      }
      // Replies that arrived while the process was busy are read before the check.
      later(interval, () => setImmediate(check))
    }
    track()
    check()
  })
  client.on("close", () => setLive(false))
  client.on("error", (error) => {
    // The connection for commands logs outages, so this one logs only refusals.
    if (faultOf(error, silent).reason === "BadReply") refused(error)
  })
  return listener
}

const silent: Fault = { reason: "Reset", detail: "" }

const noTracking = "GhostDB: near caches hold nothing, since Redis does not tell them of writes (CLIENT TRACKING)"

/** Listens to the servers until the scope closes. Each run of the stream gets the invalidations from then on. */
export const make = Effect.fnUntraced(function* (
  connect: Connect,
  prefix: string
): Effect.fn.Return<Stream.Stream<Invalidation>, never, Scope.Scope> {
  const clock = yield* Effect.clock
  const runFork = Runtime.runFork(yield* Effect.runtime())
  const deadlines = yield* Deadlines.make(false)
  const queues = new Set<Queue.Queue<Invalidation>>()
  const tell = (invalidation: Timed) => {
    for (const queue of queues) Queue.unsafeOffer(queue, invalidation)
  }

  /** The listeners of a Cluster's masters, or of the only server. */
  const listeners = new Map<string, Listener>()
  const isLive = () => listeners.size > 0 && [...listeners.values()].every(({ isLive }) => isLive)
  /** After a pause of this process, a read may come before the timer that would notice the silence. */
  const until = () => Math.min(...Array.from(listeners.values(), ({ probedAt }) => probedAt)) + 2 * interval
  /** A near cache drops everything, because the server does not report what was written before it began to track. */
  const all = (): Timed => ({ _tag: "All", from: server, ...(isLive() ? { until: until() } : { silent: true }) })

  let cause: string | undefined
  const client = AsyncContext.outside(connect)
  const refresh = () => {
    if (isCluster(client)) client.refreshSlotsCache()
  }
  let layout: string | undefined
  const listening: Listening = {
    prefix,
    now: () => Fibers.now(clock),
    later: (millis, f) => deadlines.add(Fibers.now(clock) + millis, f),
    changed: () => {
      if (isLive() && cause !== undefined) {
        cause = undefined
        runFork(Effect.logInfo("GhostDB: Redis tells near caches of writes again"))
      }
      tell(all())
    },
    onKeys: (keys) => tell(keys === undefined ? all() : { _tag: "Keys", from: server, keys }),
    refused: (error) => {
      const { detail } = faultOf(error, silent)
      if (detail === cause) return
      cause = detail
      runFork(Effect.annotateLogs(Effect.logWarning(noTracking), { detail }))
    },
    probe: isCluster(client) ? ["CLUSTER", "INFO"] : ["PING"],
    onProbed: (reply) => {
      if (isLive()) tell({ _tag: "Keys", from: server, keys: [], until: until() })
      // These numbers change with the masters. Without the right to `CLUSTER INFO`, the periodic refresh finds new
      // masters within seconds.
      const next = String(reply)
        .match(/^cluster_(known_nodes|size|current_epoch):\d+/gm)
        ?.join()
      if (next !== undefined && layout !== undefined && next !== layout) refresh()
      layout = next
    }
  }

  const leave = (address: string, { client }: Listener) => {
    if (listeners.get(address)?.client === client) listeners.delete(address)
    client.disconnect()
  }
  if (isCluster(client)) {
    client.on("error", () => {})
    client.on("refresh", () => {
      const masters = new Map(client.nodes("master").map((one) => [`${one.options.host}:${one.options.port}`, one]))
      for (const [address, listener] of listeners) if (!masters.has(address)) leave(address, listener)
      for (const [address, master] of masters) {
        if (listeners.has(address)) continue
        const listener = listen(
          withOptionalInfo(master.duplicate({ lazyConnect: false, readOnly: false, retryStrategy: null })),
          listening
        )
        listener.client.on("end", () => {
          leave(address, listener)
          // Another server may have taken over.
          listening.later(interval, refresh)
        })
        listeners.set(address, listener)
        listening.changed()
      }
    })
  } else listeners.set(server, listen(client, listening))

  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      for (const { client } of listeners.values()) client.disconnect()
      client.disconnect()
    })
  )
  const subscribed = Effect.map(Queue.unbounded<Invalidation>(), (queue) => {
    Queue.unsafeOffer(queue, all())
    queues.add(queue)
    return queue
  })
  return Stream.unwrapScoped(
    Effect.map(
      Effect.acquireRelease(subscribed, (queue) => Effect.sync(() => queues.delete(queue))),
      (queue) => Stream.fromQueue(queue)
    )
  )
})
