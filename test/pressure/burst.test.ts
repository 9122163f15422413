import type * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Layer, Option } from "effect"
import { FetchHttpClient } from "effect/http"
import {
  Client,
  FetchTransport,
  GhostDB,
  type GhostDBOptions,
  HttpClientTransport,
  NodeServer,
  SocketTransport
} from "effect-ghostdb"
import { clientOf, topologyNow } from "../support/clients.ts"
import { http, listen, type Server } from "../support/RawServer.ts"
import * as TestClock from "../support/TestClock.ts"
import { overTls, serverTls } from "../support/tls.ts"
import { until } from "../support/until.ts"

// On a slow machine the default deadline of 5 s would test the machine, not the client.
const options = { deadline: "1 minute" } satisfies GhostDBOptions

const answer = (command: string): string =>
  command === "ping"
    ? '{"Gobj":{"Key":"","Value":"","TTL":0},"Status":1,"Message":"Pong!","Error":""}'
    : '{"Gobj":{"Key":"","Value":"v","TTL":-1},"Status":200,"Message":"OK","Error":""}'

const transports = {
  sockets: SocketTransport.layer,
  fetch: FetchTransport.layer,
  HttpClient: Layer.provide(HttpClientTransport.layer, FetchHttpClient.layer)
}

const clientFor = (server: Server) =>
  Client.layer({ ...options, nodes: [server.address] }).pipe(Layer.provide(SocketTransport.layer), Layer.orDie)

const gets = (count: number) =>
  Effect.forEach(
    Array.from({ length: count }, (_, i) => `key-${i}`),
    (key) => GhostDB.get(key),
    { concurrency: "unbounded" }
  )

/** All commands are answered, and the node is live. */
const served = (server: Server, count: number) =>
  Effect.gen(function* () {
    const values = yield* gets(count)
    expect(values).toEqual(Array(count).fill(Option.some("v")))
    expect((yield* topologyNow).dead).toEqual([])
  }).pipe(Effect.provide(clientFor(server)))

const getsOf = (server: Server) => server.requests.filter(({ command }) => command === "get").length

describe("a burst", () => {
  it.live("20,000 puts at once on three embedded nodes: none fails, and every node stays live", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 3 })
      const program = Effect.gen(function* () {
        const value = "x".repeat(1024)
        const results = yield* Effect.forEach(
          Array.from({ length: 20_000 }, (_, i) => `key-${i}`),
          (key) => GhostDB.put(key, value),
          { concurrency: "unbounded" }
        )
        expect(results.every((result) => result === "STORED")).toBe(true)
        expect((yield* topologyNow).dead).toEqual([])
      })
      yield* Effect.provide(program, clientOf(servers, options))
    })
  )

  // The node's two seconds are on the test's clock, so that the machine's speed does not matter to the default deadline.
  it.effect.each([
    { count: 2000, form: "by one caller", callers: 1, tls: false, over: "sockets", most: 100 },
    { count: 2000, form: "by two callers", callers: 2, tls: false, over: "sockets", most: 100 },
    { count: 2000, form: "over TLS", callers: 1, tls: true, over: "sockets", most: 100 },
    { count: 200, form: "over fetch", callers: 1, tls: false, over: "fetch", most: 5 },
    { count: 200, form: "over an HttpClient", callers: 1, tls: false, over: "HttpClient", most: 10 }
  ] as const)("$count gets $form, for which a node takes two seconds: all are answered, one request each", (_) =>
    Effect.gen(function* () {
      const { callers, count, most, over, tls } = _
      const held: Array<() => void> = []
      const server = yield* listen(
        ({ command }, socket) => {
          const reply = () => void socket.write(http(answer(command)))
          if (command === "ping") reply()
          else held.push(reply)
        },
        tls ? { tls: serverTls } : {}
      )
      let ended = 0
      const burst = Effect.forEach(
        Array.from({ length: count / callers }, (_, i) => `key-${i}`),
        (key) =>
          Effect.ensuring(
            GhostDB.get(key),
            Effect.sync(() => void ended++)
          ),
        { concurrency: "unbounded" }
      )
      const program = Effect.gen(function* () {
        const fiber = yield* Effect.forkChild(Effect.replicateEffect(burst, callers, { concurrency: "unbounded" }))
        for (let answered = 0; ended < count;) {
          const due = Math.min(most, count - ended)
          yield* until(() => held.length >= Math.min(due, count - ended))
          const replies = held.splice(0, due)
          answered += replies.length
          for (const reply of replies) reply()
          yield* until(() => ended >= answered)
          yield* TestClock.adjust((most * 2000) / count)
        }
        const values = yield* Fiber.join(fiber)
        expect(values.flat()).toEqual(Array(count).fill(Option.some("v")))
        expect((yield* topologyNow).dead).toEqual([])
        expect(getsOf(server)).toBe(count)
      })
      const client = Client.layer({ nodes: [server.address], ...(tls ? overTls : {}) })
      yield* Effect.provide(program, client.pipe(Layer.provide(transports[over]), Layer.orDie))
    })
  )
})

describe("a node that limits the requests of a connection", () => {
  const limited = (most: number, last: (socket: Net.Socket, body: string) => void) => {
    const counts = new Map<number, number>()
    return listen(({ command, connection }, socket) => {
      const count = (counts.get(connection) ?? 0) + 1
      counts.set(connection, count)
      if (count < most) socket.write(http(answer(command)))
      else if (count === most) last(socket, answer(command))
    })
  }

  it.live("and closes it unannounced after 100: 1,000 gets are answered", () =>
    Effect.gen(function* () {
      const server = yield* limited(100, (socket, body) => void socket.end(http(body)))
      yield* served(server, 1000)
      expect(getsOf(server)).toBeLessThan(2000)
    })
  )

  it.live("and announces the close after 10: 500 gets are answered", () =>
    Effect.gen(function* () {
      const server = yield* limited(10, (socket, body) => void socket.end(http(body, "Connection: close\r\n")))
      yield* served(server, 500)
      expect(getsOf(server)).toBeLessThan(1000)
    })
  )
})
