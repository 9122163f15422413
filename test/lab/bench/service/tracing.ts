/** Effect's tracer for OpenTelemetry. It serializes each span, and its collector answers without a network. */
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as Layer from "effect/Layer"
import * as OtlpSerialization from "effect/observability/OtlpSerialization"
import * as OtlpTracer from "effect/observability/OtlpTracer"

const collector = HttpClient.make((request) => Effect.sync(() => HttpClientResponse.fromWeb(request, new Response())))

export const layer = OtlpTracer.layer({ url: "http://127.0.0.1/v1/traces", resource: { serviceName: "clubs" } }).pipe(
  Layer.provide([OtlpSerialization.layerJson, Layer.succeed(HttpClient.HttpClient, collector)])
)
