import type * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { all, bodiesOf, closing, connect, numbers } from "../../support/posts.ts"
import { echo, http, listen } from "../../support/RawServer.ts"
import { until } from "../../support/until.ts"

describe("a node that closes its connections", () => {
  const lastReplies = {
    "with Connection: close": http("last", closing),
    "after chunks": `HTTP/1.1 200 OK\r\n${closing}Transfer-Encoding: chunked\r\n\r\n4\r\nlast\r\n0\r\n\r\n`,
    "as HTTP/1.0 does": "HTTP/1.0 200 OK\r\nContent-Length: 4\r\n\r\nlast",
    "to end a body": "HTTP/1.1 200 OK\r\n\r\nlast"
  }

  it.effect.each(Object.entries(lastReplies))("%s: the requests behind are sent again, once and in order", ([, last]) =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (request.connection > 1 || Number(request.body) < 3) echo(request, socket)
        else if (request.body === "3") socket.end(last)
      })
      const connections = yield* connect()
      const answers = yield* all(connections, server, numbers(1, 10))
      expect(answers).toEqual(["1", "2", "last", ...numbers(4, 10)])
      expect(bodiesOf(server, 1)).toEqual(numbers(1, 10))
      expect(bodiesOf(server, 2)).toEqual(numbers(4, 10))
      expect(server.accepted()).toBe(2)
      yield* until(() => server.sockets.size === 1)
    })
  )

  it.effect("while another connection is idle: the requests behind go there at once", () =>
    Effect.gen(function* () {
      let closes: Net.Socket | undefined
      const server = yield* listen((request, socket) => {
        if (request.body === "1") closes = socket
        else if (socket !== closes) echo(request, socket)
      })
      const connections = yield* connect({ connections: 2 })
      yield* all(connections, server, ["a", "b"])
      yield* until(() => server.accepted() === 2)
      yield* all(connections, server, ["both are ready"])
      // The first connection gets two of three requests.
      const answers = yield* Effect.forEach(numbers(1, 3), (body) => Effect.forkChild(all(connections, server, [body])))
      const [first, second, third] = answers.map((answer) => Fiber.join(answer))
      expect(yield* third ?? Effect.void).toEqual(["3"])
      closes?.end(http("1", closing))
      expect(yield* Effect.all([first ?? Effect.void, second ?? Effect.void])).toEqual([["1"], ["2"]])
      expect(server.accepted()).toBe(2)
    })
  )

  it.effect("after each reply: one request at a time, until a connection has served two", () =>
    Effect.gen(function* () {
      let keep = false
      const held: Array<() => void> = []
      const server = yield* listen((request, socket) => {
        if (!keep) socket.end(http(request.body, closing))
        else if (request.body.startsWith("held")) held.push(() => socket.write(http(request.body)))
        else echo(request, socket)
      })
      const connections = yield* connect()
      expect(yield* all(connections, server, numbers(1, 6))).toEqual(numbers(1, 6))
      expect(server.accepted()).toBe(6)
      expect(bodiesOf(server, 1)).toEqual(numbers(1, 6))
      for (let connection = 2; connection <= 6; connection++) expect(bodiesOf(server, connection).length).toBe(1)

      keep = true
      const one = yield* Effect.forkChild(all(connections, server, ["held 1", "held 2"]))
      yield* until(() => held.length === 1)
      held.shift()?.()
      yield* until(() => held.length === 1)
      held.shift()?.()
      expect(yield* Fiber.join(one)).toEqual(["held 1", "held 2"])
      const many = yield* Effect.forkChild(
        all(
          connections,
          server,
          numbers(1, 20).map((number) => `held ${number}`)
        )
      )
      yield* until(() => held.length === 20)
      for (const answer of held) answer()
      yield* Fiber.join(many)
      expect(server.accepted()).toBe(7)
    })
  )

  it.effect("an idle connection: the next request opens a new one", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect()
      const close: ReadonlyArray<(socket: Net.Socket) => void> = [
        (socket) => socket.end(),
        (socket) => socket.resetAndDestroy(),
        (socket) => socket.write("HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n")
      ]
      for (const end of close) {
        expect(yield* all(connections, server, ["x"])).toEqual(["x"])
        for (const socket of server.sockets) end(socket)
        yield* until(() => server.sockets.size === 0)
      }
      expect(yield* all(connections, server, ["x"])).toEqual(["x"])
      expect(server.accepted()).toBe(4)
    })
  )

  it.effect("unannounced: requests already sent fail, the others use another connection", () =>
    Effect.gen(function* () {
      // The first reply closes, so that the second connection has one request in flight and the others wait.
      const server = yield* listen((request, socket) => {
        if (request.connection === 1) socket.end(http(request.body, closing))
        else if (request.connection === 2) socket.end()
        else echo(request, socket)
      })
      const connections = yield* connect()
      expect(yield* all(connections, server, numbers(1, 5))).toEqual(["1", "Reset", "3", "4", "5"])
      expect(bodiesOf(server, 2)).toEqual(["2"])
      expect(server.requests.filter(({ body }) => body === "2").length).toBe(2)
    })
  )

  it.effect.each(["before a reply", "within a head", "within a body"] as const)("%s: all in flight fail", (when) =>
    Effect.gen(function* () {
      const bytes = {
        "before a reply": "",
        "within a head": "HTTP/1.1 200",
        "within a body": http("whole").slice(0, -2)
      }
      const server = yield* listen((request, socket) => {
        if (request.connection > 1) echo(request, socket)
        else if (request.body === "2") socket.write(http("2"))
        else if (request.body === "3") socket.end(bytes[when])
        else if (request.body === "1") socket.write(http("1"))
      })
      const connections = yield* connect()
      expect(yield* all(connections, server, numbers(1, 5))).toEqual(["1", "2", "Reset", "Reset", "Reset"])
      expect(yield* all(connections, server, ["again"])).toEqual(["again"])
      expect(server.accepted()).toBe(2)
    })
  )

  it.effect("before reading all requests: those in flight fail, the others use another connection", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (request.connection > 1) echo(request, socket)
        else socket.pause().end()
      })
      const connections = yield* connect()
      const bodies = numbers(1, 300).map((number) => number.padEnd(100_000, "x"))
      const answers = yield* all(connections, server, bodies)
      const lost = answers.findIndex((answer) => answer !== "Reset")
      expect(lost).toBeGreaterThan(0)
      expect(answers.every((answer, i) => answer === (i < lost ? "Reset" : bodies[i]))).toBe(true)
      expect(server.accepted()).toBe(2)
    })
  )

  it.effect("by a reset: all in flight fail", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (request.body === "5") socket.resetAndDestroy()
      })
      const connections = yield* connect()
      expect(yield* all(connections, server, numbers(1, 5))).toEqual(Array(5).fill("Reset"))
    })
  )
})
