import { Server } from "node:http"
import { connect, type Socket } from "node:net"
import * as tls from "node:tls"
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDB, NodeServer, TestCluster } from "effect-ghostdb"
import { vi } from "vitest"
import { type Answer, FoundReply, ok, replyOf } from "../../../src/server/node/ServerDialect.ts"
import { serve } from "../../../src/server/production/HttpServer.ts"
import { type Listener, type ListenerOptions, listen } from "../../../src/server/production/Listener.ts"
import { health } from "../../../src/server/production/OperatorPages.ts"
import { bearer } from "../../../src/server/production/TokenAuth.ts"
import { recorder } from "../../support/recorder.ts"
import { pem, serverTls } from "../../support/tls.ts"
import { until } from "../../support/until.ts"

const token = "s3cret"
const seconds = 3

const request = (command: string, body = "{}", header = `Authorization: Bearer ${token}\r\n`) =>
  `POST /${command} HTTP/1.1\r\nHost: x\r\n${header}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`

const answers = {
  "at once": () => ok("{}"),
  later: { later: async () => ok("{}") }
} as const

/** Its times are checked by the test. */
const listener = (options: Partial<ListenerOptions> = {}) =>
  Effect.acquireRelease(
    listen({
      host: "127.0.0.1",
      port: 0,
      tls: undefined,
      access: bearer([token]),
      answer: answers["at once"],
      limits: { connections: 100, unfinishedBytes: 4_000_000, requestSeconds: seconds },
      ...options
    }),
    ({ close }) => close
  )

const check = ({ checkTimes }: Listener, times: number) => {
  for (let i = 0; i < times; i++) checkTimes()
}

const turn = () => new Promise((resolve) => setTimeout(resolve, 10))

/** A connection, and all that it receives. */
class Client {
  readonly socket: Socket
  received = ""
  isClosed = false
  readonly closed: Promise<void>

  constructor(socket: Socket) {
    this.socket = socket
    this.closed = new Promise((resolve) => socket.on("close", () => resolve()))
    void this.closed.then(() => {
      this.isClosed = true
    })
    socket.on("error", () => {})
    socket.on("data", (bytes) => {
      this.received += bytes.toString("latin1")
    })
  }

  static async to(port: number, allowHalfOpen = false): Promise<Client> {
    const socket = connect({ port, host: "127.0.0.1", allowHalfOpen })
    await new Promise((resolve, reject) => socket.on("connect", resolve).on("error", reject))
    return new Client(socket)
  }

  until(condition: () => boolean): Promise<void> {
    return Effect.runPromise(until(`${condition}`, Effect.sync(condition)))
  }

  async ask(text: string): Promise<string> {
    this.received = ""
    this.socket.write(text)
    await this.until(() => this.received.includes("\r\n\r\n") || this.isClosed)
    return this.received
  }
}

const statuses = (text: string) => text.match(/(?<=HTTP\/1\.1 )\d+/g) ?? []

