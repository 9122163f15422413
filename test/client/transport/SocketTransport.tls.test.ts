import * as Tls from "node:tls"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Redacted } from "effect"
import type { Transport } from "effect-ghostdb"
import { defectOf } from "../../support/exits.ts"
import { all, connect, numbers } from "../../support/posts.ts"
import { echo, listen, type Server } from "../../support/RawServer.ts"
import { pem } from "../../support/tls.ts"

describe("TLS", () => {
  const server = { cert: pem("server.crt"), key: pem("server.key") }
  const ca = pem("ca.crt")

  it.effect("pipelined, verified by a given authority", () =>
    Effect.gen(function* () {
      const node = yield* listen(echo, { tls: server })
      for (const tls of [{ ca }, { ca: [ca] }, { rejectUnauthorized: false }, { ca, servername: "ghostdb.test" }]) {
        const connections = yield* connect({ protocol: "https", tls })
        const bodies = numbers(1, 200)
        expect(yield* all(connections, node, bodies)).toEqual(bodies)
      }
      expect(node.accepted()).toBe(4)
    })
  )

  it.effect("a host name must match the certificate, and is sent to the server", () =>
    Effect.gen(function* () {
      const names: Array<string | boolean | null> = []
      const node = yield* listen(echo, {
        tls: server,
        host: "localhost",
        onConnection: (socket) => {
          if (socket instanceof Tls.TLSSocket) names.push(socket.servername)
        }
      })
      const connections = yield* connect({ protocol: "https", tls: { ca } })
      expect(yield* all(connections, node, ["x"])).toEqual(["x"])
      yield* all(yield* connect({ protocol: "https", tls: { ca, servername: "ghostdb.test" } }), node, ["x"])
      expect(names).toEqual(["localhost", "ghostdb.test"])
    })
  )

  it.effect("a client certificate", () =>
    Effect.gen(function* () {
      const node = yield* listen(echo, { tls: { ...server, ca, requestCert: true, rejectUnauthorized: true } })
      const key = Redacted.make(pem("client.key"))
      const connections = yield* connect({ protocol: "https", tls: { ca, cert: pem("client.crt"), key } })
      expect(yield* all(connections, node, ["x"])).toEqual(["x"])
    })
  )

  it.effect("a certificate that cannot be verified, one for another name, and a server without TLS", () =>
    Effect.gen(function* () {
      const node = yield* listen(echo, { tls: server })
      const plain = yield* listen(echo, {
        onConnection: (socket) => void socket.write("HTTP/1.1 400 Bad Request\r\n\r\n")
      })
      const fault = (target: Server, tls: Transport.TransportSettings["tls"]) =>
        Effect.flatMap(connect({ protocol: "https", tls }), ({ post }) => Effect.flip(post(target.address, "get", "x")))
      expect(yield* fault(node, {})).toEqual({ reason: "Unreachable", detail: "UNABLE_TO_VERIFY_LEAF_SIGNATURE" })
      expect(yield* fault(node, { ca, servername: "other.test" })).toEqual({
        reason: "Unreachable",
        detail: "ERR_TLS_CERT_ALTNAME_INVALID"
      })
      expect((yield* fault(plain, { ca })).reason).toBe("Unreachable")
      const shy = yield* listen(echo, { onConnection: (socket) => void socket.end() })
      expect((yield* fault(shy, { ca })).reason).toBe("Unreachable")
    })
  )

  it.effect("an invalid key is a defect before anything is sent", () =>
    Effect.gen(function* () {
      const exit = yield* Effect.exit(connect({ protocol: "https", tls: { key: Redacted.make("no key") } }))
      expect(defectOf(exit)).not.toBe("")
    })
  )
})
