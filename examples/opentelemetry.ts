/**
 * The spans and metrics of the cache, exported by OpenTelemetry's protocol. A small server in this program stands for
 * your collector, and prints what it receives.
 */
import { createServer } from "node:http"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { Console, Effect, Layer, Schema } from "effect"
import { FetchHttpClient, HttpServer, HttpServerRequest, HttpServerResponse } from "effect/http"
import { Otlp } from "effect/observability"
import { GhostDB, TestCluster } from "effect-ghostdb"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })

const readPrice = prices.getOrElse("tea", Effect.succeed(4))

/** A miss, a hit, and a read that finds its node dead. */
const program = Effect.gen(function* () {
  const cluster = yield* TestCluster
  yield* readPrice
  yield* readPrice
  yield* Effect.forEach(cluster.nodes.slice(1), cluster.stop)
  yield* Effect.forEach(["coffee", "cocoa", "mate"], (product) => prices.get(product))
}).pipe(Effect.withSpan("prices"), Effect.provide(TestCluster.layer({ nodes: 3, client: { replicas: 500 } })))

/** The cache needs no option for this: it uses Effect's tracer and metrics. What is left is sent when the layer closes. */
const Telemetry = (baseUrl: string) =>
  Otlp.layerJson({ baseUrl, resource: { serviceName: "shop" } }).pipe(Layer.provide(FetchHttpClient.layer))

// The rest only replaces a real collector.

const Span = Schema.Struct({ name: Schema.String, events: Schema.Array(Schema.Struct({ name: Schema.String })) })
const Spans = Schema.Struct({ scopeSpans: Schema.Array(Schema.Struct({ spans: Schema.Array(Span) })) })
const Metric = Schema.Struct({ name: Schema.String, unit: Schema.String })
const Metrics = Schema.Struct({ scopeMetrics: Schema.Array(Schema.Struct({ metrics: Schema.Array(Metric) })) })

const Exported = Schema.Struct({
  resourceSpans: Schema.optional(Schema.Array(Spans)),
  resourceMetrics: Schema.optional(Schema.Array(Metrics))
})

const receive = Effect.gen(function* () {
  const { resourceMetrics = [], resourceSpans = [] } = yield* HttpServerRequest.schemaBodyJson(Exported)
  const spans = resourceSpans.flatMap(({ scopeSpans }) => scopeSpans).flatMap(({ spans }) => spans)
  const metrics = resourceMetrics.flatMap(({ scopeMetrics }) => scopeMetrics).flatMap(({ metrics }) => metrics)
  const lines = [
    ...spans.map(({ events, name }) => `span    ${name}${events.map((event) => `, event ${event.name}`).join("")}`),
    ...metrics.map(({ name, unit }) => `metric  ${name} ${unit}`)
  ]
  for (const line of new Set(lines)) yield* Console.log(line)
  return HttpServerResponse.text("{}")
})

const Collector = HttpServer.serve(receive).pipe(
  Layer.provideMerge(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: 0 }))
)

const exporting = HttpServer.addressFormattedWith((url) => Effect.provide(program, Telemetry(url)))

await Effect.runPromise(Effect.provide(exporting, Collector))
