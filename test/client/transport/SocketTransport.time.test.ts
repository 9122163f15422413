import * as Net from "node:net"
import { describe, expect, it, vi } from "@effect/vitest"
import { Effect, Fiber, Option } from "effect"
import { all, bodiesOf, closing, connect } from "../../support/posts.ts"
import { echo, http, listen, silent } from "../../support/RawServer.ts"
import * as TestClock from "../../support/TestClock.ts"
import { pem } from "../../support/tls.ts"
import { until } from "../../support/until.ts"

const attemptTimeout = 1000

/** After `attemptTimeout` and the delay of the check. */
const late = 1100

describe("time limits", () => {
  it.effect("no reply: the attempt ends, and the connection takes no more requests", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (request.body !== "slow") echo(request, socket)
      })
      const connections = yield* connect({ attemptTimeout })
      const slow = yield* Effect.forkChild(Effect.flip(connections.post(server.address, "get", "slow")))
      yield* until(() => server.requests.length === 1)
      yield* TestClock.adjust(attemptTimeout - 1)
      expect(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(slow.pollUnsafe())))).toBe(true)
      yield* TestClock.adjust(late - attemptTimeout)
      expect(yield* Fiber.join(slow)).toEqual({ reason: "AttemptTimeout", detail: "no reply in 1000 ms" })
      yield* until(() => server.sockets.size === 0)
      expect(yield* all(connections, server, ["fast"])).toEqual(["fast"])
      expect(server.accepted()).toBe(2)
    })
  )

  it.effect("no reply, with a test clock that runs ahead of the event loop", () =>
    Effect.gen(function* () {
      const server = yield* listen(silent)
      const connections = yield* connect({ attemptTimeout })
      const post = yield* Effect.forkChild(Effect.flip(connections.post(server.address, "get", "{}")))
      yield* until(() => server.requests.length === 1)
      const soon = setImmediate
      const late = vi
        .spyOn(globalThis, "setImmediate")
        .mockImplementation((callback, ...args) => soon(() => setTimeout(callback, 20, ...args)))
      yield* TestClock.adjust(attemptTimeout)
      expect(late).toHaveBeenCalled()
      late.mockRestore()
      expect((yield* Fiber.join(post)).reason).toBe("AttemptTimeout")
    })
  )

  it.effect("a late reply is ignored, and those behind it reach the right requests", () =>
    Effect.gen(function* () {
      const held: Array<() => void> = []
      const server = yield* listen((request, socket) => {
        if (request.connection === 1) held.push(() => socket.write(http(request.body)))
        else echo(request, socket)
      })
      const connections = yield* connect({ attemptTimeout })
      const early = yield* Effect.forkChild(all(connections, server, ["1", "2"]))
      yield* until(() => held.length === 2)
      yield* TestClock.adjust(attemptTimeout / 2)
      const later = yield* Effect.forkChild(all(connections, server, ["3", "4"]))
      yield* until(() => held.length === 4)
      yield* TestClock.adjust(late - attemptTimeout / 2)
      expect(yield* Fiber.join(early)).toEqual(["AttemptTimeout", "AttemptTimeout"])
      expect(yield* all(connections, server, ["5"])).toEqual(["5"])
      expect(server.accepted()).toBe(2)
      const answered = connections.replyCount?.(server.address) ?? 0
      held[0]?.()
      yield* until(() => (connections.replyCount?.(server.address) ?? 0) > answered)
      for (const answer of held.slice(1)) answer()
      expect(yield* Fiber.join(later)).toEqual(["3", "4"])
      // The retired connection is closed once no request waits on it.
      yield* until(() => server.sockets.size === 1)
      expect(yield* all(connections, server, ["6"])).toEqual(["6"])
      expect(server.accepted()).toBe(2)
    })
  )

  it.effect("requests behind a late one have their own time limits", () =>
    Effect.gen(function* () {
      const server = yield* listen(silent)
      const connections = yield* connect({ attemptTimeout })
      const first = yield* Effect.forkChild(all(connections, server, ["1"]))
      yield* until(() => server.requests.length === 1)
      yield* TestClock.adjust(attemptTimeout / 2)
      const second = yield* Effect.forkChild(all(connections, server, ["2"]))
      yield* until(() => server.requests.length === 2)
      yield* TestClock.adjust(late - attemptTimeout / 2)
      expect(yield* Fiber.join(first)).toEqual(["AttemptTimeout"])
      expect(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(second.pollUnsafe())))).toBe(true)
      expect(server.sockets.size).toBe(1)
      yield* TestClock.adjust(attemptTimeout / 2)
      expect(yield* Fiber.join(second)).toEqual(["AttemptTimeout"])
      yield* until(() => server.sockets.size === 0)
      expect(server.accepted()).toBe(1)
    })
  )

  it.effect("a late last reply: the requests behind it are sent again", () =>
    Effect.gen(function* () {
      const held: Array<() => void> = []
      const server = yield* listen((request, socket) => {
        if (request.connection > 1) echo(request, socket)
        else held.push(() => socket.end(http(request.body, closing)))
      })
      const connections = yield* connect({ attemptTimeout })
      const early = yield* Effect.forkChild(all(connections, server, ["1"]))
      yield* until(() => held.length === 1)
      yield* TestClock.adjust(attemptTimeout / 2)
      const later = yield* Effect.forkChild(all(connections, server, ["2", "3"]))
      yield* until(() => held.length === 3)
      yield* TestClock.adjust(late - attemptTimeout / 2)
      expect(yield* Fiber.join(early)).toEqual(["AttemptTimeout"])
      held[0]?.()
      expect(yield* Fiber.join(later)).toEqual(["2", "3"])
      expect(bodiesOf(server, 2)).toEqual(["2", "3"])
    })
  )

  it.effect("a request that was not sent in time is never sent", () =>
    Effect.gen(function* () {
      // The first reply closes, so that the second connection has one request in flight and the others wait.
      const server = yield* listen((request, socket) => {
        if (request.connection === 1) socket.end(http(request.body, closing))
        else if (request.connection > 2) echo(request, socket)
      })
      const connections = yield* connect({ attemptTimeout })
      expect(yield* all(connections, server, ["1"])).toEqual(["1"])
      const early = yield* Effect.forkChild(all(connections, server, ["2", "3", "4"], attemptTimeout))
      yield* until(() => server.requests.length === 2)
      yield* TestClock.adjust(attemptTimeout / 2)
      const later = yield* Effect.forkChild(all(connections, server, ["5", "6"]))
      yield* TestClock.adjust(late - attemptTimeout / 2)
      expect((yield* Fiber.join(early)).slice(1)).toEqual(["QueueTimeout", "QueueTimeout"])
      expect(yield* Fiber.join(later)).toEqual(["5", "6"])
      expect(server.requests.map(({ body }) => body)).toEqual(["1", "2", "5", "6"])
    })
  )

  it.effect("a connection that is not established in time", () =>
    Effect.gen(function* () {
      // It accepts, but never starts the TLS handshake.
      const server = yield* listen(silent)
      const connections = yield* connect({ attemptTimeout, protocol: "https" })
      const first = yield* Effect.forkChild(Effect.flip(connections.post(server.address, "get", "1")))
      yield* until(() => server.accepted() === 1)
      yield* TestClock.adjust(attemptTimeout / 2)
      const second = yield* Effect.forkChild(Effect.flip(connections.post(server.address, "get", "2")))
      yield* TestClock.adjust(late - attemptTimeout / 2)
      const fault = { reason: "ConnectTimeout", detail: "no connection in 1000 ms" }
      expect(yield* Fiber.join(first)).toEqual(fault)
      expect(yield* Fiber.join(second)).toEqual(fault)
      yield* until(() => server.sockets.size === 0)
    })
  )

  it.effect("a connection opened for a request that has already waited has its own time limit", () =>
    Effect.gen(function* () {
      const held: Array<() => void> = []
      const node = yield* listen(
        (request, socket) => {
          if (request.connection > 1) echo(request, socket)
          else held.push(() => socket.end(http(request.body, closing)))
        },
        { tls: { cert: pem("server.crt"), key: pem("server.key") } }
      )
      // The proxy before the node forwards the first connection at once, and the second one on demand.
      const through = (socket: Net.Socket) => {
        const onward = Net.connect(node.port, "127.0.0.1").on("error", () => socket.destroy())
        socket.pipe(onward).pipe(socket)
      }
      let second: Net.Socket | undefined
      const front = yield* listen(silent, {
        onConnection: (socket) => {
          socket.pause().removeAllListeners("data")
          if (front.accepted() === 1) through(socket)
          else second = socket
        }
      })
      const connections = yield* connect({ attemptTimeout, protocol: "https", tls: { ca: pem("ca.crt") } })
      const early = yield* Effect.forkChild(all(connections, front, ["1", "2"], attemptTimeout))
      yield* until(() => held.length === 2)
      yield* TestClock.adjust(900)
      held[0]?.()
      yield* until(() => second !== undefined)
      yield* TestClock.adjust(50)
      const later = yield* Effect.forkChild(all(connections, front, ["3"]))
      yield* TestClock.adjust(late - 950)
      expect(yield* Fiber.join(early)).toEqual(["1", "Deadline"])
      yield* TestClock.adjust(700)
      expect(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(later.pollUnsafe())))).toBe(true)
      if (second !== undefined) through(second)
      expect(yield* Fiber.join(later)).toEqual(["3"])
      // The request that timed out before the connection was established was not sent on it.
      expect(node.requests.map(({ body }) => body)).toEqual(["1", "2", "3"])
    })
  )

  it.effect("no timer while nothing is in flight", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (request.body !== "slow") echo(request, socket)
      })
      const connections = yield* connect({ attemptTimeout, idleTimeout: Number.POSITIVE_INFINITY })
      expect(yield* TestClock.sleeps).toEqual([])
      for (const body of ["fast", "slow"]) {
        const fiber = yield* Effect.forkChild(all(connections, server, [body]))
        yield* until(() => server.requests.at(-1)?.body === body)
        expect((yield* TestClock.sleeps).length).toBe(1)
        yield* TestClock.adjust(late)
        yield* Fiber.join(fiber)
        while ((yield* TestClock.sleeps).length > 0) {
          yield* TestClock.adjust(late)
          yield* until(() => true)
        }
        yield* TestClock.adjust("1 hour")
        expect(yield* TestClock.sleeps).toEqual([])
      }
    })
  )
})
