/**
 * Queues and times the requests of transports that do not manage their own connections, such as `fetch`. A limited
 * number of requests go to a node at a time, in order of arrival, and the others wait unencoded. Timers end a request
 * at its attempt timeout or its deadline, without interrupting a fiber.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Scope from "effect/Scope"
import { defaults, isTlsSet } from "../../core/model/GhostDBConfig.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { format, parseAddress } from "../../core/model/NodeAddress.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import { type Body, type JsonText, type Reply, textOf, withheld } from "../../core/model/Wire.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as DeadlineTimers from "../../core/runtime/DeadlineTimers.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { makeTimers } from "./RequestTimers.ts"
import type { Connections, TransportSettings } from "./Transport.ts"
import { closed, foundDead, queueTimeout } from "./TransportFaults.ts"

/**
 * Sends a request, and reads the reply. Never rejects; `signal` is aborted when nobody waits for it any more.
 * `onProgress` is called for each {@link progressBytes} of the reply.
 */
export type Send = (
  url: string,
  json: JsonText,
  signal: AbortSignal,
  onProgress: () => void
) => Promise<Exit.Exit<Reply, Fault>>

/** Each time this many bytes of a reply have arrived, the attempt's timeout starts again. */
const progressBytes = 64 * 1024

/** Whether a reply of this length may take longer than an attempt, and so must be read in parts. */
export const isLong = (length: number): boolean => length >= progressBytes

/** Makes a function that counts the bytes of a reply as they arrive, and returns their total. */
export const counter = (onProgress: () => void): ((bytes: number) => number) => {
  let size = 0
  let counted = 0
  return (bytes) => {
    size += bytes
    if (size - counted >= progressBytes) {
      counted = size
      onProgress()
    }
    return size
  }
}

export interface Requests extends Required<Pick<Connections, "interrupt" | "release" | "replyCount">> {
  /** Posts a request through `send`, which is called once the node's limit on concurrent requests allows it. */
  readonly post: (send: Send, ...request: Parameters<Connections["post"]>) => Effect.Effect<Reply, Fault>
}

export interface RequestsOptions {
  /** The maximum number of requests in flight to one node. */
  readonly concurrency: number
  /** Whether one caller's work may end with that caller, as on Cloudflare Workers, so that they share no timers. */
  readonly isolatesCallers: boolean
}

interface OpenRequest {
  /** Ends the request, unless it has ended already. */
  readonly end: (exit: Exit.Exit<Reply, Fault>) => void
  /** After this time of the monotonic clock, a request that is still open must have lost its caller and its timer. */
  abandonedAt: number
}

interface NodeRequests {
  /** The node's base URL, to which the command's name is appended. */
  readonly url: string
  readonly slots: ReturnType<typeof makeSlots>
  readonly open: Set<OpenRequest>
  /** Counts the node's replies, and the parts of long ones. A node whose count grows is not silent. */
  replyCount: number
}

/** The options that differ from their defaults, and that only a transport with connections of its own can follow. */
const ignoredOptions = (settings: TransportSettings): ReadonlyArray<string> => [
  ...(settings.protocol === "https" && isTlsSet(settings.tls) ? ["tls"] : []),
  ...(["connections", "idleTimeout", "pipelining"] as const).filter((name) => settings[name] !== defaults[name])
]

