import type * as Net from "node:net"
import { Effect, type Scope } from "effect"

/** Makes the server listen on a loopback host until the scope ends. Returns the port, which the system assigns. */
export const listening = (
  server: Net.Server,
  host: string,
  closeConnections: () => void
): Effect.Effect<number, never, Scope.Scope> =>
  Effect.map(
    Effect.acquireRelease(
      Effect.callback<void>((resume) => {
        server.once("error", (error) => resume(Effect.die(error)))
        server.listen(0, host, () => resume(Effect.void))
      }),
      () =>
        Effect.callback<void>((resume) => {
          server.close(() => resume(Effect.void))
          closeConnections()
        })
    ),
    () => {
      const bound = server.address()
      return typeof bound === "object" && bound !== null ? bound.port : 0
    }
  )
