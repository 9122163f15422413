/**
 * A transport directly over `fetch`, for runtimes without the sockets of Node.js: Cloudflare Workers, Deno Deploy,
 * service workers of browsers.
 */

import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Redacted from "effect/Redacted"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import { failureOfSystemError } from "../http/SystemError.ts"
import * as QueuedRequests from "./QueuedRequests.ts"
import { type Connections, Transport, type TransportSettings } from "./Transport.ts"

/**
 * The options of {@link layerWith}, all optional.
 *
 * @category options
 * @since 0.1.0
 */
export interface FetchTransportOptions {
  /**
   * The `fetch` that sends the requests, for instance that of a service binding. Default: the global `fetch`, looked up
   * at each request.
   */
  readonly fetch?: typeof globalThis.fetch | undefined
  /**
   * The maximum number of requests in flight to one node. Further requests wait in order, unencoded and within their
   * deadline; the client's ping of a node that has not answered does not wait. Default 6, the number that browsers and
   * Workers send at once.
   */
  readonly concurrency?: number | undefined
  /**
   * Finds out whether a node accepts connections, if `fetch` fails without saying why: pass `connect` of
   * `cloudflare:sockets` on Workers. A connection that cannot be made is then `Unreachable`, or `Refused` if the error
   * says so. Default: such failures are `Reset`.
   */
  readonly connect?:
    | ((address: { readonly hostname: string; readonly port: number }) => {
        readonly opened: Promise<unknown>
        readonly close: () => Promise<unknown>
      })
    | undefined
  /**
   * Whether the runtime forbids one incoming request to wait for work that another request has started: see
   * {@link Transport.Connections.isolatesCallers}. Default: on Cloudflare Workers.
   */
  readonly isolatesCallers?: boolean | undefined
}

/**
 * A transport over `fetch`, with options.
 *
 * Connections are up to the runtime, and with them the options `connections`, `idleTimeout`, `pipelining` and `tls`: a
 * warning is logged if one is set. A node on a port that `fetch` blocks (such as 6000 or 6667) cannot be reached.
 *
 * On Workers, where work ends with the request that started it, requests may share a client, or make one each: with the
 * `dialect` option set, a new client sends nothing but its commands.
 *
 * @example
 * import { Effect, Layer } from "effect"
 * import * as Client from "effect-ghostdb/Client"
 * import * as FetchTransport from "effect-ghostdb/FetchTransport"
 * import * as GhostDB from "effect-ghostdb/GhostDB"
 *
 * const Cache = Client.layer({ nodes: ["10.0.0.1"], dialect: "v2" }).pipe(Layer.provide(FetchTransport.layer))
 *
 * export default {
 *   fetch: () =>
 *     Effect.runPromise(GhostDB.ping.pipe(Effect.map((nodes) => Response.json(nodes)), Effect.provide(Cache)))
 * }
 *
 * @category layers
 * @since 0.1.0
 */
export const layerWith = (options: FetchTransportOptions): Layer.Layer<Transport> =>
  Layer.succeed(Transport, { connect: (settings) => connect(settings, options) })

/**
 * {@link layerWith} the global `fetch`.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer: Layer.Layer<Transport> = layerWith({})

/** Only untyped code can get these wrong. */
const problemOf = ({ connect, fetch }: FetchTransportOptions): string | undefined => {
  if (fetch !== undefined && typeof fetch !== "function") return `fetch must be a function, not ${shown(fetch)}`
  if (connect !== undefined && typeof connect !== "function") return `connect must be a function, not ${shown(connect)}`
  return undefined
}

const connect = Effect.fnUntraced(function* (settings: TransportSettings, options: FetchTransportOptions) {
  const problem = problemOf(options)
  if (problem !== undefined) return yield* Effect.die(illegal(problem))
  const { concurrency = 6, isolatesCallers = isWorker() } = options
  const { post, ...others } = yield* QueuedRequests.make(settings, { concurrency, isolatesCallers })
  const send = makeSend(settings, options)
  const connections: Connections = { ...others, isolatesCallers, post: (...request) => post(send, ...request) }
  return connections
})

