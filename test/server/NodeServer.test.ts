import * as http from "node:http"
import * as https from "node:https"
import * as net from "node:net"
import * as tls from "node:tls"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Logger, Random, type Scope } from "effect"
import { Gateway, type GhostDB, GhostDBMemory, NodeServer } from "effect-ghostdb"
import wireRaft from "../fixtures/wire-raft.json" with { type: "json" }
import wireV1 from "../fixtures/wire-v1.json" with { type: "json" }
import wireV2 from "../fixtures/wire-v2.json" with { type: "json" }
import { run } from "../support/program.ts"
import * as TestClock from "../support/TestClock.ts"
import { pem, serverTls } from "../support/tls.ts"

const ca = pem("ca.crt")

interface Answer {
  readonly status: number | undefined
  readonly contentType: string | undefined
  readonly body: string
}

/** One request on its own connection. */
const post = (
  server: NodeServer.NodeServer,
  path: string,
  body: string,
  options: https.RequestOptions & { readonly secure?: boolean } = {}
) =>
  Effect.callback<Answer, Error>((resume) => {
    const request = (options.secure ? https : http).request(
      { host: "127.0.0.1", port: server.port, path: `/${path}`, method: "POST", agent: false, ...options },
      (response) => {
        let text = ""
        response.setEncoding("utf8")
        response.on("data", (chunk) => {
          text += chunk
        })
        response.on("end", () => {
          const { headers, statusCode } = response
          resume(Effect.succeed({ status: statusCode, contentType: headers["content-type"], body: text }))
        })
      }
    )
    request.on("error", (error) => resume(Effect.fail(error)))
    request.end(body)
  })

/** A connection that a test writes to by hand; `received` grows, `ended` tells how it ended. */
const connect = (server: NodeServer.NodeServer, secure = false) =>
  Effect.acquireRelease(
    Effect.callback<Connection>((resume) => {
      const options = { host: "127.0.0.1", port: server.port }
      const socket = secure
        ? tls.connect({ ...options, ca }, () => resume(Effect.succeed(new Connection(socket))))
        : net.connect(options, () => resume(Effect.succeed(new Connection(socket))))
    }),
    ({ socket }) => Effect.sync(() => socket.destroy())
  )

class Connection {
  readonly socket: net.Socket
  received = ""
  private error = "closed"
  readonly ended: Promise<string>
  constructor(socket: net.Socket) {
    this.socket = socket
    socket.on("error", (error) => {
      this.error = "code" in error ? String(error.code) : error.message
    })
    socket.on("data", (chunk) => {
      this.received += chunk.toString("utf8")
    })
    this.ended = new Promise((resolve) => socket.on("close", () => resolve(this.error)))
  }
  /** Waits for this many replies. */
  replies(count: number): Effect.Effect<ReadonlyArray<string>> {
    return Effect.callback((resume) => {
      const check = () => {
        const replies = this.received.split(/(?=HTTP\/1\.1 )/)
        if (replies.length < count || !replies.at(-1)?.endsWith("}\n")) return
        this.socket.off("data", check)
        resume(Effect.succeed(replies))
      }
      this.socket.on("data", check)
      check()
    })
  }
}

const ended = (connection: Connection) => Effect.promise(() => connection.ended)

const raw = (command: string, body: string, headers = "") =>
  `POST /${command} HTTP/1.1\r\nHost: x\r\n${headers}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`

const put = (key: string, value: unknown, ttl: unknown = -1) =>
  JSON.stringify({ Gobj: { Key: key, Value: value, TTL: ttl } })
const get = (key: string) => JSON.stringify({ Gobj: { Key: key } })
const hit = (value: unknown) =>
  `{"Gobj":{"Key":"","Value":${JSON.stringify(value)},"TTL":-1},"Status":1,"Message":"OK","Error":""}\n`

const limit = 4 * 1024 * 1024

