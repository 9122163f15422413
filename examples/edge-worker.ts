/**
 * A Cloudflare Worker with a cache. Each request makes its own client. That costs no round trip, because the `dialect`
 * is given, and a client opens connections only when it needs them. A client shared by requests would remember dead
 * nodes.
 *
 * Run it with `wrangler dev examples/edge-worker.ts --var GHOSTDB_NODES:10.0.0.1,10.0.0.2`. It imports the entry points
 * that load no module of Node.js, and its bundle has only the commands that it uses.
 */
import { Console, Effect, Layer, Schema } from "effect"
import * as Client from "effect-ghostdb/Client"
import * as FetchTransport from "effect-ghostdb/FetchTransport"
import * as GhostDB from "effect-ghostdb/GhostDB"

interface Env {
  /** Addresses, separated by commas. */
  readonly GHOSTDB_NODES: string
}

class Quote extends Schema.Class<Quote>("Quote")({ symbol: Schema.String, price: Schema.Number }) {}

const fetchQuote = (symbol: string) => Effect.delay(Effect.succeed(new Quote({ symbol, price: 3107.3 })), "50 millis")

const quotes = GhostDB.forSchema(Quote, { prefix: "quote:", ttl: 300, onDecodeError: "miss" })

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
  fetch: (request: Request, env: Env): Promise<Response> =>
    handle(request).pipe(
      Effect.provide(cache(env)),
      Effect.catchTag("NodesFileError", (error) =>
        Effect.as(Console.error(error.message), new Response("GHOSTDB_NODES names no nodes", { status: 500 }))
      ),
      Effect.orDie,
      Effect.runPromise
    )
}