describe("a listener", () => {
  for (const [when, answer] of Object.entries(answers)) {
    it.live(`ends connections without an accepted request, where it answers ${when}`, () =>
      Effect.gen(function* () {
        const server = yield* listener({ answer })
        yield* Effect.promise(async () => {
          const [client, silent, refused] = [
            await Client.to(server.port),
            await Client.to(server.port),
            await Client.to(server.port)
          ]
          expect(statuses(await client.ask(request("ping")))).toEqual(["200"])
          expect(statuses(await refused.ask(request("ping", "{}", "Authorization: Bearer x\r\n")))).toEqual(["401"])
          check(server, seconds)
          await turn()
          expect([silent.isClosed, refused.isClosed]).toEqual([false, false])
          check(server, 3)
          await Promise.all([silent.closed, refused.closed])
          expect(statuses(await client.ask(request("ping")))).toEqual(["200"])
        })
      }).pipe(Effect.scoped)
    )
  }

  it.live("keeps nothing of what strangers send with a request for its health", () =>
    Effect.gen(function* () {
      const server = yield* listener({ pages: health() })
      yield* Effect.promise(async () => {
        const [stranger, client] = [await Client.to(server.port), await Client.to(server.port)]
        const body = "x".repeat(1_000_000)
        for (let i = 0; i < 4; i++) await stranger.ask(request("health", body, "").replace("POST", "GET"))
        expect(statuses(await client.ask(request("put", body)))).toEqual(["200"])
      })
    }).pipe(Effect.scoped)
  )

  it.live("ends a connection with more open requests than there is memory for", () =>
    Effect.gen(function* () {
      const server = yield* listener()
      yield* Effect.promise(async () => {
        const [stranger, mistaken] = [await Client.to(server.port), await Client.to(server.port)]
        stranger.socket.write("GET / HTTP/1.1\r\nHost: x\r\n\r\n".repeat(2000))
        await stranger.until(() => stranger.isClosed || statuses(stranger.received).length === 2000)
        expect(stranger.isClosed).toBe(true)
        for (let round = 0; round < 3; round++) {
          await mistaken.ask(request("ping", "{}", "").repeat(200))
          await mistaken.until(() => mistaken.isClosed || statuses(mistaken.received).length === 200)
        }
        expect(mistaken.isClosed).toBe(false)
      })
    }).pipe(Effect.scoped)
  )

  it.live("at the limit, closes a silent connection for a new one", () =>
    Effect.gen(function* () {
      const limits = { connections: 2, unfinishedBytes: 1000, requestSeconds: 30 }
      const server = yield* listener({ limits })
      yield* Effect.promise(async () => {
        const client = await Client.to(server.port)
        await client.ask(request("ping"))
        const silent = await Client.to(server.port)
        // Not at once: it may be a client, too.
        expect(statuses(await (await Client.to(server.port)).ask(request("ping")))).toEqual(["429"])
        check(server, 2)
        expect(statuses(await (await Client.to(server.port)).ask(request("ping")))).toEqual(["200"])
        await silent.closed
        check(server, 100)
        expect(statuses(await (await Client.to(server.port)).ask(request("ping")))).toEqual(["429"])
        expect(statuses(await client.ask(request("ping")))).toEqual(["200"])
      })
    }).pipe(Effect.scoped)
  )

  it.live("counts connections that have not finished their TLS handshake", () =>
    Effect.gen(function* () {
      const limits = { connections: 2, unfinishedBytes: 1000, requestSeconds: 30 }
      const server = yield* listener({ tls: serverTls, limits })
      yield* Effect.promise(async () => {
        const clients = await Promise.all(Array.from({ length: 60 }, () => Client.to(server.port)))
        await clients[0]?.until(() => server.counts().refusedConnections === 58)
        await clients[0]?.until(() => server.counts().open === 34)
        for (const { socket } of clients) socket.destroy()
      })
    }).pipe(Effect.scoped)
  )

  it.live("answers 408 to a head that arrives byte by byte, and closes the connection", () =>
    Effect.gen(function* () {
      const server = yield* listener()
      yield* Effect.promise(async () => {
        const client = await Client.to(server.port, true)
        await client.ask(`${request("ping")}POST /put HTTP/1.1\r\nX-Name: `)
        for (let second = 0; second <= seconds; second++) {
          await new Promise((resolve) => client.socket.write("a", resolve))
          await turn()
          server.checkTimes()
        }
        await client.until(() => client.received.includes("408"))
        // Though the client does not close its side.
        check(server, 6)
        await client.until(() => server.counts().open === 0)
        client.socket.destroy()
      })
    }).pipe(Effect.scoped)
  )

  it.live("ends a connection whose client renegotiates TLS without end", () =>
    Effect.gen(function* () {
      const server = yield* listener({ tls: serverTls })
      yield* Effect.promise(async () => {
        const options = { port: server.port, host: "127.0.0.1", ca: pem("ca.crt"), maxVersion: "TLSv1.2" } as const
        const socket = tls.connect(options)
        const client = new Client(socket)
        await client.ask(request("ping"))
        let times = 0
        const renegotiate = () => {
          if (times++ < 100) socket.renegotiate({}, () => setImmediate(renegotiate))
        }
        renegotiate()
        await client.closed
        expect(times).toBeLessThan(10)
      })
    }).pipe(Effect.scoped)
  )
})

