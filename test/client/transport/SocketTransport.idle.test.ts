import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { GhostDBConfig, SocketTransport, Transport } from "effect-ghostdb"
import { all, numbers } from "../../support/posts.ts"
import { echo, http, listen } from "../../support/RawServer.ts"
import * as TestClock from "../../support/TestClock.ts"
import { until } from "../../support/until.ts"

/** After `attemptTimeout` and the delay of the check. */
const late = 1100

describe("idleTimeout", () => {
  const idleTimeout = 10_000
  /** Connections with these settings, and the node of each lost one. */
  const watched = (settings: Partial<Transport.TransportSettings> = {}) =>
    Effect.gen(function* () {
      const lost: Array<string> = []
      const { connect } = yield* Effect.provide(Transport.Transport, SocketTransport.layer)
      const connections = yield* connect({ ...GhostDBConfig.defaults, idleTimeout, ...settings }, (node) => {
        lost.push(node)
      })
      return { connections, lost }
    })

  it.effect("closes connections unused for that long; the next request opens a new one, and succeeds", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const { connections, lost } = yield* watched({ connections: 2 })
      expect(yield* all(connections, server, numbers(1, 10))).toEqual(numbers(1, 10))
      expect(server.accepted()).toBe(2)
      yield* TestClock.adjust(idleTimeout - 1)
      expect(server.sockets.size).toBe(2)
      expect(lost).toEqual([])
      yield* TestClock.adjust(1)
      yield* until(() => server.sockets.size === 0)
      expect(lost).toEqual([server.address, server.address])
      for (let i = 1; i <= 3; i++) {
        expect(yield* all(connections, server, ["next"])).toEqual(["next"])
        expect(server.accepted()).toBe(2 + i)
        yield* TestClock.adjust(2 * idleTimeout)
        yield* until(() => server.sockets.size === 0)
      }
    })
  )

  it.effect("occasional requests keep only the connection that they use", () =>
    Effect.gen(function* () {
      const [one, other] = [yield* listen(echo), yield* listen(echo)]
      const { connections, lost } = yield* watched()
      yield* all(connections, other, ["once"])
      for (let i = 0; i < 30; i++) {
        yield* all(connections, one, ["again"])
        yield* TestClock.adjust(idleTimeout * 0.7)
      }
      expect(one.accepted()).toBe(1)
      yield* until(() => other.sockets.size === 0)
      expect(one.sockets.size).toBe(1)
      expect(lost).toEqual([other.address])
    })
  )

  it.effect("a connection that waits for a reply counts as used, however long that takes", () =>
    Effect.gen(function* () {
      const held: Array<() => void> = []
      const server = yield* listen((request, socket) => {
        held.push(() => socket.write(http(request.body)))
      })
      const { connections, lost } = yield* watched({ attemptTimeout: 20 * idleTimeout })
      const slow = yield* Effect.forkChild(all(connections, server, ["slow"]))
      yield* until(() => held.length === 1)
      yield* TestClock.adjust(10 * idleTimeout)
      expect(lost).toEqual([])
      for (const answer of held) answer()
      expect(yield* Fiber.join(slow)).toEqual(["slow"])
      yield* TestClock.adjust(2 * idleTimeout)
      yield* until(() => server.sockets.size === 0)
    })
  )

  it.effect("one timer for all connections, and no timer without connections", () =>
    Effect.gen(function* () {
      const servers = [yield* listen(echo), yield* listen(echo), yield* listen(echo)]
      const { connections } = yield* watched()
      expect((yield* TestClock.sleeps).length).toBe(0)
      for (const server of servers) yield* all(connections, server, ["1"])
      // That of the attempts ends by itself.
      yield* TestClock.adjust(late)
      yield* until(() => true)
      expect((yield* TestClock.sleeps).length).toBe(1)
      yield* TestClock.adjust(idleTimeout)
      for (const server of servers) yield* until(() => server.sockets.size === 0)
      expect((yield* TestClock.sleeps).length).toBe(0)
    })
  )

  it.effect("infinite: connections stay open", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const { connections, lost } = yield* watched({ idleTimeout: Number.POSITIVE_INFINITY })
      yield* all(connections, server, ["1"])
      yield* TestClock.adjust("365 days")
      expect(yield* all(connections, server, ["2"])).toEqual(["2"])
      expect(server.accepted()).toBe(1)
      expect(lost).toEqual([])
    })
  )
})
