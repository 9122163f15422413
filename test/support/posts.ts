/** Posts over sockets, without a client above them, and their results. */
import { Effect, type Scope } from "effect"
import { type Fault, GhostDBConfig, SocketTransport, Transport } from "effect-ghostdb"
import type { Server } from "./RawServer.ts"

/** The header that marks the last reply on a connection. */
export const closing = "Connection: close\r\n"

export const connect = (
  settings: Partial<Transport.TransportSettings> = {}
): Effect.Effect<Transport.Connections, never, Scope.Scope> =>
  Effect.flatMap(Transport.Transport, ({ connect }) => connect({ ...GhostDBConfig.defaults, ...settings })).pipe(
    Effect.provide(SocketTransport.layer)
  )

/** The body of a post's reply, or the reason of its failure. */
export const outcome = (post: Effect.Effect<{ readonly body: string }, Fault>): Effect.Effect<string> =>
  Effect.match(post, { onSuccess: ({ body }) => body, onFailure: ({ reason }) => reason })

/** Posts all bodies at once. */
export const all = (
  connections: Transport.Connections,
  server: Server,
  bodies: ReadonlyArray<string>,
  deadline?: number
): Effect.Effect<Array<string>> =>
  Effect.forEach(bodies, (body) => outcome(connections.post(server.address, "get", body, deadline)), {
    concurrency: "unbounded"
  })

export const numbers = (from: number, to: number): ReadonlyArray<string> =>
  Array.from({ length: to - from + 1 }, (_, i) => String(from + i))

/** The bodies that a server received on one of its connections. */
export const bodiesOf = (server: Server, connection: number): ReadonlyArray<string> =>
  server.requests.filter((request) => request.connection === connection).map(({ body }) => body)
