/** A client whose `maxRequestBytes` is above the 4 MiB that nodes take. A node breaks the connection of a larger request. */
import { once } from "node:events"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import { describe, expect, it } from "@effect/vitest"
import { Array as Arr, Effect, Fiber, Layer, Option, Result, Schedule, Schema } from "effect"
import {
  Client,
  FetchTransport,
  GhostDB,
  type GhostDBOptions,
  HttpClientTransport,
  SocketTransport
} from "effect-ghostdb"
import * as NodeServer from "effect-ghostdb/NodeServer"
import { topologyNow } from "../../support/clients.ts"
import { patient } from "../../support/patient.ts"
import { recorder } from "../../support/recorder.ts"
import { poll, until } from "../../support/until.ts"

const large = "x".repeat(4_300_000)
const texts = GhostDB.store("text", Schema.String, { ttl: "1 hour", readTimeout: "1 minute" })

/** With these options, the first failure that counts makes a node dead. */
const strict = { ...patient, maxRequestBytes: 16_000_000, failureThreshold: 1, retry: Schedule.recurs(0) }

const clientOf = (nodes: ReadonlyArray<string>, transport = SocketTransport.layer, options: GhostDBOptions = {}) =>
  Layer.provide(Client.layer({ ...strict, ...options, nodes }), transport)

/** A server that takes any size. `onLarge` may end a large request in its own way, and then returns true. */
const lenient = (onLarge: (response: Http.ServerResponse, server: Http.Server) => boolean, onGet = () => {}) =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const server = Http.createServer((request, response) => {
        if (Number(request.headers["content-length"]) > large.length && onLarge(response, server)) return
        if (request.url === "/get") onGet()
        const answers: Record<string, string> = { "/ping": "Pong!", "/get": "CACHE_MISS", "/delete": "NOT_FOUND" }
        const Message = answers[request.url ?? ""] ?? "STORED"
        const reply = JSON.stringify({ Gobj: { Key: "", Value: null, TTL: -1 }, Status: 1, Message, Error: "" })
        request.resume().on("end", () => response.end(reply))
      })
      await once(server.listen(0, "127.0.0.1"), "listening")
      return server
    }),
    (server) => Effect.sync(() => server.close().closeAllConnections())
  ).pipe(Effect.map((server) => `127.0.0.1:${(server.address() as AddressInfo).port}`))

/** Breaks a connection. A pipelined response has no socket yet, so its own `destroy` breaks nothing. */
const cutOff = (response: Http.ServerResponse) => response.req.socket.destroy()

describe.each([
  ["sockets", SocketTransport.layer],
  ["fetch", FetchTransport.layer],
  ["an HttpClient", Layer.provide(HttpClientTransport.layer, NodeHttpClient.layerNodeHttp)]
])("a request over the nodes' limit, over %s", (_, transport) => {
  it.live("is not stored, names that limit, and counts against no node", () =>
    Effect.gen(function* () {
      const { address } = yield* NodeServer.make()
      const log = recorder()
      yield* Effect.gen(function* () {
        expect(yield* GhostDB.put("a", large)).toBe("NOT_STORED")
        expect(yield* GhostDB.add("a", large)).toBe("NOT_STORED")
        const answers = yield* GhostDB.putMany(Object.entries({ a: 1, b: large, c: 3 }))
        expect([...answers.values()]).toEqual(["STORED", "NOT_STORED", "STORED"].map(Result.succeed))
        yield* texts.put("key", "old")
        expect(yield* texts.put("key", large)).toBe("NOT_STORED")
        expect(yield* texts.get("key")).toEqual(Option.none())
        expect((yield* topologyNow).dead).toEqual([])
      }).pipe(Effect.provide(Layer.provideMerge(clientOf([address], transport), log.layer)))
      const warnings = log.lines.filter(({ level }) => level === "WARN")
      expect(warnings.map(({ annotations }) => annotations.command)).toEqual(["put", "add", "put", "put"])
      for (const { text } of warnings) expect(text).toContain("4 MiB")
    })
  )

  it.live("fails none of the small requests beside it", () =>
    Effect.gen(function* () {
      const { address } = yield* NodeServer.make()
      const values = Arr.makeBy(40, (at) => (at % 10 === 5 ? large : "small"))
      const answers = yield* Effect.forEach(values, (value, at) => GhostDB.put(`${at}`, value), {
        concurrency: "unbounded"
      }).pipe(Effect.provide(Layer.provideMerge(clientOf([address], transport), recorder().layer)))
      expect(answers).toEqual(values.map((value) => (value === large ? "NOT_STORED" : "STORED")))
    })
  )
})

