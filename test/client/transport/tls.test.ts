import * as Net from "node:net"
import { connect, type TlsOptions } from "node:tls"
import { assert, describe, it } from "@effect/vitest"
import { Cause, Effect, Exit, Layer, Option, Redacted, Result, Schedule } from "effect"
import { type ClientOptions, GhostDB, NodeServer } from "effect-ghostdb"
import { requireName } from "../../../src/client/transport/ClientCertificates.ts"
import { topologyNow } from "../../support/clients.ts"
import * as HostileServer from "../../support/HostileServer.ts"
import { client, failureOf, reasonsOf } from "../../support/scene.ts"
import { inUtf16, pem, serverTls } from "../../support/tls.ts"

type ClientTls = NonNullable<ClientOptions["tls"]>

describe.concurrent("over TLS", () => {
  const tlsClient = (address: string, options: Partial<ClientOptions>) =>
    Layer.build(client([], { nodes: [address], protocol: "https", retry: Schedule.recurs(0), ...options }))
  const roundTrip = Effect.andThen(GhostDB.put("key", "value"), GhostDB.get("key"))
  const served = Effect.fnUntraced(function* (tls: ClientTls, host = "127.0.0.1", options: TlsOptions = {}) {
    const node = yield* HostileServer.make({ ...serverTls, ...options })
    const context = yield* tlsClient(`${host}:${node.port}`, { tls })
    return { node, result: yield* Effect.result(Effect.provide(roundTrip, context)), context }
  })

  it.live("a node with a trusted certificate works, by address and by name", () =>
    Effect.gen(function* () {
      for (const host of ["127.0.0.1", "localhost"]) {
        const { node, result } = yield* served({ ca: pem("ca.crt") }, host)
        assert.deepStrictEqual(result, Result.succeed(Option.some("value")))
        assert.strictEqual(node.connections().accepted, 1)
      }
    })
  )

  it.live("an untrusted node is down, and the detail says why", () =>
    Effect.gen(function* () {
      const { context, node, result } = yield* served({})
      const failure = Option.getOrThrow(Result.getFailure(result))
      assert.match(failure.message, /Unreachable \(\w*(CERT|LEAF|ISSUER)\w*\)/)
      assert.strictEqual((yield* Effect.provide(topologyNow, context)).dead.length, 1)
      assert.deepStrictEqual(node.requests, [])
    })
  )

  it.live("an untrusted node works if rejectUnauthorized is off", () =>
    Effect.gen(function* () {
      const { result } = yield* served({ rejectUnauthorized: false })
      assert.deepStrictEqual(result, Result.succeed(Option.some("value")))
    })
  )

  it.live("servername is the name that the certificate must match", () =>
    Effect.gen(function* () {
      const good = yield* served({ ca: pem("ca.crt"), servername: "ghostdb.test" })
      assert.deepStrictEqual(good.result, Result.succeed(Option.some("value")))
      const other = yield* served({ ca: pem("ca.crt"), servername: "other.test" })
      const failure = Option.getOrThrow(Result.getFailure(other.result))
      assert.include(failure.message, "Unreachable (ERR_TLS_CERT_ALTNAME_INVALID)")
    })
  )

  it.live("PEM texts in one line work, as environment variables hold them", () =>
    Effect.gen(function* () {
      for (const inLine of [
        (text: string) => text.replaceAll("\n", "\\n"),
        (text: string) => text.replaceAll("\n", " ")
      ]) {
        const key = Redacted.make(inLine(pem("client.key")))
        const { result } = yield* served({ ca: inLine(pem("ca.crt").repeat(2)), cert: inLine(pem("client.crt")), key })
        assert.deepStrictEqual(result, Result.succeed(Option.some("value")))
      }
    })
  )

  it.live("a node and its client take files in UTF-16, of either byte order", () =>
    Effect.gen(function* () {
      for (const save of [inUtf16, (text: string) => inUtf16(text).swap16()]) {
        const ca = save(pem("ca.crt"))
        const node = yield* NodeServer.make({ tls: { ca, cert: save(serverTls.cert), key: save(serverTls.key) } })
        const key = Redacted.make(save(pem("client.key")).toString("utf8"))
        const tls = { ca: ca.toString("utf8"), cert: save(pem("client.crt")).toString("utf8"), key }
        const context = yield* tlsClient(node.address, { tls })
        assert.deepStrictEqual(yield* Effect.provide(roundTrip, context), Option.some("value"))
      }
    })
  )

  for (const [what, tls, problem] of [
    ["an empty authority", { ca: "" }, /^tls\.ca is empty/],
    ["an empty one among others", { ca: [pem("ca.crt"), "\n"] }, /^tls\.ca is empty/],
    ["an empty list of authorities", { ca: [] }, /^tls\.ca is an empty list/],
    ["the path of an authority", { ca: "/etc/ssl/ca.pem" }, /^tls\.ca must be the PEM text .* readFileSync/],
    ["a key as the authority", { ca: pem("client.key") }, /^tls\.ca holds no certificate/],
    ["a damaged authority", { ca: pem("ca.crt").replace(/M/g, "!") }, /^tls\.ca cannot be read as a certificate/],
    ["a cut-off list of authorities", { ca: pem("ca.crt") + pem("ca.crt").slice(0, 200) }, /^tls\.ca is cut off/],
    ["a damaged second authority", { ca: pem("ca.crt") + pem("ca.crt").replace(/M/g, "!") }, /^tls\.ca cannot be read/],
    ["an empty certificate", { cert: "" }, /^tls\.cert is empty/],
    ["a key that is not Redacted", { key: "hunter2" as never }, /^tls\.key must be a Redacted/],
    ["the bytes of a key", { key: Redacted.make(Buffer.from("hunter2") as never) }, /^tls\.key must hold a string/],
    ["the path of a key", { key: Redacted.make("hunter2.key") }, /^tls\.key must be the PEM text of a private key/]
  ] satisfies ReadonlyArray<readonly [string, ClientTls, RegExp]>) {
    it.effect(`${what} is a defect of the layer, which says why and shows no secret`, () =>
      Effect.gen(function* () {
        const exit = yield* Effect.exit(tlsClient("127.0.0.1:1", { tls }))
        const defect = Exit.isFailure(exit)
          ? Option.getOrUndefined(Result.getSuccess(Cause.findDefect(exit.cause)))
          : undefined
        assert.instanceOf(defect, Cause.IllegalArgumentError)
        assert.match(defect.message, problem)
        assert.notInclude(defect.message, "hunter2")
      })
    )
  }

  it.live("a client certificate is presented to a server that asks for one", () =>
    Effect.gen(function* () {
      const mutual = { ca: pem("ca.crt"), requestCert: true, rejectUnauthorized: true }
      const withIt = yield* served(
        { ca: pem("ca.crt"), cert: pem("client.crt"), key: Redacted.make(pem("client.key")) },
        "127.0.0.1",
        mutual
      )
      assert.deepStrictEqual(withIt.result, Result.succeed(Option.some("value")))
      const without = yield* served({ ca: pem("ca.crt") }, "127.0.0.1", mutual)
      assert.isTrue(Result.isFailure(without.result))
      assert.deepStrictEqual(without.node.requests, [])
    })
  )

  it.live("a server that never completes the handshake is down after the attempt timeout", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      const context = yield* tlsClient(node.address, { attemptTimeout: "200 millis", deadline: "1 hour" })
      const failure = yield* failureOf(GhostDB.get("key")).pipe(Effect.provide(context))
      assert.deepStrictEqual(reasonsOf(failure), [`${node.address} ConnectTimeout`])
    })
  )

  it.live("a server that speaks no TLS is down", () =>
    Effect.gen(function* () {
      const talk = yield* Effect.acquireRelease(
        Effect.callback<Net.Server>((resume) => {
          const server = Net.createServer((socket) => {
            socket.on("error", () => undefined)
            socket.resume()
            socket.end("220 smtp.example.com ESMTP\r\n")
          })
          server.listen(0, "127.0.0.1", () => resume(Effect.succeed(server)))
        }),
        (server) => Effect.callback<void>((resume) => void server.close(() => resume(Effect.void)))
      )
      const bound = talk.address()
      const port = typeof bound === "object" && bound !== null ? bound.port : 0
      const context = yield* tlsClient(`127.0.0.1:${port}`, {})
      const failure = yield* failureOf(GhostDB.get("key")).pipe(Effect.provide(context))
      assert.deepStrictEqual(reasonsOf(failure), [`127.0.0.1:${port} Unreachable`])
    })
  )
})

it.live.each([
  ["127.0.0.1", false],
  ["other.example", true]
] as const)("on a Bun that skips the check of names, the client checks the name %s itself", ([name, isRefused]) =>
  Effect.gen(function* () {
    const { address } = yield* NodeServer.make({ host: "127.0.0.1", port: 0, tls: serverTls })
    const to = { host: "127.0.0.1", port: Number(address.split(":")[1]), ca: pem("ca.crt") }
    const socket = connect({ ...to, checkServerIdentity: () => undefined }).on("error", () => {})
    Object.assign(process.versions, { bun: "1.3.0" })
    requireName(socket, name)
    Reflect.deleteProperty(process.versions, "bun")
    yield* Effect.promise(() => new Promise((resolve) => socket.once("secureConnect", resolve)))
    const { destroyed } = socket
    socket.destroy()
    assert.strictEqual(destroyed, isRefused)
  })
)