describe("long values that clients do not read", () => {
  const value = Buffer.alloc(2_500_000, "v")
  /** A request names the length of the value that it gets. */
  const answer = (command: string, body: string | Uint8Array): Answer =>
    command === "get" ? new FoundReply("<", value.subarray(0, Number(body)), ">") : ok("{}")
  const limits = { connections: 100, unfinishedBytes: 4_000_000, requestSeconds: 30 }
  /** How many values each asks for: more than the buffers between the two can hold. */
  const gets = 8
  /** Of several lengths, so that some remain, however much these buffers take. */
  const lengths = Array.from({ length: 20 }, (_, i) => 1_500_000 + 50_000 * i)
  const isFull = (server: Listener) => server.counts().unreadBytes > limits.unfinishedBytes - value.length

  for (const certificates of [undefined, serverTls]) {
    const to = (port: number) =>
      certificates === undefined
        ? connect(port, "127.0.0.1")
        : tls.connect({ port, host: "127.0.0.1", ca: pem("ca.crt") })

    it.live(`take no more memory than is allowed${certificates === undefined ? "" : ", under TLS"}`, () =>
      Effect.gen(function* () {
        const server = yield* listener({ answer, limits, tls: certificates })
        yield* Effect.promise(async () => {
          const paused = lengths.map((length) => {
            const socket = to(server.port)
            socket.write(request("get", String(length)).repeat(gets))
            return { length, socket: socket.pause() }
          })
          const client = new Client(to(server.port))
          await client.until(() => isFull(server))
          for (let i = 0; i < 20; i++) {
            expect(statuses(await client.ask(request("ping")))).toEqual(["200"])
            expect(server.counts().unreadBytes).toBeLessThanOrEqual(limits.unfinishedBytes)
          }
          // Those who read get everything.
          const [head = ""] = (await client.ask(request("ping"))).split("{}")
          const [never, ...late] = paused
          await Promise.all(
            late.map(({ length, socket }) => {
              let left = gets * (head.length - 1 + `${length + 2}`.length + length + 2)
              return new Promise<void>((resolve) => {
                socket.on("data", (bytes) => {
                  left -= bytes.length
                  if (left === 0) resolve()
                })
                socket.resume()
              })
            })
          )
          never?.socket.destroy()
          await client.until(() => server.counts().unreadBytes === 0)
        })
      }).pipe(Effect.scoped)
    )
  }

  const later = { later: async (command: string, body: string) => answer(command, body) }

  it.live("are not fetched all at once, where answers take time", () =>
    Effect.gen(function* () {
      const server = yield* listener({ answer: { later: (...args) => turn().then(() => answer(...args)) }, limits })
      yield* Effect.promise(async () => {
        const client = await Client.to(server.port)
        client.socket.pause().write(request("get", String(value.length)).repeat(40))
        await client.until(() => server.counts().unreadBytes >= value.length)
        await turn()
        expect(server.counts().unreadBytes).toBeLessThan(limits.unfinishedBytes)
        client.socket.destroy()
      })
    }).pipe(Effect.scoped)
  )

  it.live("are not looked up for a connection that is broken", () =>
    Effect.gen(function* () {
      let lookups = 0
      const server: Listener = yield* listener({
        limits,
        answer: (command, body) => {
          if (++lookups === 1) Effect.runCallback(server.close)
          return answer(command, body)
        }
      })
      yield* Effect.promise(async () => {
        const client = await Client.to(server.port)
        client.socket.write(request("get", String(value.length)).repeat(50))
        await client.closed
      })
      expect(lookups).toBe(1)
    }).pipe(Effect.scoped)
  )

  it.live("leave nothing of the requests behind them when the client goes", () =>
    Effect.gen(function* () {
      const server = yield* listener({ answer, limits: { ...limits, unfinishedBytes: 400_000 } })
      yield* Effect.promise(async () => {
        for (let i = 0; i < 4; i++) {
          const client = await Client.to(server.port)
          const gets = request("get?unusual", String(value.length)).repeat(8)
          client.socket.pause().write(gets + request("put", "x".repeat(50_000)))
          await client.until(() => server.counts().unreadBytes > 0)
          client.socket.resetAndDestroy()
          await client.until(() => server.counts().open === 0)
        }
        const client = await Client.to(server.port)
        expect(statuses(await client.ask(request("put", "x".repeat(390_000))))).toEqual(["200"])
      })
    }).pipe(Effect.scoped)
  )

  for (const letter of ["k", "é"]) {
    it.live(`may follow a long key of ${letter}, which counts too`, () =>
      Effect.gen(function* () {
        const found = new FoundReply(letter.repeat(8_000_000), value.subarray(0, 1000), ">")
        const server = yield* listener({ answer: () => found, limits })
        yield* Effect.promise(async () => {
          const client = await Client.to(server.port)
          client.socket.pause().end(request("get"))
          await client.until(() => server.counts().unreadBytes > 0)
          client.socket.resume()
          await client.closed
          expect(Buffer.from(client.received, "latin1").toString().endsWith(replyOf(found).body)).toBe(true)
        })
      }).pipe(Effect.scoped)
    )
  }

  it.live.each([
    { by: "a node", answer },
    { by: "node:http", answer: later }
  ])("end the connections of those who read nothing, while others wait for the memory: $by", ({ answer }) =>
    Effect.gen(function* () {
      const server = yield* listener({ answer, limits })
      yield* Effect.promise(async () => {
        const paused = lengths.map((length) => {
          const socket = connect(server.port, "127.0.0.1")
          socket.write(request("get", String(length)).repeat(gets))
          return socket.pause()
        })
        const client = await Client.to(server.port)
        await client.until(() => isFull(server))
        client.socket.write(request("get", String(value.length)).repeat(gets))
        while (client.received.length < gets * value.length) {
          server.checkTimes()
          await turn()
        }
        for (const socket of paused) socket.destroy()
      })
    }).pipe(Effect.scoped)
  )
})

