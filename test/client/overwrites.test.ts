/**
 * A published server keeps the old entry of a key beside the new one. The client deletes it first. With `dialect`, the
 * client does not ask the nodes whether they replace entries, and takes them for published servers.
 */

import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Effect, Layer, Option, Schema } from "effect"
import { FetchHttpClient } from "effect/http"
import { Client, type ClientOptions, FetchTransport, GhostDB, HttpClientTransport, NodeServer } from "effect-ghostdb"
import { isPolled } from "../../src/core/model/FallbackFields.ts"
import { clientOf } from "../support/clients.ts"
import * as HostileServer from "../support/HostileServer.ts"
import { host } from "../support/host.ts"
import { client, revivals } from "../support/scene.ts"
import { until } from "../support/until.ts"

/** A slow machine must not look like a silent node. */
const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

const keys = Arr.makeBy(50, (i) => `key:${i}`)

/** A published server, and a client of it. */
const published = Effect.fnUntraced(function* (options: Partial<ClientOptions> = {}) {
  const node = yield* HostileServer.make()
  const context = yield* Layer.build(client([node], { dialect: "v2", ...options }))
  const sent = () => node.requests.flatMap(({ command, key }) => (isPolled(key) ? [] : `${command} ${key}`))
  return { node, context, sent }
})

/** Answers a `delete` only once the `put` of the same key has arrived. */
const insists =
  (node: HostileServer.HostileServer): HostileServer.Behaviour =>
  ({ body, request, write }) => {
    const hasArrived = () =>
      node.requests.some(
        ({ command, connection, key }) => command === "put" && key === request.key && connection === request.connection
      )
    const arrival = request.command === "delete" ? until(`the put of ${request.key}`, hasArrived) : Effect.void
    return Effect.andThen(arrival, write(HostileServer.http(body)))
  }

describe.concurrent("a put on a published server", () => {
  for (const connections of [1, 4]) {
    it.live(`deletes the key first, on the same connection and without waiting (connections: ${connections})`, () =>
      Effect.gen(function* () {
        const { context, node, sent } = yield* published({ connections })
        yield* node.behave(insists(node))
        yield* Effect.gen(function* () {
          assert.strictEqual(yield* GhostDB.put("one", 1), "STORED")
          yield* Effect.forEach(keys, (key) => GhostDB.put(key, "single"), { concurrency: "unbounded" })
          yield* GhostDB.putMany(keys.map((key) => [key, "batch"]))
          for (const key of keys) assert.deepStrictEqual(yield* GhostDB.get(key), Option.some("batch"))
        }).pipe(Effect.provide(context))
        assert.deepStrictEqual(sent().slice(0, 2), ["delete one", "put one"])
        assert.strictEqual(sent().filter((one) => one.startsWith("delete")).length, 101)
        for (const [at, { command, connection, key }] of node.requests.entries()) {
          if (command !== "put") continue
          const earlier = node.requests.slice(0, at).filter((request) => request.connection === connection)
          assert.deepStrictEqual([earlier.at(-1)?.command, earlier.at(-1)?.key], ["delete", key])
        }
      })
    )
  }

  it.live("deletes the key first where it stands in for a dead node", () =>
    Effect.gen(function* () {
      const [node, dead] = [yield* HostileServer.make(), yield* NodeServer.make({ host })]
      yield* dead.stop
      const layer = clientOf([node, dead], { ...patient, dialect: "v2", replicas: 40 })
      yield* Effect.provide(
        Effect.forEach(keys, (key) => GhostDB.put(key, 1)),
        layer
      )
      assert.deepStrictEqual(
        node.requests.map(({ command, key }) => `${command} ${key}`),
        keys.flatMap((key) => [`delete ${key}`, `put ${key}`])
      )
    })
  )

  it.live("deletes nothing if it has no JSON, and only deletes if it is too large to be sent", () =>
    Effect.gen(function* () {
      const { context, node, sent } = yield* published({ maxRequestBytes: 1000 })
      const large = "x".repeat(1000)
      yield* Effect.gen(function* () {
        yield* GhostDB.put("key", "small")
        // @ts-expect-error reachable only from untyped code
        yield* Effect.exit(GhostDB.put("key", 1n))
        assert.deepStrictEqual(yield* GhostDB.get("key"), Option.some("small"))
        assert.strictEqual(yield* GhostDB.put("key", large), "NOT_STORED")
        yield* GhostDB.putMany([["other", large]])
      }).pipe(Effect.provide(context))
      assert.deepStrictEqual(sent(), ["delete key", "put key", "get key", "delete key", "delete other"])
      assert.strictEqual(node.values.size, 0)
    })
  )

  it.live("is one request with `overwrites: false`, except for the versions of tags", () =>
    Effect.gen(function* () {
      const { context, sent } = yield* published({ overwrites: false })
      yield* Effect.gen(function* () {
        yield* GhostDB.put("key", 1)
        yield* GhostDB.putMany([
          ["a", 1],
          ["b", 1]
        ])
        assert.deepStrictEqual(sent(), ["put key", "put a", "put b"])
        yield* GhostDB.expireTags(["tag"])
        assert.deepStrictEqual(
          sent()
            .slice(3)
            .map((one) => one.split(" ")[0]),
          ["get", "delete", "put", "get"]
        )
      }).pipe(Effect.provide(context))
    })
  )

  it.live("without pipelining, waits for the reply to the delete", () =>
    Effect.gen(function* () {
      const { context, node } = yield* published({ pipelining: 1, connections: 2 })
      let inFlight = 0
      let most = 0
      yield* node.behave(({ body, write }) =>
        Effect.gen(function* () {
          most = Math.max(most, node.requests.length - inFlight)
          yield* HostileServer.turn
          inFlight += 1
          yield* write(HostileServer.http(body))
        })
      )
      const few = keys.slice(0, 10)
      yield* Effect.forEach(few, (key) => GhostDB.put(key, key), { concurrency: "unbounded" }).pipe(
        Effect.provide(context)
      )
      assert.isAtMost(most, 2)
      assert.deepStrictEqual([...node.values.keys()].sort(), [...few].sort())
    })
  )

  for (const hostility of ["closes after each reply, and says so", "answers by HTTP/1.0 without a length"] as const) {
    it.live(`reaches a node that ${hostility}`, () =>
      Effect.gen(function* () {
        const { context, node } = yield* published()
        yield* node.behave(hostility)
        yield* Effect.gen(function* () {
          for (const value of [1, 2, 3]) assert.strictEqual(yield* GhostDB.put("key", value), "STORED")
          yield* Effect.forEach(keys, (key) => GhostDB.put(key, key), { concurrency: "unbounded" })
          assert.deepStrictEqual(yield* GhostDB.get("key"), Option.some(3))
        }).pipe(Effect.provide(context))
        assert.strictEqual(node.values.size, 51)
      })
    )
  }

  for (const [name, transport] of [
    ["fetch", FetchTransport.layer],
    ["an HttpClient", Layer.provide(HttpClientTransport.layer, FetchHttpClient.layer)]
  ] as const) {
    it.live(`over ${name}: the delete is answered before the put is sent`, () =>
      Effect.gen(function* () {
        const node = yield* HostileServer.make()
        const answered = new Set<string>()
        yield* node.behave(({ body, request, write }) => {
          if (request.command === "put") assert.isTrue(answered.has(request.key))
          answered.add(request.key)
          return write(HostileServer.http(body))
        })
        const db = yield* Effect.provide(Client.make({ ...patient, nodes: [node.address], dialect: "v2" }), transport)
        yield* Effect.gen(function* () {
          yield* GhostDB.put("single", 1)
          yield* GhostDB.putMany(keys.map((key) => [key, key]))
          assert.strictEqual(yield* GhostDB.put("large", "x".repeat(5 * 1024 * 1024)), "NOT_STORED")
        }).pipe(Effect.provideService(GhostDB, db))
        assert.strictEqual(node.values.size, 51)
        assert.strictEqual(node.requests.length, 103)
      })
    )
  }
})

