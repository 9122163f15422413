/** A reply that refuses one request, from a node or from a proxy in front of it, proves that the node lives. */

import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Cause, Effect, Layer, Option, Result, Schedule } from "effect"
import { FetchHttpClient, HttpClient } from "effect/http"
import {
  Client,
  type ClientOptions,
  FetchTransport,
  GhostDB,
  HttpClientTransport,
  type Json,
  type KeyError,
  NodeServer,
  type NoMoreServers,
  SocketTransport,
  Transport
} from "effect-ghostdb"
import { topologyNow } from "../../support/clients.ts"
import { digestOf } from "../../support/digestOf.ts"
import * as HostileServer from "../../support/HostileServer.ts"
import { recorder } from "../../support/recorder.ts"
import { client, failureOf, isLive, reasonsOf, revivals, scene, topologyWhere } from "../../support/scene.ts"

/** A client whose errors for other statuses than 2xx are errors of its own, as its users may have set it up. */
const strict = Layer.effect(HttpClient.HttpClient, Effect.map(HttpClient.HttpClient, HttpClient.filterStatusOk))

const transports: Record<string, Layer.Layer<Transport.Transport>> = {
  sockets: SocketTransport.layer,
  fetch: FetchTransport.layer,
  "an HttpClient of fetch": Layer.provide(HttpClientTransport.layer, FetchHttpClient.layer),
  "an HttpClient of undici": Layer.provide(HttpClientTransport.layer, NodeHttpClient.layerUndici),
  "an HttpClient that fails for a status": Layer.provide(
    HttpClientTransport.layer,
    Layer.provide(strict, FetchHttpClient.layer)
  )
}

const clientOver = (transport: Layer.Layer<Transport.Transport>, options: ClientOptions) =>
  Layer.provide(Client.layer({ attemptTimeout: "1 minute", deadline: "1 minute", ...options }), transport)

const commands: ReadonlyArray<Effect.Effect<unknown, NoMoreServers | KeyError, GhostDB>> = [
  GhostDB.get("k"),
  GhostDB.put("k", 1),
  GhostDB.flush
]

const refusal =
  (status: string): HostileServer.Behaviour =>
  ({ write }) =>
    write(HostileServer.http("<title>no</title>", status))

/** Refuses bodies of more than 1 MiB, as nginx does by default. */
const behindProxy: HostileServer.Behaviour = (exchange) =>
  Number(/^content-length: (\d+)$/im.exec(exchange.request.head)?.[1]) > 1024 * 1024
    ? refusal("413 Request Entity Too Large")(exchange)
    : HostileServer.hostilities["answers as it should"](exchange)

describe.concurrent.each(Object.entries(transports))("over %s", (_, transport) => {
  it.live("a put that is too large for the server is NOT_STORED, with a warning, and the node lives", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      yield* node.behave(behindProxy)
      const large = "x".repeat(1_500_000)
      const log = recorder()
      yield* Effect.gen(function* () {
        yield* GhostDB.put("small", 1)
        for (const at of Arr.range(1, 5)) assert.strictEqual(yield* GhostDB.put(`page-${at}`, large), "NOT_STORED")
        const many = yield* GhostDB.putMany([
          ["page-6", large],
          ["also small", 2]
        ])
        assert.deepStrictEqual([...many.values()], [Result.succeed("NOT_STORED"), Result.succeed("STORED")])
        assert.deepStrictEqual(yield* GhostDB.get("small"), Option.some(1))
        assert.isTrue(isLive(node)(yield* topologyNow))
      }).pipe(Effect.provide(clientOver(transport, { nodes: [node.address] })), Effect.provide(log.layer))
      const warnings = log.lines.filter(({ level }) => level === "WARN")
      assert.deepStrictEqual(
        warnings.map(({ annotations }) => annotations.key),
        Arr.makeBy(6, (at) => digestOf(`page-${at + 1}`))
      )
      for (const { annotations, text } of warnings) {
        assert.include(text, "413")
        assert.isAbove(Number(annotations.bytes), large.length)
      }
    })
  )

  it.live("with a wrong token every command says so, on its own node, and no node dies", () =>
    Effect.gen(function* () {
      const nodes = [yield* HostileServer.make(), yield* HostileServer.make()]
      for (const node of nodes) yield* node.behave(refusal("401 Unauthorized"), "badly")
      yield* Effect.gen(function* () {
        for (let round = 0; round < 4; round++) {
          for (const command of [GhostDB.delete("k"), ...commands]) {
            const error = yield* failureOf(command)
            assert.match(error.message, /HTTP status 401: .*credentials/)
            assert.strictEqual(error.failures[0]?.status, 401)
          }
          for (const result of (yield* GhostDB.getMany(["k", "l", "m"])).values()) {
            assert.include(String(Result.getFailure(result)), "HTTP status 401")
          }
        }
        assert.strictEqual((yield* topologyNow).dead.length, 0)
      }).pipe(Effect.provide(clientOver(transport, { nodes: nodes.map(({ address }) => address) })))
    })
  )
})

