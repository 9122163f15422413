import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Effect, Fiber, Layer, Stream } from "effect"
import { FetchHttpClient } from "effect/http"
import { Client, FetchTransport, GhostDB, HttpClientTransport, SocketTransport } from "effect-ghostdb"
import { block, busy } from "../support/blocked.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import * as HostileServer from "../support/HostileServer.ts"
import { http, listen } from "../support/RawServer.ts"
import { until } from "../support/until.ts"

describe("a process that is blocked", () => {
  it.live("does not declare a node dead whose first pong arrived meanwhile", () =>
    Effect.gen(function* () {
      let isFirst = true
      const server = yield* listen(({ command }, socket) => {
        socket.write(http(FakeTransport.reply(command === "ping" ? "Pong!" : "OK").body))
        if (isFirst) block(600)
        isFirst = false
      })
      const layer = Layer.provide(
        Client.layer({ nodes: [server.address], attemptTimeout: "100 millis", deadline: "100 millis" }),
        SocketTransport.layer
      )
      yield* Effect.gen(function* () {
        const deaths: Array<string> = []
        yield* Effect.forkScoped(
          Stream.runForEach(yield* Effect.map(GhostDB, ({ topology }) => topology), ({ dead }) =>
            Effect.sync(() => {
              for (const { failure } of dead) deaths.push(failure.reason)
            })
          )
        )
        yield* Effect.exit(GhostDB.get("key"))
        yield* GhostDB.get("key").pipe(Effect.retry({ times: 20 }))
        assert.deepStrictEqual(deaths, [])
        assert.strictEqual(server.accepted(), 1)
      }).pipe(Effect.provide(layer))
    })
  )

  it.live("is the cause that commands name if their deadline passed meanwhile, sent or not", () =>
    Effect.gen(function* () {
      const server = yield* listen(({ command }, socket) => {
        if (command === "ping") socket.write(http(FakeTransport.reply("Pong!").body))
      })
      const options = {
        nodes: [server.address],
        attemptTimeout: "500 millis",
        deadline: "500 millis",
        pipelining: 1
      } as const
      yield* Effect.gen(function* () {
        yield* GhostDB.ping
        const gets = yield* Effect.forkChild(
          Effect.forEach(["sent", "waiting"], (key) => Effect.flip(GhostDB.get(key)), { concurrency: "unbounded" })
        )
        yield* until(() => server.requests.some(({ command }) => command === "get"))
        block(700)
        for (const error of yield* Fiber.join(gets))
          assert.match(error.message, /^this client .* Overloaded \(.*blocked/)
      }).pipe(Effect.provide(Layer.provide(Client.layer(options), SocketTransport.layer)))
    })
  )

  for (const [name, transport] of [
    ["sockets", SocketTransport.layer],
    ["fetch", FetchTransport.layer],
    ["an HttpClient", Layer.provide(HttpClientTransport.layer, FetchHttpClient.layer)]
  ] as const) {
    for (const when of ["as soon as they are issued", "once they are on their way", "in each turn"] as const) {
      it.live(`sends each add once over ${name}, blocked ${when}`, () =>
        Effect.gen(function* () {
          const server = yield* HostileServer.make()
          const layer = Layer.provide(
            Client.layer({ nodes: [server.address], attemptTimeout: "100 millis", deadline: "1 minute" }),
            transport
          )
          yield* Effect.gen(function* () {
            yield* GhostDB.get("greeted")
            const keys = Arr.makeBy(8, (i) => `key-${i}`)
            const adds = yield* Effect.forkChild(
              Effect.forEach(keys, (key) => GhostDB.add(key, 1), { concurrency: "unbounded" })
            )
            yield* when === "once they are on their way"
              ? until("an add", () => server.requests.some(({ command }) => command === "add"))
              : Effect.yieldNow
            if (when === "in each turn") yield* busy(40)
            else block(300)
            assert.deepStrictEqual(yield* Fiber.join(adds), Array(8).fill("STORED"))
            assert.strictEqual(server.requests.filter(({ command }) => command === "add").length, 8)
          }).pipe(Effect.provide(layer))
        })
      )
    }
  }
})
