import { Buffer } from "node:buffer"
import * as Net from "node:net"
import { describe, expect, it, vi } from "@effect/vitest"
import { Effect, Exit, Fiber, Redacted, Scope } from "effect"
import { mockedResolver } from "../../support/mockResolver.ts"
import { all, bodiesOf, closing, connect, numbers, outcome } from "../../support/posts.ts"
import { echo, http, listen } from "../../support/RawServer.ts"
import * as TestClock from "../../support/TestClock.ts"
import { until } from "../../support/until.ts"

/** The writes to a port while the scope is open, and the most bytes that a socket to it has buffered after one. */
const writesTo = (port: number) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const seen = { sizes: [] as Array<number>, mostHeldBack: 0 }
      const write = Net.Socket.prototype.write
      const spy = vi.spyOn(Net.Socket.prototype, "write").mockImplementation(function (
        this: Net.Socket,
        ...args: Parameters<typeof write>
      ) {
        const result = Reflect.apply(write, this, args)
        if (this.remotePort === port) {
          seen.sizes.push(Buffer.byteLength(String(args[0])))
          seen.mostHeldBack = Math.max(seen.mostHeldBack, this.writableLength)
        }
        return result
      })
      return { seen, restore: () => spy.mockRestore() }
    }),
    ({ restore }) => Effect.sync(restore)
  ).pipe(Effect.map(({ seen }) => seen))

const attemptTimeout = 1000

describe("requests and replies", () => {
  it.effect("the request as sent", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect({
        headers: { "X-Token": Redacted.make("s3cret"), "X-Name": Redacted.make("é") }
      })
      const reply = yield* connections.post(server.address, "put", '{"é":"日本語"}')
      expect(reply).toEqual({ status: 200, body: '{"é":"日本語"}' })
      const [request] = server.requests
      expect(
        Buffer.from(request?.head ?? "", "latin1")
          .toString()
          .split("\r\n")
      ).toEqual([
        "POST /put HTTP/1.1",
        `Host: ${server.address}`,
        "Content-Type: application/json",
        "X-Token: s3cret",
        "X-Name: é",
        "Content-Length: 18"
      ])
    })
  )

  it.effect("a status other than 200 and an empty body are replies", () =>
    Effect.gen(function* () {
      const server = yield* listen(
        (_, socket) => void socket.write("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
      )
      const connections = yield* connect()
      expect(yield* connections.post(server.address, "nodeSize", "{}")).toEqual({ status: 404, body: "" })
    })
  )

  it.effect("a thousand at once over one connection: each gets its own reply, in order", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect()
      const bodies = numbers(1, 1000)
      expect(yield* all(connections, server, bodies)).toEqual(bodies)
      expect(server.requests.map(({ body }) => body)).toEqual(bodies)
      expect(yield* all(connections, server, bodies)).toEqual(bodies)
      expect(server.accepted()).toBe(1)
    })
  )

  it.effect("the requests of one tick are one write, or two if they are many", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect()
      yield* all(connections, server, ["first"])
      const writes = yield* writesTo(server.port)
      yield* all(connections, server, numbers(1, 32))
      expect(writes.sizes.length).toBe(1)
      yield* all(connections, server, numbers(1, 100))
      expect(writes.sizes.length).toBe(3)
      expect(server.accepted()).toBe(1)
    })
  )

  it.effect("the requests made while connecting are written together", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect()
      const writes = yield* writesTo(server.port)
      yield* all(connections, server, numbers(1, 32))
      expect(writes.sizes.length).toBe(1)
    })
  )

  it.effect.each([1, 3])("%i connections to a node, opened when needed", (size) =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect({ connections: size })
      for (const body of numbers(1, 5)) expect(yield* all(connections, server, [body])).toEqual([body])
      expect(server.accepted()).toBe(1)
      const bodies = numbers(1, 300)
      expect(yield* all(connections, server, bodies)).toEqual(bodies)
      expect(yield* all(connections, server, bodies)).toEqual(bodies)
      expect(server.accepted()).toBe(size)
      for (let connection = 1; connection <= size; connection++) {
        expect(bodiesOf(server, connection).length).toBeGreaterThanOrEqual(300 / size)
      }
    })
  )

  it.effect("two nodes have separate connections", () =>
    Effect.gen(function* () {
      const one = yield* listen((_, socket) => void socket.write(http("one")))
      const two = yield* listen((_, socket) => void socket.write(http("two")))
      const connections = yield* connect()
      const answers = yield* Effect.all([all(connections, one, numbers(1, 9)), all(connections, two, numbers(1, 9))], {
        concurrency: "unbounded"
      })
      expect(answers).toEqual([Array(9).fill("one"), Array(9).fill("two")])
      expect([one.accepted(), two.accepted()]).toEqual([1, 1])
    })
  )

  it.effect.each(["[::1]", "localhost"])("the node %s", (host) =>
    Effect.gen(function* () {
      const server = yield* listen(echo, { host: host === "[::1]" ? "::1" : host })
      const connections = yield* connect({ port: server.port })
      for (const node of [host, `${host}:${server.port}`]) {
        expect(yield* connections.post(node, "get", "x")).toEqual({ status: 200, body: "x" })
      }
      for (const { head } of server.requests) expect(head).toContain(`\r\nHost: ${host}:${server.port}\r\n`)
    })
  )

  it.effect("replies in many small pieces, and many replies in one", () =>
    Effect.gen(function* () {
      const pending: Array<string> = []
      const server = yield* listen((request, socket) => {
        pending.push(http(request.body))
        if (pending.length < 50) return
        const bytes = pending.splice(0).join("")
        const write = (at: number) => {
          if (at >= bytes.length) return
          socket.write(bytes.slice(at, at + 37), () => write(at + 37))
        }
        if (request.body === "50") write(0)
        else socket.write(bytes)
      })
      const connections = yield* connect()
      expect(yield* all(connections, server, numbers(1, 50))).toEqual(numbers(1, 50))
      expect(yield* all(connections, server, numbers(51, 100))).toEqual(numbers(51, 100))
    })
  )

  it.effect("a reply over maxReplyBytes fails its own command only", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect({ maxReplyBytes: 100 })
      const large = "x".repeat(101)
      const bodies = ["1", large, "2", "x".repeat(100), large, large, "3"]
      expect(yield* all(connections, server, bodies)).toEqual([
        "1",
        "ReplyTooLarge",
        "2",
        "x".repeat(100),
        "ReplyTooLarge",
        "ReplyTooLarge",
        "3"
      ])
      expect(yield* Effect.flip(connections.post(server.address, "get", large))).toEqual({
        reason: "ReplyTooLarge",
        detail: "a reply of more than 100 bytes"
      })
      expect(server.requests.length).toBe(bodies.length + 1)
      expect(server.accepted()).toBe(1)
    })
  )

  it.effect.each([
    "Content-Length: 1000000000000\r\n\r\nx",
    `Transfer-Encoding: chunked\r\n\r\n65\r\n${"x".repeat(101)}\r\n`,
    `\r\n${"x".repeat(101)}`
  ])(
    "a large reply whose end is unknown or far, %j: requests behind it fail with Reset, and the next uses a new connection",
    (reply) =>
      Effect.gen(function* () {
        const server = yield* listen((request, socket) => {
          if (request.body === "large") socket.write(`HTTP/1.1 200 OK\r\n${reply}`)
          else echo(request, socket)
        })
        const connections = yield* connect({ maxReplyBytes: 100 })
        expect(yield* all(connections, server, ["1", "large", "2"])).toEqual(["1", "ReplyTooLarge", "Reset"])
        yield* until(() => server.sockets.size === 0)
        expect(yield* all(connections, server, ["3"])).toEqual(["3"])
      })
  )
})

