/**
 * A Cloudflare Worker with a cache. Each request makes its own client. That costs no round trip, because the `dialect`
 * is given, and a client opens connections only when it needs them. A client shared by requests would remember dead
 * nodes. A stale quote is answered at once, and the client stays open until it has been reloaded.
 *
 * Run it with `wrangler dev edge-worker.ts --var GHOSTDB_NODES:cache-1.example,cache-2.example`. It imports
 * the entry points that load no module of Node.js, and its bundle has only the commands that it uses.
 */
import { Cause, Clock, Effect, Exit, Layer, ManagedRuntime, Schema } from "effect"
import * as Client from "effect-ghostdb/Client"
import * as FetchTransport from "effect-ghostdb/FetchTransport"
import * as GhostDB from "effect-ghostdb/GhostDB"

interface Env {
  /** Host names, separated by commas. A deployed Worker cannot fetch an IP address. */
  readonly GHOSTDB_NODES: string
}

interface ExecutionContext {
  /** Keeps the Worker running after its response, until the promise has settled. */
  waitUntil(promise: Promise<unknown>): void
}

class Quote extends Schema.Class<Quote>("Quote")({ symbol: Schema.String, price: Schema.Number, at: Schema.Number }) {}

const fetchQuote = (symbol: string) =>
  Effect.delay(
    Effect.map(Clock.currentTimeMillis, (at) => new Quote({ symbol, price: 3107.3, at })),
    "50 millis"
  )

const quotes = GhostDB.store("quote", Quote, { ttl: "2 seconds", staleFor: "5 minutes" })

const cache = (env: Env) =>
  Client.layer({
    nodes: env.GHOSTDB_NODES.split(","),
    dialect: "v2",
    // A cache that is slower than the service behind it is useless.
    attemptTimeout: "200 millis",
    deadline: "500 millis"
  }).pipe(Layer.provide(FetchTransport.layer))

const handle = (request: Request) => {
  const symbol = new URL(request.url).pathname.slice(1)
  // If no node answers, the quote is fetched from the service.
  return Effect.map(quotes.getOrElse(symbol, fetchQuote(symbol)), (quote) => Response.json(quote))
}

export default {
  fetch: async (request: Request, env: Env, context: ExecutionContext): Promise<Response> => {
    const runtime = ManagedRuntime.make(cache(env))
    const exit = await runtime.runPromiseExit(handle(request))
    // Closing the client would interrupt a reload, and so would the end of the request.
    context.waitUntil(runtime.runPromiseExit(GhostDB.awaitIdle).then(() => runtime.dispose()))
    if (Exit.isSuccess(exit)) return exit.value
    console.error(Cause.pretty(exit.cause))
    return new Response("no quote: see the log", { status: 500 })
  }
}
