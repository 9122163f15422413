/**
 * Spans and metrics of the client, exported by OpenTelemetry: here to a server that prints them, in an app to a
 * collector.
 */
import { createServer } from "node:http"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Layer } from "effect"
import { FetchHttpClient } from "effect/http"
import { Otlp } from "effect/observability"
import { GhostDB, TestCluster } from "effect-ghostdb"

/** The parts of the OpenTelemetry protocol in JSON that the example reads. */
interface Exported {
  readonly resourceSpans?: ReadonlyArray<{
    readonly scopeSpans: ReadonlyArray<{
      readonly spans: ReadonlyArray<{
        readonly name: string
        readonly events: ReadonlyArray<{ readonly name: string }>
      }>
    }>
  }>
  readonly resourceMetrics?: ReadonlyArray<{
    readonly scopeMetrics: ReadonlyArray<{
      readonly metrics: ReadonlyArray<{ readonly name: string; readonly unit: string }>
    }>
  }>
}

const print = ({ resourceMetrics = [], resourceSpans = [] }: Exported) => {
  for (const { name, events } of resourceSpans.flatMap(({ scopeSpans }) => scopeSpans.flatMap(({ spans }) => spans))) {
    console.log(
      name,
      events.map((event) => event.name)
    )
  }
  for (const { name, unit } of resourceMetrics.flatMap(({ scopeMetrics }) =>
    scopeMetrics.flatMap(({ metrics }) => metrics)
  )) {
    console.log(name, unit)
  }
}

/** Starts a server that receives the exported data, and returns its address. */
const collector = Effect.acquireRelease(
  Effect.callback<{ readonly url: string; readonly close: () => void }>((resume) => {
    const server = createServer((request, response) => {
      let body = ""
      request.on("data", (chunk) => {
        body += chunk
      })
      request.on("end", () => {
        print(JSON.parse(body))
        response.end("{}")
      })
    })
    server.listen(0, "127.0.0.1", () => {
      const address = server.address()
      const port = typeof address === "object" && address !== null ? address.port : 0
      resume(Effect.succeed({ url: `http://127.0.0.1:${port}`, close: () => server.close() }))
    })
  }),
  ({ close }) => Effect.sync(close)
)

const telemetry = Layer.unwrap(
  Effect.map(collector, ({ url }) => Otlp.layerJson({ baseUrl: url, resource: { serviceName: "quotes" } }))
).pipe(Layer.provide(FetchHttpClient.layer))

const program = Effect.gen(function* () {
  const { nodes, stop } = yield* TestCluster
  yield* GhostDB.put("AMZN", 3107.3)
  yield* stop(nodes[0] ?? "")
  yield* Effect.forEach(["AMZN", "AAPL", "GOOG"], GhostDB.get).pipe(Effect.withSpan("quotes"))
  yield* Console.log("exported when the program ends:")
})

program.pipe(
  Effect.provide(TestCluster.layer({ nodes: 3, client: { replicas: 100 } })),
  Effect.provide(telemetry),
  NodeRuntime.runMain
)
