/** A transport over Effect's `HttpClient`. Its implementation, `overHttpClient.ts`, is loaded on demand. */

import * as Effect from "effect/Effect"
import type * as HttpClient from "effect/http/HttpClient"
import * as Layer from "effect/Layer"
import type { Transport } from "./Transport.ts"

/**
 * The options of {@link layerWith}, all optional.
 *
 * @category options
 * @since 0.1.0
 */
export interface HttpClientTransportOptions {
  /**
   * The maximum number of requests in flight to one node. Further requests wait in order, unencoded and within their
   * deadline; the client's ping of a node that has not answered does not wait. Default 16.
   */
  readonly concurrency?: number | undefined
}

/**
 * A transport over any `HttpClient` of Effect: for Bun, Deno and edge runtimes, and for users who want the
 * middleware of their own client. It costs many times as much as the default transport of `GhostDBLive`.
 *
 * Connections are up to the `HttpClient`, and with them the options `connections`, `idleTimeout`, `pipelining` and
 * `tls`: a warning is logged if one is set. For options of `fetch`, provide `FetchHttpClient.RequestInit` to this
 * layer.
 *
 * The `HttpClient` makes no spans of its own, since they would hold the headers; the client's spans have an event for
 * each attempt.
 *
 * @category layers
 * @since 0.1.0
 */
export const layerWith = ({
  concurrency = 16
}: HttpClientTransportOptions): Layer.Layer<Transport, never, HttpClient.HttpClient> =>
  // Loaded when it is needed: HttpClient takes long to load, and most programs use another transport.
  Layer.unwrap(
    Effect.map(
      Effect.promise(() => import("./overHttpClient.ts")),
      ({ layer }) => layer(concurrency)
    )
  )

/**
 * {@link layerWith} the default options. It is built anew for each use, so that each client sends its requests through
 * the `HttpClient` that it was given.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer: Layer.Layer<Transport, never, HttpClient.HttpClient> = Layer.fresh(layerWith({}))