describe.concurrent("a refused request", () => {
  it.live("is sent once, and again only where the refusal may pass", () =>
    Effect.gen(function* () {
      const { context, hostile, keys, sound } = yield* scene({ retry: Schedule.recurs(2) })
      for (const [status, times] of [
        [401, 1],
        [403, 1],
        [408, 3],
        [421, 3],
        [425, 3],
        [429, 3],
        [431, 1],
        [451, 1]
      ]) {
        yield* hostile.behave(refusal(`${status} No`))
        const before = [hostile.requests.length, sound.requests.length]
        const { failures } = yield* Effect.provide(failureOf(GhostDB.get(keys[0])), context)
        assert.deepStrictEqual(
          failures.map(({ node, status }) => [node, status]),
          [[hostile.address, status]]
        )
        assert.deepStrictEqual([hostile.requests.length - (before[0] ?? 0), sound.requests.length], [times, before[1]])
      }
      assert.strictEqual((yield* Effect.provide(topologyNow, context)).dead.length, 0)
    })
  )

  it.live("clears no suspect failures, and adds none", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene()
      yield* Effect.gen(function* () {
        yield* hostile.behave("answers HTTP 500")
        yield* failureOf(GhostDB.get(keys[0]))
        yield* failureOf(GhostDB.get(keys[0]))
        yield* hostile.behave(refusal("403 Forbidden"))
        yield* failureOf(GhostDB.get(keys[0]))
        assert.isTrue(isLive(hostile)(yield* topologyNow))
        yield* hostile.behave("answers HTTP 500")
        yield* GhostDB.get(keys[0])
        assert.isFalse(isLive(hostile)(yield* topologyNow))
      }).pipe(Effect.provide(context))
    })
  )

  it.live("keeps a suspect node live: a 429 in reply to its ping counts as an answer", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene()
      yield* hostile.behave(
        (exchange) =>
          exchange.request.command === "ping"
            ? refusal("429 Too Many Requests")(exchange)
            : HostileServer.hostilities["closes without an answer"](exchange),
        "badly"
      )
      assert.deepStrictEqual(reasonsOf(yield* Effect.provide(failureOf(GhostDB.get(keys[0])), context)), [
        `${hostile.address} Reset`
      ])
      assert.isTrue(isLive(hostile)(yield* Effect.provide(topologyNow, context)))
    })
  )

  it.live("revives a dead node, and the next command says what is wrong", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene(revivals)
      yield* Effect.gen(function* () {
        yield* hostile.stop
        yield* GhostDB.get(keys[0])
        assert.isFalse(isLive(hostile)(yield* topologyNow))
        yield* hostile.behave(refusal("401 Unauthorized"), "badly")
        yield* hostile.start
        yield* topologyWhere(isLive(hostile))
        assert.include((yield* failureOf(GhostDB.get(keys[0]))).message, "HTTP status 401")
      }).pipe(Effect.provide(context))
    })
  )

  it.live("is whole even if the connection breaks before its body does, or after its head", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      const head = "HTTP/1.1 431 Request Header Fields Too Large\r\n"
      const context = yield* Layer.build(client([node], { retry: Schedule.recurs(0) }))
      for (const reply of [`${head}Connection: close\r\n\r\n`, `${head}Content-Length: 9\r\n\r\nhalf`]) {
        yield* node.behave(({ socket, write }) =>
          Effect.andThen(
            write(reply),
            Effect.sync(() => void socket.resetAndDestroy())
          )
        )
        const { failures } = yield* Effect.provide(failureOf(GhostDB.get("k")), context)
        assert.deepStrictEqual(
          failures.map(({ status }) => status),
          [431]
        )
      }
    })
  )
})