it.live("a request over the limit of a raft leader is not stored, although each reset starts a search", () =>
  Effect.gen(function* () {
    const members = yield* NodeServer.cluster({ nodes: 3, dialect: "raft" })
    const client = Layer.provideMerge(clientOf(members.map(({ address }) => address)), recorder().layer)
    expect(yield* Effect.provide(GhostDB.put("key", large), client)).toBe("NOT_STORED")
  })
)

describe("a request over 4 MiB to another server", () => {
  const put = (...nodes: Array<string>) =>
    Effect.provide(
      Effect.zip(Effect.result(GhostDB.put("key", large)), topologyNow),
      Layer.provideMerge(clientOf(nodes), recorder().layer)
    )

  it.live("is not stored if the server answers with status 400, as the Go servers may", () =>
    Effect.gen(function* () {
      const node = yield* lenient((response) => !!response.writeHead(400).end("Error when parsing request"))
      expect((yield* put(node))[0]).toEqual(Result.succeed("NOT_STORED"))
    })
  )

  it.live("is stored if only one connection breaks", () =>
    Effect.gen(function* () {
      let count = 0
      const node = yield* lenient((response) => ++count === 1 && !!cutOff(response))
      expect((yield* put(node))[0]).toEqual(Result.succeed("STORED"))
    })
  )

  it.live("counts against no node if it is cut off after its caller has left", () =>
    Effect.gen(function* () {
      const held: Array<Http.ServerResponse> = []
      let probes = 0
      const node = yield* lenient(
        (response) => held.push(response) > 0,
        () => void probes++
      )
      yield* Effect.gen(function* () {
        const caller = yield* Effect.forkChild(GhostDB.put("key", large))
        yield* until("the request has arrived", () => held.length > 0)
        yield* Fiber.interrupt(caller)
        held[0]?.destroy()
        const { dead } = yield* poll(topologyNow, ({ dead }) => probes > 0 || dead.length > 0)
        expect(dead).toEqual([])
      }).pipe(Effect.provide(Layer.provideMerge(clientOf([node]), recorder().layer)))
    })
  )

  for (const last of [1, 2]) {
    it.live(`finds the server dead if that ends during attempt ${last}`, () =>
      Effect.gen(function* () {
        let count = 0
        const node = yield* lenient((response, server) => {
          if (++count === last) server.close().closeAllConnections()
          return !!cutOff(response)
        })
        const [answer, { dead }] = yield* put(node)
        expect(Result.isFailure(answer)).toBe(true)
        expect(dead.map(({ node }) => node)).toEqual([node])
      })
    )
  }
})

it.live("the warnings of a value over the default maxRequestBytes name the nodes' limit", () =>
  Effect.gen(function* () {
    const { address } = yield* NodeServer.make()
    const log = recorder()
    const client = clientOf([address], SocketTransport.layer, { maxRequestBytes: undefined })
    yield* Effect.provide(texts.getOrElse("key", Effect.succeed(large)), Layer.provideMerge(client, log.layer))
    expect(log.lines).not.toEqual([])
    for (const line of log.lines) expect(JSON.stringify(line)).toContain("4 MiB")
  })
)
