/**
 * What a server says about the keys that anybody writes under a prefix: its "client-side caching", in broadcasting
 * mode.
 *
 * `ioredis` connects; then the connection speaks version 3 of the protocol, which all servers with this service know,
 * and which needs no rights to channels. Version 5 of `ioredis` cannot read it, and version 6 does not pass on what the
 * server tells.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Runtime from "effect/Runtime"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Redis } from "ioredis"
import type { Fault } from "../model/GhostDBError.js"
import type { Invalidation, Timed } from "../near/Channel.js"
import * as AsyncContext from "../runtime/AsyncContext.js"
import * as Deadlines from "../runtime/Deadlines.js"
import * as Fibers from "../runtime/Fibers.js"
import type { Connect } from "./Connection.js"
import { faultOf, isPassing } from "./Faults.js"
import { withOptionalInfo } from "./Login.js"
import { type Reply, ReplyError, reader } from "./Resp3.js"
import { isCluster } from "./Sender.js"

/**
 * How often a server is asked whether it is there, in milliseconds. If it has not replied by the next time, near caches
 * hold nothing until it does: they are late by twice that at most.
 */
const interval = 500

/** A connection without replies for that long is given up. A busy server is not asked for others. */
const patience = 5000

/** A server that refuses for a lasting reason is asked again after this time. */
const refusalPause = 30_000

const server = "redis"

/** What the connections to the servers have in common. */
interface Listening {
  readonly prefix: string
  readonly now: () => number
  readonly later: (millis: number, f: () => void) => void
  /** A server begins to tell of writes, or tells no more. */
  readonly changed: () => void
  /** Called with the keys that were written; undefined if all were. */
  readonly told: (keys: ReadonlyArray<string> | undefined) => void
  readonly refused: (error: Error) => void
  /** Asks whether the server is there. */
  readonly probe: ReadonlyArray<string>
  readonly onProbed: (reply: Reply) => void
}

interface Listener {
  readonly client: Redis
  /** Whether the server tells of writes. */
  isHeard: boolean
  /** When the last probe that has its reply was sent. The server has reported all writes from before that time. */
  probedAt: number
}

/** Sends commands on a connection, and reads what comes. */
const speak = ({ stream }: Redis, { prefix, told }: Listening) => {
  /** Called with the replies, in the order of the commands. */
  const waiting: Array<(reply: Reply) => void> = []
  const read = reader((reply, isPushed) => {
    const [kind, keys] = isPushed && Array.isArray(reply) ? reply : []
    if (kind !== "invalidate") waiting.shift()?.(reply)
    // Without keys after a FLUSHALL.
    else told(Array.isArray(keys) ? keys.map((key) => String(key).slice(prefix.length)) : undefined)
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
  const listener: Listener = { client, isHeard: false, probedAt: -Infinity }
  const setHeard = (isHeard: boolean) => {
    if (isHeard === listener.isHeard) return
    listener.isHeard = isHeard
    changed()
  }
  client.on("ready", () => {
    const { stream } = client
    const send = speak(client, listening)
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
        setHeard(late === 0)
        // For a subscriber who does not read, a server keeps no more than its limit. It may refuse, and then keeps all.
        send(["SUBSCRIBE", "__redis__:invalidate"], () => {})
      })
      const hello = unlessRefused(() => send(["CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", prefix], tracked))
      send(["HELLO", "3"], hello)
    }
    const check = () => {
      if (stream.destroyed) return
      if (isAsked) {
        late += interval
        setHeard(false)
        if (late >= patience) stream.destroy()
      } else {
        isAsked = true
        const sentAt = now()
        send(probe, (reply) => {
          listener.probedAt = sentAt
          isAsked = false
          late = 0
          setHeard(isTracking)
          onProbed(reply)
        })
      }
      // What arrived while the process was busy is read first.
      later(interval, () => setImmediate(check))
    }
    track()
    check()
  })
  client.on("close", () => setHeard(false))
  client.on("error", (error) => {
    // The client of the commands tells of an outage.
    if (faultOf(error, silent).reason === "BadReply") refused(error)
  })
  return listener
}

const silent: Fault = { reason: "Reset", detail: "" }

const deaf = "GhostDB: near caches hold nothing, since Redis does not tell them of writes (CLIENT TRACKING)"

/** Follows the servers until the scope closes. Each run of the stream gets what they tell from then on. */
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
  const isHeard = () => listeners.size > 0 && [...listeners.values()].every(({ isHeard }) => isHeard)
  /** After a pause of this process, a read may come before the timer that would notice the silence. */
  const until = () => Math.min(...Array.from(listeners.values(), ({ probedAt }) => probedAt)) + 2 * interval
  /** A near cache drops everything, because the server does not report what was written before it began to track. */
  const all = (): Timed => ({ _tag: "All", from: server, ...(isHeard() ? { until: until() } : { silent: true }) })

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
      if (isHeard() && cause !== undefined) {
        cause = undefined
        runFork(Effect.logInfo("GhostDB: Redis tells near caches of writes again"))
      }
      tell(all())
    },
    told: (keys) => tell(keys === undefined ? all() : { _tag: "Keys", from: server, keys }),
    refused: (error) => {
      const { detail } = faultOf(error, silent)
      if (detail === cause) return
      cause = detail
      runFork(Effect.annotateLogs(Effect.logWarning(deaf), { detail }))
    },
    probe: isCluster(client) ? ["CLUSTER", "INFO"] : ["PING"],
    onProbed: (reply) => {
      if (isHeard()) tell({ _tag: "Keys", from: server, keys: [], until: until() })
      // These numbers change with the masters. A user without the right to ask hears of new ones within seconds.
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