describe("large requests", () => {
  it.effect("a node that does not read for a while: writes are bounded, and everything arrives", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect()
      yield* all(connections, server, ["first"])
      for (const socket of server.sockets) socket.pause()
      const writes = yield* writesTo(server.port)
      const bodies = numbers(1, 300).map((number) => number.padEnd(100_000, "x"))
      const fiber = yield* Effect.forkChild(all(connections, server, bodies))
      yield* until(() => writes.mostHeldBack > 0)
      for (const socket of server.sockets) socket.resume()
      expect((yield* Fiber.join(fiber)).every((body, i) => body === bodies[i])).toBe(true)
      expect(Math.max(...writes.sizes)).toBeLessThan(200_000)
      expect(writes.mostHeldBack).toBeLessThan(200_000)
    })
  )

  it.effect("tens of thousands of small requests are written in pieces", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect()
      yield* all(connections, server, ["first"])
      const writes = yield* writesTo(server.port)
      const bodies = numbers(1, 10_000)
      expect(yield* all(connections, server, bodies)).toEqual(bodies)
      expect(Math.max(...writes.sizes)).toBeLessThan(100_000)
      expect(writes.sizes.length).toBeLessThan(100)
    })
  )

  it.effect("replies of many megabytes behind small ones", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => void socket.write(http("é".repeat(Number(request.body)))))
      const connections = yield* connect()
      const sizes = [1, 4_000_000, 2, 500_000, 0, 100_000]
      const bodies = yield* all(connections, server, sizes.map(String))
      expect(bodies.map((body) => body.length)).toEqual(sizes)
      expect(bodies.every((body) => /^é*$/.test(body))).toBe(true)
    })
  )
})

