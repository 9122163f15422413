import { createServer, type RequestListener, type Server } from "node:http"
import { Effect } from "effect"

/** An HTTP server on loopback until the scope ends: its host and port. The system chooses the port if none is given. */
export const listen = (onRequest: RequestListener, port = 0) =>
  Effect.map(
    Effect.acquireRelease(
      Effect.callback<Server>((resume) => {
        // One that closes idle connections meets the next request on a slow machine: a reset.
        const http = createServer({ keepAliveTimeout: 0 }, onRequest)
        http.listen(port, "127.0.0.1", () => resume(Effect.succeed(http)))
      }),
      (http) =>
        Effect.callback<void>((resume) => {
          http.close(() => resume(Effect.void))
          http.closeAllConnections()
        })
    ),
    (http) => {
      const address = http.address()
      return `127.0.0.1:${address !== null && typeof address === "object" ? address.port : 0}`
    }
  )
