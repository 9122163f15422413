/**
 * An HTTP server whose routes are cached: a cached quote is served even while the service behind it is down. This
 * example requests a few quotes from itself, and then ends.
 */
import { createServer } from "node:http"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Layer, Schema } from "effect"
import { HttpRouter, HttpServer, HttpServerResponse } from "effect/http"
import { GhostDB, GhostDBTest } from "effect-ghostdb"

class Quote extends Schema.Class<Quote>("Quote")({ symbol: Schema.String, price: Schema.Number }) {}
class NotListed extends Schema.TaggedError<NotListed>()("NotListed", { symbol: Schema.String }) {}

const quotes = GhostDB.store("quote", Quote, { ttl: 60 })

/** The service that is worth caching: 50 ms per quote. */
const fetchQuote = (symbol: string) =>
  Console.log(`  asks for ${symbol}`).pipe(
    Effect.delay("50 millis"),
    Effect.andThen(symbol === "AMZN" ? Effect.succeed(new Quote({ symbol, price: 3107.3 })) : new NotListed({ symbol }))
  )

const routes = Layer.merge(
  HttpRouter.add(
    "GET",
    "/quotes/:symbol",
    Effect.gen(function* () {
      const { symbol = "" } = yield* HttpRouter.params
      const quote = yield* quotes.getOrElse(symbol, fetchQuote(symbol), {
        staleFor: "10 minutes",
        failure: { schema: NotListed, ttl: 10 }
      })
      return yield* HttpServerResponse.json(quote, { headers: { "cache-control": "max-age=60" } })
    }).pipe(
      Effect.catchTags({
        NotListed: ({ symbol }) => Effect.succeed(HttpServerResponse.text(`${symbol} is not listed`, { status: 404 }))
      })
    )
  ),
  // A health check: the process can serve without a cache, but its operators should see how many nodes answer.
  HttpRouter.add(
    "GET",
    "/health",
    Effect.flatMap(GhostDB.ping, (nodes) => HttpServerResponse.json({ nodes: nodes.length }))
  )
)

const ask = (url: string) =>
  Effect.flatMap(
    Effect.promise(async () => {
      const response = await fetch(url)
      return `${response.status} ${await response.text()}`
    }),
    Console.log
  )

const program = HttpServer.addressFormattedWith((url) =>
  Effect.forEach(
    ["/quotes/AMZN", "/quotes/AMZN", "/quotes/NONE", "/quotes/NONE", "/health"],
    (path) => ask(`${url}${path}`),
    { discard: true }
  )
)

const server = HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
  Layer.provideMerge(NodeHttpServer.layer(createServer, { port: 0, host: "127.0.0.1" })),
  // In production: GhostDBLive("gdb.conf").
  Layer.provide(GhostDBTest)
)

program.pipe(Effect.provide(server), NodeRuntime.runMain)
