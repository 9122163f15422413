/**
 * Watches the request of Effect's HTTP server that a fiber serves. The request is found by its key, so that no program
 * has to load that server's modules.
 */
import * as Context from "effect/Context"

/** The members that are read. Only the server for Node.js has a `socket` and a `response`, which is private. */
interface Request {
  readonly headers?: { readonly upgrade?: string }
  readonly source?: { readonly socket?: { readonly bytesWritten?: number } }
  readonly response?: { readonly headersSent?: boolean }
}

/** The request's tags in Effect 3 and in Effect 4. */
const tags = /* @__PURE__ */ ["effect/http/HttpServerRequest", "effect/http/HttpServerRequest"].map((key) =>
  Context.Service<never, Request>(key)
)

/**
 * Returns a function that says whether the response has begun since this call, or undefined outside a request. The
 * request's fiber may go on for hours after that, to stream the response or to serve a WebSocket. If it cannot tell for
 * a WebSocket, it says yes.
 */
export const watchResponse = (context: Context.Context<never>): (() => boolean) | undefined => {
  const request = tags.map((tag) => Context.getOrUndefined(context, tag)).find((found) => found !== undefined)
  if (request === undefined) return undefined
  const progress =
    request.headers?.upgrade === undefined
      ? () => request.response?.headersSent
      : () => request.source?.socket?.bytesWritten ?? Number.NaN
  const before = progress()
  return () => progress() !== before
}
