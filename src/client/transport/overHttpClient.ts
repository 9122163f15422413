/** The implementation of `HttpClientTransport`. It is a module of its own because `HttpClient` takes long to load. */

import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Headers from "effect/http/Headers"
import * as HttpBody from "effect/http/HttpBody"
import * as HttpClient from "effect/http/HttpClient"
import type * as HttpClientError from "effect/http/HttpClientError"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import type * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import * as Redacted from "effect/Redacted"
import * as Stream from "effect/Stream"
import type { Fault } from "../../core/model/GhostDBError.ts"
import * as HttpError from "../../core/model/HttpError.ts"
import type { JsonText } from "../../core/model/Wire.ts"
import { failureOfSystemError } from "../http/SystemError.ts"
import * as QueuedRequests from "./QueuedRequests.ts"
import { type Connections, Transport, type TransportSettings } from "./Transport.ts"

export const layer = (concurrency: number): Layer.Layer<Transport, never, HttpClient.HttpClient> =>
  Layer.effect(
    Transport,
    Effect.gen(function* () {
      const client = yield* HttpClient.HttpClient
      const init = Option.getOrUndefined(yield* Effect.serviceOption(FetchHttpClient.RequestInit))
      // A redirect answers no command; fetch would follow it with a GET.
      const withInit = HttpClient.transformResponse(
        client,
        Effect.provideService(FetchHttpClient.RequestInit, { ...init, redirect: "manual" })
      )
      return {
        connect: (settings) =>
          Effect.map(QueuedRequests.make(settings, { concurrency, isolatesCallers: false }), (requests) =>
            connections(withInit, settings, requests)
          )
      }
    })
  )

const connections = (
  client: HttpClient.HttpClient,
  settings: TransportSettings,
  { post, ...others }: QueuedRequests.Requests
): Connections => {
  const headers = Record.map(settings.headers, Redacted.value)
  const secretNames = Object.keys(headers)
  const tooLarge: Fault = { reason: "ReplyTooLarge", detail: `a reply of more than ${settings.maxReplyBytes} bytes` }
  const text = (response: HttpClientResponse.HttpClientResponse, onProgress: () => void) => {
    const { "content-encoding": encoding, "content-length": length } = response.headers
    const size = Number(length)
    // A short body of a known length costs less in one piece. A compressed body has no known length.
    if (encoding === undefined && size > 0 && size <= settings.maxReplyBytes && !QueuedRequests.isLong(size)) {
      return response.text
    }
    const count = QueuedRequests.counter(onProgress)
    return response.stream.pipe(
      // `fetch` fails with this error for a reply that cannot have a body, such as a 204.
      Stream.catch((error) => (HttpError.reasonOf(error) === "EmptyBody" ? Stream.empty : Stream.fail(error))),
      Stream.mapEffect((chunk) =>
        count(chunk.length) > settings.maxReplyBytes ? Effect.fail(tooLarge) : Effect.succeed(chunk)
      ),
      Stream.decodeText(),
      Stream.mkString
    )
  }
  const exchange = (url: string, json: JsonText, onProgress: () => void) =>
    client.execute(HttpClientRequest.post(url, { body: httpBody(json), headers })).pipe(
      Effect.flatMap((response) =>
        Effect.map(text(response, onProgress), (body) => ({ status: response.status, body }))
      ),
      Effect.catch((error) => {
        const status = statusIn(error)
        if (status !== undefined) return Effect.succeed({ status, body: "" })
        return Effect.fail("_tag" in error ? faultOf(error) : error)
      }),
      // Tracing is off, because the spans of the HttpClient and its middleware would expose the headers.
      Effect.withTracerEnabled(false),
      (exchanged) =>
        Effect.flatMap(Headers.CurrentRedactedNames, (names) =>
          Effect.provideService(exchanged, Headers.CurrentRedactedNames, [...names, ...secretNames])
        )
    )
  return {
    ...others,
    // Each request runs in its own fiber, which nobody has to wait for, with the caller's span and services. It is
    // interruptible even if the caller is not.
    post: (...request) =>
      Effect.flatMap(Effect.context<never>(), (services) => {
        const send: QueuedRequests.Send = (url, json, signal, onProgress) =>
          Effect.runPromiseExitWith(services)(Effect.interruptible(exchange(url, json, onProgress)), { signal })
        return post(send, ...request)
      })
  }
}

const httpBody = (body: JsonText): HttpBody.HttpBody =>
  typeof body === "string" ? HttpBody.text(body, "application/json") : HttpBody.uint8Array(body, "application/json")

/**
 * The status of a refusal that an error hides: an `HttpClient` may fail for each status but 2xx, and a connection may
 * break within the reply, whose status says enough.
 */
const statusIn = (error: unknown): number | undefined => {
  const status = HttpError.statusOf(error)
  return status !== undefined && status >= 400 && status < 500 ? status : undefined
}

/** The fault for an error of the `HttpClient`. Clients report "Decode" if a connection breaks within a body. */
const faultOf = (error: HttpClientError.HttpClientError): Fault => {
  const reason = HttpError.reasonOf(error)
  return reason === "Transport" || reason === "Decode"
    ? failureOfSystemError(HttpError.causeOf(error))
    : { reason: "BadReply", detail: reason }
}