describe("a connection that node:http reads", () => {
  const chunked = (body: string) =>
    `POST /put HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer ${token}\r\nTransfer-Encoding: chunked\r\n\r\n` +
    `${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`

  it.live("gets all answers, if both the listener and node:http pause it", () =>
    Effect.gen(function* () {
      // Too many requests wait for the listener. Behind a slow reply, too many others wait for node:http.
      let count = 0
      const later = async () => {
        for (let turns = ++count % 200 === 0 ? 100 : 1; turns > 0; turns--)
          await new Promise((resolve) => setImmediate(resolve))
        return ok("x".repeat(1000))
      }
      const limits = { connections: 100, unfinishedBytes: 64_000_000, requestSeconds: 30 }
      const { port } = yield* listener({ answer: { later }, limits })
      yield* Effect.promise(async () => {
        const client = await Client.to(port, true)
        client.socket.end(request("get", "{}".padEnd(200)).repeat(1000))
        await client.closed
        expect(statuses(client.received)).toEqual(Array(1000).fill("200"))
      })
    }).pipe(Effect.scoped)
  )

  it.live("is answered, with one warning, if node:http reads by another event than data", () =>
    Effect.gen(function* () {
      const { emit } = Server.prototype
      const changed = vi.spyOn(Server.prototype, "emit").mockImplementation(function (this: Server, ...args) {
        const result = emit.apply(this, args)
        const [event, socket] = args as unknown as [string, Socket]
        if (event !== "connection") return result
        const readers = socket.listeners("data")
        socket.removeAllListeners("data").on("readable", () => {
          for (let bytes = socket.read(); bytes !== null; bytes = socket.read()) for (const read of readers) read(bytes)
        })
        return result
      })
      yield* Effect.addFinalizer(() => Effect.sync(() => changed.mockRestore()))
      const { layer, lines } = recorder()
      const { port } = yield* Effect.provide(listener(), layer)
      for (const _ of [1, 2]) {
        const client = yield* Effect.promise(() => Client.to(port))
        expect(statuses(yield* Effect.promise(() => client.ask(chunked("{}"))))).toEqual(["200"])
        client.socket.destroy()
      }
      expect(lines.map(({ text }) => text)).toEqual([expect.stringContaining("Node.js lacks the listeners for data")])
    }).pipe(Effect.scoped)
  )

  it.live("is not handed to node:http while the listener drains, which answers only the earlier requests", () =>
    Effect.gen(function* () {
      const commands: Array<string> = []
      const server = yield* listener({
        answer: (command) => {
          commands.push(command)
          return new FoundReply("", Buffer.alloc(1_000_000, "1"), "")
        }
      })
      const client = yield* Effect.promise(() => Client.to(server.port))
      client.socket.pause().write(request("get").repeat(20) + chunked("x".repeat(100_000)))
      yield* Effect.promise(() => client.until(() => commands.length > 0))
      const drained = Effect.runPromise(server.drain)
      yield* Effect.promise(() => new Promise((resolve) => setImmediate(resolve)))
      client.socket.resume()
      yield* Effect.promise(() => Promise.all([client.closed, drained]))
      expect(commands).toEqual(Array(20).fill("get"))
      expect(statuses(client.received)).toEqual(Array(20).fill("200"))
    }).pipe(Effect.scoped)
  )
})