/** Requests in flight when the scope closes fail. */
export const make = Effect.fnUntraced(function* (
  settings: TransportSettings,
  { concurrency, isolatesCallers }: RequestsOptions
): Effect.fn.Return<Requests, never, Scope.Scope> {
  const { attemptTimeout, port: defaultPort, protocol } = settings
  if (!(Number.isSafeInteger(concurrency) && concurrency >= 1)) {
    const problem = `concurrency must be a whole number, 1 or more, not ${shown(concurrency)}`
    return yield* Effect.die(illegal(problem))
  }
  const ignored = ignoredOptions(settings)
  if (ignored.length > 0) {
    yield* Effect.logWarning(`GhostDB ignores ${ignored.join(", ")}: this transport leaves connections to the platform`)
  }
  const clock = yield* Clock.Clock
  const nodes = new Map<string, NodeRequests>()
  const now = () => Fibers.now(clock)
  const deadlines = yield* DeadlineTimers.make(/* isolated */ true)
  const timers = makeTimers(deadlines, now, attemptTimeout)
  let isClosed = false

  const nodeOf = (address: string): NodeRequests => {
    const known = nodes.get(address)
    if (known !== undefined) return known
    const { host, port } = parseAddress(address, defaultPort)
    const url = `${protocol}://${format(host, port)}/`
    const node: NodeRequests = { url, slots: makeSlots(concurrency), open: new Set(), replyCount: 0 }
    nodes.set(address, node)
    return node
  }
  const endAll = (address: string, fault: Fault) =>
    Effect.sync(() => {
      const open = nodes.get(address)?.open ?? []
      nodes.delete(address)
      for (const { end } of [...open]) end(Exit.fail(fault))
    })
  /**
   * Ends the requests that their callers have abandoned. When Cloudflare Workers cancels an incoming request, it drops
   * that request's timers too, so nothing else would end them.
   */
  const endAbandoned = ({ open }: NodeRequests) => {
    const time = now()
    for (const request of [...open]) if (request.abandonedAt < time) request.end(Exit.fail(closed))
  }
  yield* Effect.addFinalizer(() => {
    isClosed = true
    timers.stop()
    return Effect.forEach([...nodes.keys()], (address) => endAll(address, closed), { discard: true })
  })

  return {
    post: (send, address, command, body, deadline = Infinity, { urgent = false } = {}) =>
      Effect.callback<Reply, Fault>((resume) => {
        if (isClosed) return resume(Exit.fail(closed))
        const node = nodeOf(address)
        if (isolatesCallers) endAbandoned(node)
        /** Set once the request has been sent. */
        let abort: AbortController | undefined
        const ownTimers = isolatesCallers ? makeTimers(deadlines, now, attemptTimeout) : timers
        const settle = inCallersContext(isolatesCallers, (exit: Exit.Exit<Reply, Fault>) => {
          if (isolatesCallers) ownTimers.stop()
          if (Exit.isFailure(exit)) abort?.abort()
          resume(exit)
        })
        const end = (exit: Exit.Exit<Reply, Fault>) => {
          if (!node.open.delete(request)) return
          ownTimers.remove(timer)
          if (!urgent) node.slots.release(start)
          settle(exit)
        }
        const request: OpenRequest = { end, abandonedAt: deadline + attemptTimeout }
        const start = inCallersContext(isolatesCallers, () => {
          if (!node.open.has(request)) return
          const time = now()
          if (time >= deadline) return end(Exit.fail(queueTimeout))
          request.abandonedAt = Math.min(deadline, time + attemptTimeout) + attemptTimeout
          ownTimers.sent(timer)
          abort = new AbortController()
          const onProgress = () => {
            node.replyCount += 1
            ownTimers.progressed(timer)
          }
          void encodeAndSend(send, `${node.url}${command}`, body, abort.signal, onProgress).then((exit) => {
            if (Exit.isSuccess(exit) && exit.value.status !== withheld.status) node.replyCount += 1
            end(exit)
          })
        })
        node.open.add(request)
        const timer = ownTimers.add(deadline, (fault) => end(Exit.fail(fault)))
        if (urgent) start()
        else if (!node.slots.acquire(start)) ownTimers.waiting(timer)
        return Effect.sync(() => end(Exit.interrupt()))
      }),
    replyCount: (address) => nodes.get(address)?.replyCount ?? 0,
    interrupt: (address) => endAll(address, foundDead),
    release: (address) => endAll(address, closed)
  }
})

const encodeAndSend = async (
  send: Send,
  url: string,
  body: Body,
  signal: AbortSignal,
  onProgress: () => void
): Promise<Exit.Exit<Reply, Fault>> => {
  let json: JsonText | undefined
  try {
    json = textOf(body)
  } catch (defect) {
    return Exit.die(defect)
  }
  // A request without a body is not sent. `withheld` stands in for its reply.
  return json === undefined ? Exit.succeed(withheld) : send(url, json, signal, onProgress)
}

/**
 * Binds `f` to the async context of the current caller, whoever calls it later. If callers are isolated, `f` runs
 * through a promise that is made here, because on Cloudflare Workers a promise continues in the incoming request that
 * made it.
 */
const inCallersContext = <A = void>(isolatesCallers: boolean, f: (a: A) => void): ((a: A) => void) => {
  if (!isolatesCallers) return AsyncContext.bind(f)
  const { promise, resolve } = Promise.withResolvers<A>()
  void promise.then(f)
  return resolve
}

/** A first-in, first-out semaphore with `limit` slots. A request is identified by the function that starts it. */
const makeSlots = (limit: number) => {
  let free = limit
  const waiting = new Set<() => void>()
  return {
    /** Starts a request if a slot is free. Otherwise it waits, and the result is false. */
    acquire: (start: () => void): boolean => {
      if (free === 0) {
        waiting.add(start)
        return false
      }
      free--
      start()
      return true
    },
    /** Frees a request's slot, or takes the request out of the queue. */
    release: (start: () => void): void => {
      if (waiting.delete(start)) return
      const [next] = waiting
      if (next === undefined) free++
      else {
        waiting.delete(next)
        // The start is deferred, so that whoever ends all requests of a node can end the next one before it starts.
        queueMicrotask(next)
      }
    }
  }
}
