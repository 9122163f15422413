import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Option, Schema } from "effect"
import { Client, Gateway, GhostDB, NodeServer, SocketTransport, TestCluster } from "effect-ghostdb"
import { contract } from "../client/service.contract.ts"
import { checkFencedWrites } from "../support/fencedWrites.ts"

/** Programs that know nothing but the gateway. */
const through = (options?: Gateway.GatewayOptions) =>
  Effect.map(Gateway.make(options), ({ address }) =>
    Layer.provide(Client.layer({ nodes: [address] }), SocketTransport.layer)
  )

contract("a gateway before other nodes", {
  dialect: "v2",
  size: 1,
  servers: "real",
  layer: Layer.unwrap(Effect.orDie(through())).pipe(Layer.provide(TestCluster.layer({ dialect: "raft" })))
})

describe("a gateway", () => {
  it.effect("shares entries, tags and locks with programs that use the store itself", () =>
    Effect.gen(function* () {
      const near = yield* through()
      const prices = GhostDB.forSchema(Schema.Number, { prefix: "price:", expiry: "exact", tags: ["prices"] })
      yield* prices.put("tea", 4)
      expect(yield* Effect.provide(prices.get("tea"), near)).toEqual(Option.some(4))
      yield* Effect.provide(GhostDB.expireTags(["prices"]), near)
      expect(yield* prices.get("tea")).toEqual(Option.none())
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.live("heeds the fence of a write, and lets no add end an entry, as a node does", () =>
    Effect.gen(function* () {
      for (const { address } of yield* NodeServer.cluster({ nodes: 1, port: 0 })) yield* checkFencedWrites(address)
      yield* checkFencedWrites((yield* Gateway.make()).address)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("answers 503 while the store does not answer, and lives", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const { address } = yield* Gateway.make({ token: "s3cret" })
      yield* Effect.forEach(cluster.nodes, cluster.stop)
      const health = yield* Effect.promise(() => fetch(`http://${address}/health`))
      expect([health.status, yield* Effect.promise(() => health.text())]).toEqual([200, '{"Status":"OK"}\n'])
      const reply = yield* Effect.promise(() =>
        fetch(`http://${address}/get`, {
          method: "POST",
          body: '{"Gobj":{"Key":"a"}}',
          headers: { Authorization: "Bearer s3cret" }
        })
      )
      expect([reply.status, yield* Effect.promise(() => reply.text())]).toEqual([
        503,
        expect.stringMatching(/does not answer/)
      ])
    }).pipe(Effect.provide(TestCluster.layer({ client: { revive: undefined } })))
  )
})
