/**
 * Starts HTTP servers whose answers are asynchronous, such as a gateway, which speaks GhostDB's protocol to its clients
 * and answers from Redis.
 */
import type * as http from "node:http"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { NodeReply } from "../node/ServerDialect.ts"
import type { StandaloneNode } from "../StandaloneNode.ts"
import * as Listener from "./Listener.ts"
import { possibleConnections } from "./OpenFiles.ts"
import { health } from "./OperatorPages.ts"
import * as ServerCertificates from "./ServerCertificates.ts"
import * as TokenAuth from "./TokenAuth.ts"

export interface HttpServerOptions extends Pick<Listener.ListenerOptions, "host" | "port" | "tls"> {
  /** A request must carry one of these bearer tokens. If the list is empty, every request is accepted. */
  readonly tokens: ReadonlyArray<string>
  /** Decides whether `GET /health` reports success. Default: it always does. */
  readonly isHealthy?: (() => boolean) | undefined
  /** Answers a request, given the command's name and the body. */
  readonly answer: (command: string, body: string) => Promise<NodeReply>
}

/** Listens until the scope ends, and returns the port. Fails with the system's error if it cannot listen. */
export const listen = (server: http.Server, host: string, port: number): Effect.Effect<number, Error, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.callback<number, Error>((resume) => {
      server.once("error", (error) => resume(Effect.fail(error)))
      server.listen(port, host, () => {
        const address = server.address()
        resume(Effect.succeed(typeof address === "object" && address !== null ? address.port : port))
      })
    }),
    () =>
      Effect.callback<void>((resume) => {
        server.close(() => resume(Effect.void))
        server.closeAllConnections()
      })
  )

/**
 * Answers commands until the scope ends. It gives the port, and `renew`, which replaces the certificates and tokens
 * while the server runs. Fails if it cannot listen, or if a certificate cannot be used.
 */
export const serve = Effect.fnUntraced(function* ({
  answer,
  isHealthy,
  tokens,
  ...options
}: HttpServerOptions): Effect.fn.Return<Omit<StandaloneNode, "address">, unknown, Scope.Scope> {
  let certificates = options.tls
  let access = TokenAuth.bearer(tokens)
  const listener = yield* Effect.acquireRelease(
    Listener.listen({
      ...options,
      answer: { later: answer },
      access: (authorization) => access(authorization),
      pages: health(isHealthy),
      limits: { connections: possibleConnections(), unfinishedBytes: 64 * 1024 * 1024, requestSeconds: 30 }
    }),
    ({ close }) => close
  )
  // The listener closes timed-out connections only in `checkTimes`, which it needs called each second.
  yield* Fibers.forkScoped(Effect.repeat(Effect.sync(listener.checkTimes), Schedule.spaced("1 second")))
  yield* Fibers.forkScoped(ServerCertificates.warnDaily(() => certificates))
  const renew: StandaloneNode["renew"] = ({ tls, tokens }) =>
    Effect.try({
      try: () => {
        listener.renew(tls)
        certificates = tls
        access = TokenAuth.bearer(tokens)
      },
      catch: (cause) => cause
    })
  return { port: listener.port, renew }
})
