/** A server refuses certificates and tokens with which it would lock its clients out, or let strangers in. */
import { generateKeyPairSync } from "node:crypto"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Redacted } from "effect"
import { Client, Gateway, NodeServer, SocketTransport, TestCluster } from "effect-ghostdb"
import { patient } from "../../support/patient.ts"
import { recorder } from "../../support/recorder.ts"
import { standalone } from "../../support/standalone.ts"
import { pem, serverTls } from "../../support/tls.ts"

const ca = pem("ca.crt")
const otherKey = generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" })

describe("a node refuses, at its start and later,", () => {
  for (const [name, texts, reason] of [
    ["an empty certificate", { cert: "" }, "tls.cert is empty"],
    ["an empty key", { key: new Uint8Array() }, "tls.key is empty"],
    ["a Redacted key", { key: Redacted.make(serverTls.key) as never }, "tls.key must be a string or bytes in PEM"],
    ["a missing certificate", { cert: undefined as never }, "tls.cert must be a string or bytes in PEM, not undefined"],
    ["an empty authority", { ca: " \n" }, "tls.ca is empty"],
    ["a cut-off authority", { ca: ca.slice(0, 200) }, "tls.ca is cut off"],
    ["a list of authorities whose last one is cut off", { ca: ca + ca.slice(0, 8) }, "tls.ca is cut off"],
    ["a cut-off chain", { cert: serverTls.cert + ca.slice(0, 200) }, "tls.cert is cut off"],
    ["a damaged second authority", { ca: ca + ca.replace(/M/g, "!") }, "tls.ca cannot be read"],
    ["authorities joined without a line break", { ca: ca.trim() + ca }, "tls.ca lacks a line break"],
    ["an authority after a blank", { ca: ` ${ca}` }, "tls.ca lacks a line break"],
    ["a key in place of an authority", { ca: serverTls.key }, "tls.ca holds no certificate"],
    ["a key of another algorithm", { key: otherKey }, "tls.key is not the key of tls.cert"]
  ] as const) {
    it.live(name, () =>
      Effect.gen(function* () {
        const tls = { ...serverTls, ...texts }
        expect((yield* Effect.flip(NodeServer.make({ tls }))).message).toContain(reason)
        const { renew } = yield* standalone({ tls: serverTls })
        expect(String(yield* Effect.flip(renew({ tls, tokens: [] })))).toContain(reason)
      })
    )
  }
})

it.live("a client with the option tls encrypts, although it names no protocol", () =>
  Effect.gen(function* () {
    const { address } = yield* NodeServer.make({ tls: serverTls })
    const client = yield* Client.make({ nodes: [address], tls: { ca }, ...patient })
    expect(yield* client.put("k", 1)).toBe("STORED")
  }).pipe(Effect.provide(SocketTransport.layer))
)

describe("a gateway", () => {
  it.effect("lets nobody in by an empty token beside others", () =>
    Effect.gen(function* () {
      const { address } = yield* Gateway.make({ token: ["", "s3cret"] })
      const { status } = yield* Effect.promise(() => fetch(`http://${address}/ping`, { method: "POST", body: "{}" }))
      expect(status).toBe(401)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("warns if its only token is empty", () => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      yield* Gateway.make({ token: "" })
      expect(lines.map(({ text }) => text).join()).toContain("the option token is empty")
    }).pipe(Effect.provide(TestCluster.layer()), Effect.provide(layer))
  })
})