describe.concurrent("a put on a node of this package", () => {
  for (const dialect of ["v1", "v2", "raft"] as const) {
    it.live(`is one request: ${dialect}`, () =>
      Effect.gen(function* () {
        const servers = yield* NodeServer.cluster({ host, dialect, nodes: 1 })
        yield* Effect.gen(function* () {
          for (const value of [1, 2]) yield* GhostDB.put("key", value)
          yield* GhostDB.putMany(keys.map((key) => [key, key]))
        }).pipe(Effect.provide(clientOf(servers, patient)))
        const { delete: deletes, put } = yield* servers[0]!.node.commandCounts
        assert.deepStrictEqual([deletes, put], [0, 52])
      })
    )
  }

  it.live("is two requests again once a published server has taken its place", () =>
    Effect.gen(function* () {
      const [server] = yield* NodeServer.cluster({ host, nodes: 1 })
      const { address, port } = server!
      const context = yield* Layer.build(clientOf([server!], { ...patient, ...revivals }))
      yield* Effect.gen(function* () {
        yield* GhostDB.put("key", 1)
        yield* server!.stop
        yield* Effect.flip(GhostDB.put("key", 2))
        const other = yield* NodeServer.make({ host, port, emulateQuirks: true })
        assert.strictEqual(other.address, address)
        yield* Effect.retry(GhostDB.put("key", 3), { while: () => true })
        assert.strictEqual((yield* other.node.commandCounts).delete, 1)
      }).pipe(Effect.provide(context))
    })
  )
})

it.live("no delete goes before a value with a fence, which it would break", () =>
  Effect.gen(function* () {
    const node = yield* NodeServer.make({ host })
    const store = GhostDB.forSchema(Schema.Number, { prefix: "", ttl: 60 })
    const read = Effect.gen(function* () {
      yield* store.getOrElse("one", Effect.succeed(1))
      yield* store.getOrElseMany(keys, (ids) => Effect.succeed(ids.map((id) => [id, 1] as const)))
      return yield* store.getSomes(["one", ...keys])
    })
    const found = yield* Effect.provide(read, clientOf([node], { ...patient, dialect: "v2" }))
    assert.strictEqual(found.size, 1 + keys.length)
  })
)