describe.concurrent("a deeply nested value", () => {
  const nested = (depth: number) => {
    let value: Json = 1
    for (let i = 0; i < depth; i++) value = i % 2 === 0 ? [value] : { a: value }
    return value
  }

  for (const dialect of ["v1", "v2", "raft"] as const) {
    it.live(`is stored, or refused for what it is, and harms no node (${dialect})`, () =>
      Effect.gen(function* () {
        const { address } = yield* NodeServer.make({ dialect })
        yield* Effect.gen(function* () {
          assert.strictEqual(yield* GhostDB.put("deep", nested(3_500)), "STORED")
          assert.strictEqual(
            JSON.stringify(Option.getOrNull(yield* GhostDB.get("deep"))),
            JSON.stringify(nested(3_500))
          )
          const { message } = yield* Effect.flip(Effect.sandbox(GhostDB.put("too deep", nested(100_000)))).pipe(
            Effect.map((cause) => new Error(Cause.pretty(cause)))
          )
          assert.include(message, "nested too deeply")
          assert.strictEqual((yield* topologyNow).dead.length, 0)
        }).pipe(Effect.provide(clientOver(SocketTransport.layer, { nodes: [address] })))
      })
    )
  }
})

/** A proxy in front of all nodes, which refuses what `status` says. */
const proxied = (status: (command: string) => number | undefined) =>
  Layer.effect(
    Transport.Transport,
    Effect.map(Transport.Transport, ({ connect }) => ({
      connect: (...settings: Parameters<typeof connect>) =>
        Effect.map(connect(...settings), ({ interrupt, post, release }) => ({
          interrupt,
          release,
          post: (...request: Parameters<typeof post>) => {
            const refused = status(request[1])
            return refused === undefined ? post(...request) : Effect.succeed({ status: refused, body: "" })
          }
        }))
    }))
  ).pipe(Layer.provide(SocketTransport.layer))

describe.concurrent("raft members that refuse to be asked for their leader", () => {
  for (const readFrom of ["leader", "leaderPreferred"] as const) {
    it.live(`a command says so instead of waiting for a leader (${readFrom})`, () =>
      Effect.gen(function* () {
        const servers = yield* NodeServer.cluster({ nodes: 3, dialect: "raft" })
        let status: number | undefined
        const options = {
          nodes: servers.map(({ address }) => address),
          dialect: "raft",
          readFrom,
          deadline: "1 hour",
          attemptTimeout: "1 minute"
        } as const
        yield* Effect.gen(function* () {
          status = 401
          for (const command of commands) {
            assert.include((yield* failureOf(command)).message, "HTTP status 401")
          }
          assert.strictEqual((yield* topologyNow).dead.length, 0)
          status = undefined
          // A search for the leader that began before may still be refused.
          assert.strictEqual(yield* Effect.eventually(GhostDB.put("k", 1)), "STORED")
        }).pipe(
          Effect.provide(
            Layer.provide(
              Client.layer(options),
              proxied(() => status)
            )
          )
        )
      })
    )
  }
})
