/** An expiry whose reply is lost is sent again. It must not bring back the entries that a later expiry has ended. */
import * as Net from "node:net"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Layer, Logger, Schema } from "effect"
import { Client, GhostDB } from "effect-ghostdb"
import * as Gateway from "effect-ghostdb/Gateway"
import * as KeyValueStore from "effect-ghostdb/KeyValueStore"
import * as NodeServer from "effect-ghostdb/NodeServer"
import * as Redis from "effect-ghostdb/Redis"
import * as SocketTransport from "effect-ghostdb/SocketTransport"
import * as Later from "../../../src/core/runtime/Later.ts"
import { listening } from "../../support/listening.ts"
import { isInstalled } from "../programs.ts"
import * as Servers from "../servers.ts"

const host = "127.0.0.1"

/** A proxy that swallows the reply to the first write of a tag's version. `cut` then ends that connection. */
const losingReply = (to: number) =>
  Effect.gen(function* () {
    const isLost = yield* Latch.make()
    const sockets: Array<Net.Socket> = []
    let victim: Net.Socket | undefined
    const server = Net.createServer((near) => {
      const far = Net.connect(to, host)
      sockets.push(near, far)
      near.on("data", (bytes) => {
        if (bytes.includes('{"at":')) victim ??= near
        far.write(bytes)
      })
      far.on("data", (bytes) => (victim === near ? Later.open(isLost) : near.write(bytes)))
      for (const socket of [near, far]) socket.on("error", () => {})
    })
    const port = yield* listening(server, host, () => {
      for (const socket of sockets) socket.destroy()
    })
    return { port, isLost: isLost.await, cut: Effect.sync(() => victim?.destroy()) }
  })

const patient = { attemptTimeout: "30 seconds", deadline: "1 minute" } as const

const ofRedis = (port: number) => Redis.layer({ url: `redis://${host}:${port}`, ...patient })

const ofNode = (port: number) =>
  Layer.provide(Client.layer({ nodes: [`${host}:${port}`], ...patient }), SocketTransport.layer)

const startRedis = Effect.tap(Servers.freePort, (port) => Servers.start(port))

const startNode = Effect.map(NodeServer.make({ host, port: 0 }), ({ address }) => Number(address.split(":")[1]))

const startGateway = Effect.gen(function* () {
  const redis = yield* Layer.build(ofRedis(yield* startRedis))
  return (yield* Effect.provide(Gateway.make(), redis)).port
})

const servers = {
  Redis: { start: startRedis, client: ofRedis },
  "a node": { start: startNode, client: ofNode },
  "a gateway to Redis": { start: startGateway, client: ofNode }
}

const store = GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags: ["prices"], readTimeout: "1 minute" })

const read = (price: number) => store.getOrElse("tea", Effect.succeed(price))

const expiries = {
  "one tag": GhostDB.expireTags(["prices"]),
  "several tags": GhostDB.expireTags(["prices", "stock"]),
  "a tag behind a wrapper": Effect.updateService(GhostDB.expireTags(["prices"]), GhostDB, (client) => ({
    ...client,
    get: (key: string) => client.get(key)
  }))
}

for (const [name, { client, start }] of Object.entries(servers)) {
  describe.skipIf(name.includes("Redis") && !isInstalled)(`on ${name}`, () => {
    for (const [what, expire] of Object.entries(expiries)) {
      it.live(`the second attempt to expire ${what} leaves a later expiry in force`, () =>
        Effect.gen(function* () {
          const port = yield* start
          const proxy = yield* losingReply(port)
          const [writer, other] = [yield* Layer.build(client(proxy.port)), yield* Layer.build(client(port))]
          // The first expiry teaches Redis the script, so that the lost reply is that of a write.
          yield* Effect.provide(Effect.andThen(expire, read(1)), other)
          const expiring = yield* Effect.forkChild(Effect.provide(expire, writer))
          yield* proxy.isLost
          assert.strictEqual(yield* Effect.provide(read(2), other), 2)
          yield* Effect.provide(Effect.andThen(GhostDB.awaitIdle, GhostDB.expireTags(["prices"])), other)
          yield* Effect.andThen(proxy.cut, Fiber.join(expiring))
          assert.deepStrictEqual(yield* Effect.provide(Effect.all([read(3), read(4)]), other), [3, 3])
        }).pipe(Effect.provide(Logger.layer([])))
      )
    }

    it.live("the second attempt to make an adapter's generation leaves a later clear in force", () =>
      Effect.gen(function* () {
        const port = yield* start
        const proxy = yield* losingReply(port)
        const storeOn = (port: number) =>
          Effect.flatMap(Layer.build(client(port)), (built) =>
            Effect.provide(KeyValueStore.make({ prefix: "texts" }), built)
          )
        const [writer, other] = [yield* storeOn(proxy.port), yield* storeOn(port)]
        const writing = yield* Effect.forkChild(writer.set("first", "new"))
        yield* Effect.all([proxy.isLost, other.set("second", "old"), other.clear, proxy.cut, Fiber.join(writing)])
        assert.deepStrictEqual([yield* other.has("first"), yield* other.has("second")], [true, false])
      }).pipe(Effect.provide(Logger.layer([])))
    )
  })
}