describe("malformed replies", () => {
  it.effect("the request fails with BadReply, those behind it with Reset, and the next uses a new connection", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (request.body === "2") socket.write("HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\n2")
        else echo(request, socket)
      })
      const connections = yield* connect()
      expect(yield* all(connections, server, numbers(1, 4))).toEqual(["1", "BadReply", "Reset", "Reset"])
      yield* until(() => server.sockets.size === 0)
      expect(yield* all(connections, server, ["5"])).toEqual(["5"])
    })
  )

  it.effect("a surplus reply is ignored", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        socket.write(request.body === "twice" ? http("twice").repeat(2) : http(request.body))
      })
      const connections = yield* connect()
      expect(yield* all(connections, server, ["twice"])).toEqual(["twice"])
      yield* until(() => server.sockets.size === 0)
      expect(yield* all(connections, server, ["next"])).toEqual(["next"])
      expect(server.accepted()).toBe(2)
    })
  )
})

describe("interruption", () => {
  it.effect("an interrupted post affects neither the other replies nor the connection", () =>
    Effect.gen(function* () {
      const held: Array<() => void> = []
      const server = yield* listen((request, socket) => {
        if (request.body === "now") echo(request, socket)
        else held.push(() => socket.write(http(request.body)))
      })
      const connections = yield* connect({ attemptTimeout })
      const fibers = yield* Effect.forEach(numbers(1, 9), (body) =>
        Effect.forkChild(connections.post(server.address, "get", body))
      )
      yield* until(() => held.length === 9)
      for (const i of [0, 3, 4, 8])
        expect(
          Exit.hasInterrupts(
            yield* Effect.flatMap(Effect.succeed(fibers[i]!), (fiber) =>
              Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))
            )
          )
        ).toBe(true)
      for (const answer of held) answer()
      for (const i of [1, 2, 5, 6, 7]) {
        expect(yield* Fiber.join(fibers[i]!)).toEqual({ status: 200, body: String(i + 1) })
      }
      expect(yield* all(connections, server, ["now"])).toEqual(["now"])
      expect(server.accepted()).toBe(1)
    })
  )

  it.effect("a post interrupted while it connects", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect()
      const first = yield* Effect.forkChild(connections.post(server.address, "get", "1"))
      const second = yield* Effect.forkChild(connections.post(server.address, "get", "2"))
      yield* Effect.yieldNow
      yield* Fiber.interrupt(first)
      expect(yield* Fiber.join(second)).toEqual({ status: 200, body: "2" })
    })
  )
})

describe("release and close", () => {
  it.effect("release closes the connections to one node and fails what is in flight on them", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (!request.body.startsWith("held")) echo(request, socket)
      })
      const other = yield* listen(echo)
      const connections = yield* connect({ connections: 2 })
      expect(yield* all(connections, other, ["other"])).toEqual(["other"])
      const held = yield* Effect.forkChild(all(connections, server, ["held 1", "held 2", "held 3"]))
      yield* until(() => server.requests.length === 3)
      yield* connections.release(server.address)
      expect(yield* Fiber.join(held)).toEqual(["Reset", "Reset", "Reset"])
      yield* until(() => server.sockets.size === 0)
      expect(other.sockets.size).toBe(1)
      expect(yield* all(connections, other, ["other"])).toEqual(["other"])
      expect(yield* all(connections, server, ["again"])).toEqual(["again"])
      expect(server.accepted()).toBe(3)
    })
  )

  it.effect("release also fails requests that wait for their turn", () =>
    Effect.gen(function* () {
      // The first reply closes, so that the second connection has one request in flight and the others wait.
      const server = yield* listen((request, socket) => {
        if (request.connection === 1) socket.end(http(request.body, closing))
      })
      const connections = yield* connect()
      expect(yield* all(connections, server, ["1"])).toEqual(["1"])
      const waiting = yield* Effect.forkChild(all(connections, server, numbers(2, 5)))
      yield* until(() => server.requests.length === 2)
      yield* connections.release(server.address)
      expect(yield* Fiber.join(waiting)).toEqual(Array(4).fill("Reset"))
      yield* until(() => server.sockets.size === 0)
      expect(server.accepted()).toBe(2)
    })
  )

  it.effect("release of a node without connections, and while it connects", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect()
      yield* connections.release(server.address)
      const post = outcome(connections.post(server.address, "get", "x"))
      const fibers = yield* Effect.all([Effect.forkChild(post), Effect.forkChild(post), Effect.forkChild(post)])
      yield* Effect.yieldNow
      yield* connections.release(server.address)
      expect(yield* Effect.forEach(fibers, (fiber) => Fiber.join(fiber))).toEqual(["Reset", "Reset", "Reset"])
    })
  )

  it.effect("the end of the scope closes all connections, fails requests in flight, and refuses new ones", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (!request.body.startsWith("held")) echo(request, socket)
      })
      const other = yield* listen(echo)
      const scope = yield* Scope.make()
      const connections = yield* Scope.provide(connect(), scope)
      yield* all(connections, other, ["other"])
      const held = yield* Effect.forkChild(all(connections, server, ["held 1", "held 2", "held 3"]))
      yield* until(() => server.requests.length === 3)
      yield* Scope.close(scope, Exit.void)
      expect(yield* Fiber.join(held)).toEqual(["Reset", "Reset", "Reset"])
      yield* until(() => server.sockets.size + other.sockets.size === 0)
      expect(yield* all(connections, server, ["more"])).toEqual(["Reset"])
      expect(server.accepted()).toBe(1)
      yield* TestClock.adjust("1 hour")
      expect(yield* TestClock.sleeps).toEqual([])
    })
  )
})