/** Whether this is Cloudflare Workers, by the user agent that Cloudflare documents. */
const isWorker = (): boolean => {
  const navigator: unknown = Reflect.get(globalThis, "navigator")
  return Predicate.hasProperty(navigator, "userAgent") && navigator.userAgent === "Cloudflare-Workers"
}

const makeSend = (
  { headers, maxReplyBytes }: TransportSettings,
  { connect, fetch = (input, init) => globalThis.fetch(input, init) }: FetchTransportOptions
): QueuedRequests.Send => {
  const allHeaders = new Headers({ ...Record.map(headers, Redacted.value), "content-type": "application/json" })
  const tooLarge: Fault = { reason: "ReplyTooLarge", detail: `a reply of more than ${maxReplyBytes} bytes` }
  return async (url, json, signal, onProgress) => {
    try {
      // A redirect answers no command; fetch would follow it with a GET.
      const init = { method: "POST", headers: allHeaders, body: json, redirect: "manual", signal } as const
      const response = await fetch(url, init)
      const reading = textWithin(maxReplyBytes, response, onProgress)
      // A failure to read the body of a 4xx reply is ignored, since its status says enough. The server may break the
      // connection if it has not read all of the request.
      const text = await (isRefusal(response) ? reading.catch(() => "") : reading)
      return text === undefined ? Exit.fail(tooLarge) : Exit.succeed({ status: response.status, body: text })
    } catch (error) {
      return Exit.fail(faultOf(error) ?? (await faultOfConnecting(url, connect)))
    }
  }
}

const isRefusal = ({ status }: Response): boolean => status >= 400 && status < 500

/** The text of a body; undefined if it is longer than `limit` bytes. */
const textWithin = async (limit: number, response: Response, onProgress: () => void): Promise<string | undefined> => {
  const length = response.headers.get("content-length")
  // A short body of a known length costs less in one piece. A compressed body has no known length.
  if (length !== null && response.headers.get("content-encoding") === null) {
    if (Number(length) > limit) return undefined
    if (!QueuedRequests.isLong(Number(length))) return response.text()
  }
  if (response.body === null) return ""
  const decoder = new TextDecoder()
  let text = ""
  const count = QueuedRequests.counter(onProgress)
  const reader = response.body.getReader()
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    if (count(chunk.value.length) > limit) return undefined
    text += decoder.decode(chunk.value, { stream: true })
  }
  return text + decoder.decode()
}

/** The messages of runtimes whose errors have no code. */
const inWords: ReadonlyArray<readonly [words: RegExp, reason: Fault["reason"]]> = [
  [/connection refused/i, "Refused"],
  [/dns error|failed to lookup/i, "UnknownHost"],
  [/network is unreachable|no route to host/i, "Unreachable"]
]

/**
 * The fault that an error of `fetch` stands for; undefined if the runtime does not say what happened, as in Workers and
 * browsers.
 */
const faultOf = (error: unknown): Fault | undefined => {
  const fault = failureOfSystemError(error)
  if (fault.detail !== "") return fault
  for (let cause = error, depth = 0; cause instanceof Error && depth < 5; cause = cause.cause, depth++) {
    for (const [words, reason] of inWords) {
      const [said] = words.exec(cause.message) ?? []
      if (said !== undefined) return { reason, detail: said }
    }
  }
  return undefined
}

/**
 * Finds the fault for a `fetch` that failed without a reason, by opening a separate connection. If that works, the
 * fault is `Reset`, and the client's ping finds out more. A failure is `Refused` only if its error says so, because
 * clients take a refusal as proof that the node serves nobody.
 */
const faultOfConnecting = async (url: string, connect: FetchTransportOptions["connect"]): Promise<Fault> => {
  const reset: Fault = { reason: "Reset", detail: "fetch failed" }
  if (connect === undefined) return reset
  try {
    const { hostname, port, protocol } = new URL(url)
    const socket = connect({ hostname, port: Number(port) || (protocol === "https:" ? 443 : 80) })
    await socket.opened
    await socket.close()
    return reset
  } catch (error) {
    return faultOf(error) ?? { reason: "Unreachable", detail: error instanceof Error ? error.message : String(error) }
  }
}