describe("a client that closes its side gets all answers", () => {
  const body = (key: string, value?: unknown) => JSON.stringify({ Gobj: { Key: key, Value: value, TTL: -1 } })
  const large = "y".repeat(200_000)
  // Also of requests that `node:http` reads.
  const chunked = `POST /put HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n${body("odd", 1).length.toString(16)}\r\n${body("odd", 1)}\r\n0\r\n\r\n`

  const exchange = async (port: number, text: string, isEncrypted: boolean) => {
    const to = { port, host: "127.0.0.1", allowHalfOpen: true }
    const client = new Client(isEncrypted ? tls.connect({ ...to, ca: pem("ca.crt") }) : connect(to))
    client.socket.pause()
    client.socket.end(text)
    // Long after the buffers between the two are full.
    await new Promise((resolve) => setTimeout(resolve, 100))
    client.socket.resume()
    await client.closed
    return statuses(client.received)
  }

  const texts = [
    request("get", body("large")).repeat(40) + request("put", body("after", 1)),
    request("put", body("k", 1)) + chunked
  ]

  for (const isEncrypted of [false, true]) {
    it.live(`from a node${isEncrypted ? ", under TLS" : ""}`, () =>
      Effect.gen(function* () {
        const server = yield* NodeServer.make(isEncrypted ? { tls: serverTls } : {})
        yield* server.node.handle("put", body("large", large))
        for (const text of texts) {
          const answers = yield* Effect.promise(() => exchange(server.port, text, isEncrypted))
          expect(answers).toEqual(text.match(/POST/g)?.map(() => "200"))
        }
        expect((yield* server.node.entries).map(({ key }) => key)).toEqual(["large", "after", "k", "odd"])
      }).pipe(Effect.scoped)
    )
  }

  it.live("from a gateway", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      const { port } = yield* serve({
        host: "127.0.0.1",
        port: 0,
        tls: undefined,
        tokens: [],
        answer: (_, text) => Effect.runPromise(Effect.as(db.put(text, 1), ok(`{"Text":"${large}"}`)))
      })
      const text = request("put", "a").repeat(40) + request("put", "last")
      expect(yield* Effect.promise(() => exchange(port, text, false))).toEqual(text.match(/POST/g)?.map(() => "200"))
      expect((yield* db.get("last"))._tag).toBe("Some")
    }).pipe(Effect.scoped, Effect.provide(TestCluster.layer()))
  )
})

describe.each([
  ["at once", (command: string) => ok(`"${command}"`)],
  ["later", { later: async (command: string) => ok(`"${command}"`) }]
])("a listener that answers %s", (_, answer) => {
  const access = `Authorization: Bearer ${token}\r\n`

  it.live.each([
    ["POST http://node:7991/get", access, /^\S+ 200 .*"get"$/s],
    ["POST HTTPS://[::1]/g%65t?to=/put", access, /^\S+ 200 .*"get"$/s],
    ["POST http://node?to=/put", access, /^\S+ 200 .*""$/s],
    ["POST //node/get", access, /^\S+ 200 .*"\/node\/get"$/s],
    ["GET http://node/ping", access, /^\S+ 200 .*"ping"$/s],
    ["GET http://node/health?a", "", /^\S+ 200 .*"OK"/s],
    ["POST http://node/get", "", /^\S+ 401 /],
    ["GET http://node/flush", access, /^\S+ 405 /],
    ["POST http://localhost/get", `${access}Origin: http://localhost\r\n`, /^\S+ 200 /],
    ["POST http://node/get", `${access}Origin: http://localhost\r\n`, /^\S+ 403 /]
  ] as const)("takes the path and the host from a whole URL: %j", ([line, headers, reply]) =>
    Effect.gen(function* () {
      const { port } = yield* listener({ answer, pages: health() })
      const client = yield* Effect.promise(() => Client.to(port))
      client.socket.end(`${line} HTTP/1.1\r\nHost: localhost\r\n${headers}Content-Length: 0\r\n\r\n`)
      yield* Effect.promise(() => client.closed)
      expect(client.received).toMatch(reply)
    })
  )

  it.live("lets a client that asks send 4 MiB, and refuses more with 413 after the earlier replies", () =>
    Effect.gen(function* () {
      const { port } = yield* listener({ answer, limits: undefined })
      const most = 4 * 1024 * 1024
      const asking = (length: number) =>
        `POST /put HTTP/1.1\r\nHost: x\r\n${access}Expect: 100-continue\r\nContent-Length: ${length}\r\n\r\n`
      yield* Effect.promise(async () => {
        const client = await Client.to(port)
        await client.ask(asking(most))
        client.socket.write(" ".repeat(most) + asking(most + 1))
        await client.closed
        expect(statuses(client.received)).toEqual(["100", "200", "413"])
        expect(client.received).toContain("4 MiB")
      })
    })
  )
})