describe("NodeServer", () => {
  const fixtures = { v1: wireV1, v2: wireV2, raft: wireRaft }
  for (const dialect of ["v1", "v2", "raft"] as const) {
    it.effect(`answers over HTTP as a ${dialect} server does`, () =>
      Effect.gen(function* () {
        const server = yield* NodeServer.make({ dialect, emulateQuirks: true })
        for (const exchange of fixtures[dialect]) {
          // The node's own test covers the rows of metrics.
          if (/get(Sys|App)Metrics/.test(exchange.command)) continue
          const { request } = exchange
          const body = typeof request === "string" ? request : JSON.stringify(request)
          expect(yield* post(server, exchange.command, body), `${exchange.command} ${body}`).toEqual({
            status: exchange.status,
            contentType: exchange.contentType ?? undefined,
            body: exchange.body
          })
        }
      })
    )
  }

  it.effect("expires entries by the clock of the fiber that made it", () =>
    Effect.gen(function* () {
      const server = yield* NodeServer.make()
      yield* post(server, "put", put("k", { é: 1 }, 60))
      yield* TestClock.adjust("59 seconds")
      expect((yield* post(server, "get", get("k"))).body).toBe(hit({ é: 1 }))
      yield* TestClock.adjust("1 second")
      expect((yield* post(server, "get", get("k"))).body).toContain("CACHE_MISS")
    })
  )

  it.effect("reads the command only from the path", () =>
    Effect.gen(function* () {
      const server = yield* NodeServer.make()
      expect((yield* post(server, "ping?x=1", "{}")).body).toContain("Pong!")
      expect((yield* post(server, "p%69ng", "{}")).body).toContain("Pong!")
      expect((yield* post(server, "p%zzng", "{}")).body).toContain("Command 'p%zzng' is not a recognized command")
      expect((yield* post(server, "", "{}")).body).toContain("Command '' is not a recognized command")
    })
  )

  it.effect("answers pipelined requests in their order, however their bytes arrive", () =>
    Effect.gen(function* () {
      const server = yield* NodeServer.make()
      const connection = yield* connect(server)
      connection.socket.setNoDelay(true)
      const keys = Array.from({ length: 200 }, (_, i) => `key ${i} é`)
      const bytes = Buffer.from(keys.map((key, i) => raw("put", put(key, `${i} 😀`)) + raw("get", get(key))).join(""))
      for (let at = 0; at < bytes.length;) {
        const length = yield* Random.nextIntBetween(1, 700, { halfOpen: true })
        connection.socket.write(bytes.subarray(at, at + length))
        at += length
      }
      const replies = yield* connection.replies(400)
      const bodies = replies.map((reply) => reply.slice(reply.indexOf("\r\n\r\n") + 4))
      expect(bodies.filter((_, i) => i % 2 === 1)).toEqual(keys.map((_, i) => hit(`${i} 😀`)))
      expect(bodies.filter((body, i) => i % 2 === 0 && !body.includes('"STORED"'))).toEqual([])
      expect(connection.socket.destroyed).toBe(false)
    })
  )

  it.effect("reads a chunked body, and says when it closes the connection", () =>
    Effect.gen(function* () {
      const server = yield* NodeServer.make()
      const connection = yield* connect(server)
      const [head, tail] = [put("k", "é").slice(0, 20), put("k", "é").slice(20)]
      const chunk = (text: string) => `${Buffer.byteLength(text).toString(16)}\r\n${text}\r\n`
      connection.socket.write(
        `POST /put HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n${chunk(head)}${chunk(tail)}0\r\n\r\n`
      )
      connection.socket.write(raw("get", get("k"), "Connection: close\r\n"))
      const [, second] = yield* connection.replies(2)
      expect(second).toContain("Connection: close")
      expect(second?.endsWith(hit("é"))).toBe(true)
      expect(yield* ended(connection)).toBe("closed")
    })
  )

  describe("a request body over 4 MiB", () => {
    for (const secure of [false, true]) {
      it.effect(`resets the connection${secure ? " under TLS" : ""}`, () =>
        Effect.gen(function* () {
          const server = yield* NodeServer.make(secure ? { tls: serverTls } : {})
          const bystander = yield* connect(server, secure)

          const announced = yield* connect(server, secure)
          announced.socket.write(`POST /put HTTP/1.1\r\nHost: x\r\nContent-Length: ${limit + 1}\r\n\r\n{`)
          expect(yield* ended(announced)).toBe("ECONNRESET")

          const chunked = yield* connect(server, secure)
          chunked.socket.write("POST /put HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n")
          chunked.socket.write(`${(limit + 1).toString(16)}\r\n${" ".repeat(limit + 1)}`)
          expect(yield* ended(chunked)).toMatch(/ECONNRESET|EPIPE/)

          const body = put("k", "x".repeat(limit - put("k", "").length))
          expect(Buffer.byteLength(body)).toBe(limit)
          bystander.socket.write(raw("put", body))
          expect(yield* bystander.replies(1)).toEqual([expect.stringContaining('"STORED"')])
          expect(yield* server.node.commandCounts).toMatchObject({ put: 1 })
        })
      )
    }
  })

  describe("stop and start", () => {
    it.effect("stop breaks connections at once, and start listens on the same port", () =>
      Effect.gen(function* () {
        const server = yield* NodeServer.make()
        yield* post(server, "put", put("k", 1))
        const idle = yield* connect(server)
        const halfway = yield* connect(server)
        halfway.socket.write(raw("get", get("k")).slice(0, -5))
        idle.socket.write(raw("get", get("k")))
        yield* idle.replies(1)

        yield* server.stop
        yield* server.stop
        expect(yield* Effect.all([ended(idle), ended(halfway)])).toEqual(["closed", "closed"])
        expect(yield* Effect.flip(post(server, "ping", "{}"))).toMatchObject({ code: "ECONNREFUSED" })

        yield* server.start()
        yield* server.start()
        expect((yield* post(server, "get", get("k"))).body).toContain("CACHE_MISS")
        expect((yield* server.node.commandCounts).get).toBe(1)
      })
    )

    it.effect("start keeps the node's entries on demand", () =>
      Effect.gen(function* () {
        const server = yield* NodeServer.make()
        yield* post(server, "put", put("k", 1))
        yield* server.stop
        yield* server.start({ keep: true })
        expect((yield* post(server, "get", get("k"))).body).toBe(hit(1))
        expect((yield* server.node.commandCounts).put).toBe(1)
      })
    )

    it.effect("a thousand pipelined requests end, answered or not, when the server stops midway", () =>
      Effect.gen(function* () {
        const server = yield* NodeServer.make()
        const connections = yield* Effect.replicateEffect(connect(server), 10)
        for (const { socket } of connections) socket.write(raw("put", put("k", "v")).repeat(100))
        yield* connections[0]!.replies(1)
        yield* server.stop
        for (const connection of connections) expect(yield* ended(connection)).toMatch(/^(closed|ECONNRESET|EPIPE)$/)
        const stored = (yield* server.node.commandCounts).put
        const answered = connections.flatMap(({ received }) => received.match(/"STORED"/g) ?? [])
        expect(answered.length).toBeGreaterThan(0)
        expect(answered.length).toBeLessThanOrEqual(stored)
      })
    )
  })

  it.effect("survives any bytes", () =>
    Effect.gen(function* () {
      const server = yield* NodeServer.make({ emulateQuirks: true })
      const valid = Buffer.from(raw("put", put("k", "v")))
      const garbage = yield* Effect.forEach(
        Array.from({ length: 60 }),
        Effect.fnUntraced(function* (_, i) {
          const bytes = Buffer.from(valid)
          for (let flips = 0; flips <= i % 6; flips++) {
            bytes[yield* Random.nextIntBetween(0, bytes.length, { halfOpen: true })] = yield* Random.nextIntBetween(
              0,
              256,
              { halfOpen: true }
            )
          }
          return bytes
        })
      )
      yield* Effect.forEach(
        [
          ...garbage,
          Buffer.alloc(100_000, 0xff),
          Buffer.from("\r\n\r\n\r\n"),
          Buffer.from("CONNECT x:1 HTTP/1.1\r\n\r\n"),
          Buffer.from(`GET /${"x".repeat(50_000)} HTTP/1.1\r\n\r\n`),
          Buffer.from("POST /get HTTP/1.1\r\nHost: x\r\nUpgrade: y\r\nConnection: upgrade\r\nContent-Length: 0\r\n\r\n")
        ],
        (bytes) =>
          Effect.scoped(
            Effect.flatMap(connect(server), (connection) => {
              connection.socket.end(bytes)
              return ended(connection)
            })
          ),
        { concurrency: 8 }
      )
      expect((yield* post(server, "ping", "{}")).body).toContain("Pong!")
    })
  )

  describe("TLS", () => {
    it.effect("serves HTTPS", () =>
      Effect.gen(function* () {
        const server = yield* NodeServer.make({ tls: serverTls })
        expect((yield* post(server, "ping", "{}", { secure: true, ca })).body).toContain("Pong!")
        expect(yield* Effect.flip(post(server, "ping", "{}"))).toBeInstanceOf(Error)
      })
    )

    it.effect("requires a client certificate if it has an authority to verify it", () =>
      Effect.gen(function* () {
        const server = yield* NodeServer.make({ tls: { ...serverTls, ca } })
        const secure = { secure: true, ca }
        expect(
          (yield* post(server, "ping", "{}", { ...secure, cert: pem("client.crt"), key: pem("client.key") })).body
        ).toContain("Pong!")
        expect(yield* Effect.flip(post(server, "ping", "{}", secure))).toBeInstanceOf(Error)
      })
    )
  })

  describe("listening", () => {
    it.effect("each server of a cluster has its own port and entries", () =>
      Effect.gen(function* () {
        const servers = yield* NodeServer.cluster()
        expect(new Set(servers.map(({ port }) => port)).size).toBe(3)
        expect(servers.map(({ address }) => address)).toEqual(servers.map(({ port }) => `127.0.0.1:${port}`))
        yield* post(servers[0]!, "put", put("k", 1))
        expect(yield* Effect.forEach(servers, ({ node }) => node.size)).toEqual([1, 0, 0])
      })
    )

    it.effect("a cluster with a port also takes the following ports, or none if one is in use", () =>
      Effect.gen(function* () {
        const { port } = yield* NodeServer.make()
        const error = yield* Effect.flip(NodeServer.cluster({ nodes: 2, port: port - 1 }))
        expect([port - 1, port]).toContain(error.port)
        expect(error.message).toMatch(/^cannot serve GhostDB on 127\.0\.0\.1:\d+: listen EADDRINUSE/)
      })
    )

    it.effect("says why it cannot listen", () =>
      Effect.gen(function* () {
        const badCertificate = yield* Effect.flip(NodeServer.make({ tls: { ...serverTls, cert: "no certificate" } }))
        expect(badCertificate._tag).toBe("ServeError")
        const badPort = yield* Effect.flip(NodeServer.make({ port: 65_536 }))
        expect(badPort.message).toContain("65536")
        const elsewhere = yield* Effect.flip(NodeServer.make({ host: "192.0.2.1", open: true }))
        expect(elsewhere.message).toContain("EADDRNOTAVAIL")
      })
    )

    it.effect("writes an IPv6 address in brackets", () =>
      Effect.gen(function* () {
        // On a machine without IPv6, the error contains the address.
        const address = yield* NodeServer.make({ host: "::1", dialect: "raft" }).pipe(
          Effect.map((server) => server.address),
          Effect.catchTag("ServeError", ({ message }) => Effect.succeed(message))
        )
        expect(address).toMatch(/\[::1\]:\d+/)
      })
    )
  })

  describe("a request from a web page", () => {
    const sendsAs = Effect.fnUntraced(function* (server: NodeServer.NodeServer, options: https.RequestOptions) {
      const answer = yield* post(server, "flush", options.method === undefined ? "{}" : "", options)
      return { status: answer.status, message: JSON.parse(answer.body || "{}").Message }
    })

    it.effect("with any method but POST is refused, and nothing is flushed or stored", () =>
      Effect.gen(function* () {
        for (const dialect of ["v1", "v2", "raft"] as const) {
          const server = yield* NodeServer.make({ dialect, emulateQuirks: dialect === "v2" })
          for (const method of ["GET", "PUT", "DELETE", "PATCH", "OPTIONS"]) {
            expect(yield* sendsAs(server, { method }), method).toEqual({
              status: 405,
              message: "GhostDB commands are POST requests"
            })
          }
          expect((yield* post(server, "ping", "", { method: "HEAD" })).status).toBe(405)
          expect(yield* server.node.commandCounts).toMatchObject({ flush: 0, ping: 0, unknown: 0 })
        }
      })
    )

    it.effect("from another origin is refused", () =>
      Effect.gen(function* () {
        const server = yield* NodeServer.make()
        yield* post(server, "put", put("k", 1))
        const host = `127.0.0.1:${server.port}`
        const foreign: ReadonlyArray<http.OutgoingHttpHeaders> = [
          { Origin: "https://example.com", "Content-Type": "text/plain" },
          { Origin: "null" },
          { Origin: "" },
          { Origin: `http://127.0.0.1:${server.port + 1}` },
          { "Sec-Fetch-Site": "cross-site" },
          { "sec-fetch-site": "same-site" },
          { "Sec-Fetch-Site": "Cross-Site", Origin: `http://${host}` },
          // A name that its owner has pointed at this machine.
          { Origin: `http://evil.example:${server.port}`, Host: `evil.example:${server.port}` },
          { Origin: `http://evil.example:${server.port}`, Host: host, "Sec-Fetch-Site": "same-origin" },
          { Host: `evil.example:${server.port}`, "Sec-Fetch-Site": "same-origin" },
          { "Sec-Fetch-Site": ["cross-site", "same-origin"] },
          { Origin: ["http://evil.example", `http://${host}`] }
        ]
        for (const headers of foreign) {
          expect(yield* sendsAs(server, { headers }), JSON.stringify(headers)).toEqual({
            status: 403,
            message: "GhostDB refuses requests of web pages from another origin"
          })
        }
        expect(yield* server.node.size).toBe(1)
        expect((yield* server.node.commandCounts).flush).toBe(0)
        for (const headers of [{}, { Origin: `http://${host}` }, { "Sec-Fetch-Site": "none" }]) {
          expect(yield* sendsAs(server, { headers })).toEqual({ status: 200, message: "FLUSH" })
        }
      })
    )

    it.effect("is refused in order, and the connection stays usable", () =>
      Effect.gen(function* () {
        const server = yield* NodeServer.make()
        const connection = yield* connect(server)
        connection.socket.write(
          raw("put", put("k", 1)) + raw("flush", "x".repeat(100_000), "Origin: null\r\n") + raw("get", get("k"))
        )
        const replies = yield* connection.replies(3)
        expect(replies.map((reply) => reply.slice(9, 12))).toEqual(["200", "403", "200"])
        expect(replies[2]?.endsWith(hit(1))).toBe(true)
      })
    )
  })

  describe("on a host that other machines can reach", () => {
    const warnings = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
      Effect.suspend(() => {
        const lines: Array<string> = []
        const collector = Logger.make(({ logLevel, message }) => {
          lines.push(`${logLevel.toUpperCase()} ${String(message)}`)
        })
        return Effect.as(Effect.provide(effect, Logger.layer([collector])), lines)
      })
    const warning =
      "WARN GhostDB serves on a host that other machines can reach: anyone who reaches it can read and change all its values"

    /** This is 127.0.0.1, in a form that is not taken for loopback. */
    const host = "0x7f000001"

    it.effect("starts only with client certificates, a gateway's token, or the option open", () =>
      Effect.gen(function* () {
        const unguarded = [
          NodeServer.make({ host }),
          NodeServer.cluster({ host, tls: serverTls }),
          Gateway.make({ host }),
          Gateway.make({ host, token: "" })
        ]
        for (const start of unguarded)
          expect((yield* Effect.flip(Effect.asVoid<unknown, Error, GhostDB | Scope.Scope>(start))).message).toContain(
            "set open: true"
          )
        expect(yield* warnings(NodeServer.make({ host, tls: { ...serverTls, ca: pem("ca.crt") } }))).toEqual([])
        expect(yield* warnings(Gateway.make({ host, token: "s3cret" }))).toEqual([])
        expect(yield* warnings(Gateway.make({ host, open: true }))).toEqual([warning])
      }).pipe(Effect.provide(GhostDBMemory()))
    )

    it.effect("warns once", () =>
      Effect.gen(function* () {
        expect(yield* warnings(NodeServer.make({ host, open: true }))).toEqual([warning])
        expect(yield* warnings(NodeServer.cluster({ host, open: true }))).toEqual([warning])
        expect(yield* warnings(NodeServer.cluster())).toEqual([])
        expect(yield* warnings(NodeServer.make({ host: "localhost" }))).toEqual([])
      })
    )

    it("recognises hosts that only this machine can reach", () => {
      for (const host of ["127.0.0.1", "127.1.2.3", "::1", "localhost", "::ffff:127.0.0.1"]) {
        expect(NodeServer.isLoopback(host), host).toBe(true)
      }
      for (const host of [
        "0.0.0.0",
        "::",
        "",
        "192.168.1.7",
        "127.example.com",
        "1127.0.0.1",
        "::2",
        "localhost.example"
      ]) {
        expect(NodeServer.isLoopback(host), host).toBe(false)
      }
    })
  })

  /** The output of a process with that many megabytes of heap. */
  const runWithin = (megabytes: number, ...args: ReadonlyArray<string>) =>
    Effect.promise(() =>
      run("node-server", { args, flags: ["--single-threaded-gc", `--max-old-space-size=${megabytes}`] })
    )

  describe("memory", () => {
    it.effect("values are stored as flat strings", () =>
      Effect.gen(function* () {
        // 300 lists of 30 KB: as trees of concatenations, they would take 16 times as much.
        expect(yield* runWithin(100, "flat")).toBe("300 true key299\n")
      })
    )

    for (const [over, ...certificates] of [[""], [", under TLS", JSON.stringify({ ...serverTls, ca })]] as const) {
      it.effect(`a client that pipelines but does not read gets no more answers, and is not read from${over}`, () =>
        Effect.gen(function* () {
          // Gets of 100 KB: answered all at once, their replies would take twice the memory that the process may use.
          expect(yield* runWithin(50, "paused", ...certificates)).toBe("true true 1000\n")
        })
      )
    }
  })

  it.effect("leaves nothing open once its scope closes: the process ends by itself", () =>
    Effect.gen(function* () {
      expect(yield* Effect.promise(() => run("node-server", { args: ["ends"] }))).toBe("served\n")
    })
  )
})