describe("no connection", () => {
  it.effect("a port where no server listens", () =>
    Effect.gen(function* () {
      const port = yield* Effect.scoped(Effect.map(listen(echo), ({ port }) => port))
      const connections = yield* connect()
      const node = `127.0.0.1:${port}`
      const faults = yield* Effect.all(
        numbers(1, 3).map((body) => Effect.flip(connections.post(node, "get", body))),
        { concurrency: "unbounded" }
      )
      expect(faults).toEqual(Array(3).fill({ reason: "Refused", detail: "ECONNREFUSED" }))
    })
  )

  it.effect("an unknown host name", () =>
    Effect.gen(function* () {
      yield* mockedResolver
      const connections = yield* connect()
      const fault = yield* Effect.flip(connections.post("ghostdb.invalid", "get", "{}"))
      expect(fault.reason).toBe("UnknownHost")
    })
  )

  it.effect("a node that comes back", () =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      const server = yield* Scope.provide(listen(echo), scope)
      const connections = yield* connect()
      expect(yield* all(connections, server, ["x"])).toEqual(["x"])
      yield* Scope.close(scope, Exit.void)
      // It depends on timing whether the end of the connection is noticed before its next use.
      expect(["Reset", "Refused"]).toContain((yield* all(connections, server, ["x"]))[0])
      expect(yield* all(connections, server, ["x"])).toEqual(["Refused"])
      const again = Net.createServer((socket) => socket.on("data", () => socket.write(http("back"))))
      yield* Effect.acquireRelease(
        Effect.callback<void>((resume) => void again.listen(server.port, "127.0.0.1", () => resume(Effect.void))),
        () => Effect.sync(() => void again.close())
      )
      expect(yield* all(connections, server, ["x"])).toEqual(["back"])
    })
  )
})

describe("everything at once", () => {
  it.live.each([1, 3])("replies over %i connections are never mixed up, whatever happens to them", (size) =>
    Effect.gen(function* () {
      let count = 0
      // Each write waits for the previous one: every connection answers in order.
      const server = yield* listen((request, socket) => {
        const kind = ++count % 997
        if (kind === 0) socket.end(http(request.body, closing))
        else if (kind === 300) socket.end(http(request.body).slice(0, -1))
        else if (kind === 600) socket.write("HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n")
        else if (kind % 100 === 7) {
          const bytes = Buffer.from(
            `HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n${request.body.length.toString(16)}\r\n${request.body}\r\n0\r\n\r\n`
          )
          for (const [i] of bytes.entries()) if (i % 10 === 0) socket.write(bytes.subarray(i, i + 10))
        } else echo(request, socket)
      })
      const connections = yield* connect({ connections: size, attemptTimeout: 10_000 })
      let answered = 0
      let failed = 0
      let mixed = 0
      const one = (n: number) => {
        const body = `{"n":${n},"p":"${"x".repeat(n % 300)}"}`
        const post = connections.post(server.address, "get", body).pipe(
          Effect.match({
            onSuccess: (reply) => {
              answered++
              if (reply.body !== body) mixed++
            },
            onFailure: () => void failed++
          })
        )
        return n % 50 === 0 ? Effect.race(post, Effect.yieldNow) : post
      }
      const total = 5000
      yield* Effect.forEach(
        Array.from({ length: total }, (_, n) => n),
        one,
        { concurrency: 64, discard: true }
      )
      expect(mixed).toBe(0)
      expect(answered).toBeGreaterThan(total * 0.8)
      expect(failed).toBeGreaterThan(0)
      // A connection that has reached its limit stays open briefly, to see whether the node closes it.
      yield* until(() => server.sockets.size <= size)
    })
  )
})
