/** A node behind `node:http` alone, with which the node's own listener is compared. */
import { createServer, type Server } from "node:http"
import { Effect } from "effect"
import { CacheNode, type Dialect } from "effect-ghostdb"
import { requestListener } from "../../src/server/production/RequestListener.ts"

/** Starts it, and returns its port. */
export const httpNode = (dialect: Dialect) =>
  Effect.gen(function* () {
    const node = yield* CacheNode.make({ dialect })
    const answer = requestListener({
      handle: (command, body) => node.unsafeHandle(command, body, 0),
      reset: (socket) => socket.resetAndDestroy()
    })
    const server = yield* Effect.acquireRelease(
      Effect.callback<Server>((resume) => {
        const server = createServer({ keepAliveTimeout: 0, requestTimeout: 0, headersTimeout: 0 }, answer)
        server.listen(0, "127.0.0.1", () => resume(Effect.succeed(server)))
      }),
      (server) =>
        Effect.callback<void>((resume) => {
          server.close(() => resume(Effect.void))
          server.closeAllConnections()
        })
    )
    const address = server.address()
    return typeof address === "object" && address !== null ? address.port : 0
  })
