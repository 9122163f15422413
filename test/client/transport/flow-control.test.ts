import { execFile } from "node:child_process"
import * as Net from "node:net"
import { promisify } from "node:util"
import { describe, expect, it, vi } from "@effect/vitest"
import { Clock, Effect, Exit, Fiber, Option, Schedule } from "effect"
import { GhostDBConfig } from "effect-ghostdb"
import { withheld } from "../../../src/core/model/Wire.ts"
import { block, busy } from "../../support/blocked.ts"
import { all, closing, connect, numbers, outcome } from "../../support/posts.ts"
import { program } from "../../support/program.ts"
import { echo, http, listen, silent } from "../../support/RawServer.ts"
import * as TestClock from "../../support/TestClock.ts"
import { until } from "../../support/until.ts"

/** Replies that the test releases one by one, in the order of the requests. */
const byHand = () => {
  const held: Array<() => void> = []
  return {
    held,
    serve: (request: { body: string }, socket: Net.Socket) => void held.push(() => socket.write(http(request.body)))
  }
}

/** The time on the monotonic clock, this many milliseconds from now. */
const fromNow = (millis: number) => Effect.map(Clock.monotonicTimeNanos, (now) => Number(now) / 1e6 + millis)

const tally = (outcomes: ReadonlyArray<string>) => {
  const counts: Record<string, number> = {}
  for (const outcome of outcomes) counts[outcome] = (counts[outcome] ?? 0) + 1
  return counts
}

describe("more requests than a node takes at once", () => {
  it.effect("`pipelining` are in flight; the others wait in order, and are not encoded yet", () =>
    Effect.gen(function* () {
      const { held, serve } = byHand()
      const server = yield* listen(serve)
      const connections = yield* connect({ pipelining: 8 })
      const made: Array<string> = []
      const fiber = yield* Effect.forkChild(
        Effect.forEach(
          numbers(1, 50),
          (body) =>
            outcome(
              connections.post(server.address, "get", () => {
                made.push(body)
                return body
              })
            ),
          { concurrency: "unbounded" }
        )
      )
      yield* until(() => held.length === 8)
      expect(made).toEqual(numbers(1, 8))
      let answered = 0
      while (answered < 50) {
        expect(held.length - answered).toBeLessThanOrEqual(8)
        held[answered]?.()
        answered++
        yield* until(() => held.length > answered || answered === 50)
      }
      expect(yield* Fiber.join(fiber)).toEqual(numbers(1, 50))
      expect(server.requests.map(({ body }) => body)).toEqual(numbers(1, 50))
      expect(server.accepted()).toBe(1)
    })
  )

  it.effect("an urgent one is written before waiting ones", () =>
    Effect.gen(function* () {
      const { held, serve } = byHand()
      const server = yield* listen(serve)
      const connections = yield* connect({ pipelining: 1 })
      const fiber = yield* Effect.forkChild(all(connections, server, numbers(1, 5)))
      yield* until(() => held.length === 1)
      const urgent = yield* Effect.forkChild(
        outcome(connections.post(server.address, "ping", "urgent", undefined, { urgent: true }))
      )
      yield* Effect.yieldNow
      for (let i = 0; i < 6; i++) {
        yield* until(() => held.length > i)
        held[i]?.()
      }
      expect(yield* Fiber.join(urgent)).toBe("urgent")
      expect(yield* Fiber.join(fiber)).toEqual(numbers(1, 5))
      expect(server.requests.map(({ body }) => body)).toEqual(["1", "urgent", "2", "3", "4", "5"])
    })
  )

  it.live("a server that is slower than its clients: all are answered, with one request each", () =>
    Effect.gen(function* () {
      const { held, serve } = byHand()
      const server = yield* listen(serve)
      yield* Effect.sync(() => held.splice(0, 10).forEach((answer) => answer())).pipe(
        Effect.repeat(Schedule.spaced("10 millis")),
        Effect.forkScoped
      )
      const connections = yield* connect({ attemptTimeout: 500 })
      const bodies = numbers(1, 2000)
      expect(yield* all(connections, server, bodies, yield* fromNow(25_000))).toEqual(bodies)
      expect(server.requests.length).toBe(2000)
      expect(server.accepted()).toBe(1)
    })
  )

  it.effect("large and small requests do not starve each other", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => void socket.write(http(String(request.body.length))))
      const connections = yield* connect({ pipelining: 4 })
      const bodies = numbers(1, 40).map((number) => (Number(number) % 4 === 0 ? "x".repeat(1_000_000) : number))
      expect(yield* all(connections, server, bodies)).toEqual(bodies.map(({ length }) => String(length)))
      expect(server.requests.map(({ body }) => body.length)).toEqual(bodies.map(({ length }) => length))
    })
  )

  it.live("a node that stops reading: every command ends at its deadline, and few are encoded", () =>
    Effect.gen(function* () {
      const server = yield* listen(silent, { onConnection: (socket) => void socket.pause() })
      const connections = yield* connect({ attemptTimeout: 160 })
      let made = 0
      const value = "x".repeat(10_240)
      const deadline = yield* fromNow(1500)
      const ends = yield* Effect.forEach(
        numbers(1, 20_000),
        (number) =>
          outcome(
            connections.post(
              server.address,
              "put",
              () => {
                made++
                return number + value
              },
              deadline
            )
          ),
        { concurrency: "unbounded" }
      )
      const counts = tally(ends)
      expect(
        Object.keys(counts).filter((reason) => !/^(AttemptTimeout|QueueTimeout|Deadline|Overloaded)$/.test(reason))
      ).toEqual([])
      // Each attempt has a connection, whose buffers in the kernel take about 400 of these requests.
      expect(made).toBeLessThan(600 * server.accepted())
    })
  )
})

describe("the time limit of an attempt", () => {
  it.effect("starts when the request is written, and is extended while replies arrive", () =>
    Effect.gen(function* () {
      const { held, serve } = byHand()
      const server = yield* listen(serve)
      const connections = yield* connect({ attemptTimeout: 1000, pipelining: 2 })
      const fiber = yield* Effect.forkChild(all(connections, server, numbers(1, 6)))
      for (let i = 0; i < 6; i++) {
        yield* until(() => held.length > i)
        yield* TestClock.adjust(900)
        held[i]?.()
      }
      expect(yield* Fiber.join(fiber)).toEqual(numbers(1, 6))
      expect(server.requests.length).toBe(6)
    })
  )

  it.effect("a large reply that keeps arriving is not late, but one that trickles is", () =>
    Effect.gen(function* () {
      const parts: Array<() => void> = []
      const large = http("x".repeat(400_000))
      const server = yield* listen((request, socket) => {
        const size = request.body === "large" ? 100_000 : 10
        for (let at = 0; at < large.length; at += size) parts.push(() => socket.write(large.slice(at, at + size)))
      })
      const connections = yield* connect({ attemptTimeout: 1000 })
      const fiber = yield* Effect.forkChild(all(connections, server, ["large"]))
      yield* until(() => parts.length > 0)
      while (parts.length > 0) {
        const read = [...server.sockets].reduce((sum, socket) => sum + socket.bytesWritten, 0)
        parts.shift()?.()
        yield* until(() =>
          [...server.sockets].every((socket) => socket.bytesWritten > read && socket.writableLength === 0)
        )
        yield* TestClock.adjust(900)
      }
      expect((yield* Fiber.join(fiber))[0]?.length).toBe(400_000)
      const seen = connections.replyCount?.(server.address) ?? 0
      expect(seen).toBeGreaterThan(1)
      const drops = yield* Effect.forkChild(all(connections, server, ["drops"]))
      yield* until(() => parts.length > 0)
      for (let i = 0; i < 3; i++) {
        parts.shift()?.()
        yield* TestClock.adjust(500)
      }
      expect(yield* Fiber.join(drops)).toEqual(["AttemptTimeout"])
      expect(connections.replyCount?.(server.address)).toBe(seen)
    })
  )

  it.live("a blocked event loop is not blamed on the node", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect({ attemptTimeout: 200 })
      yield* all(connections, server, ["first"])
      for (let i = 0; i < 3; i++) {
        const fiber = yield* Effect.forkChild(all(connections, server, [`add ${i}`]))
        yield* Effect.yieldNow
        block(300)
        expect(yield* Fiber.join(fiber)).toEqual([`add ${i}`])
      }
      expect(server.requests.length).toBe(4)
      expect(server.accepted()).toBe(1)
    })
  )
})

describe("a process that is short of CPU time", () => {
  it.live("gives each attempt several turns of its event loop, however long they take", () =>
    Effect.gen(function* () {
      /** The server runs in the same process, and answers after this many turns. */
      const turns = 6
      const server = yield* listen((request, socket) => {
        const answer = (left: number): void => {
          if (left === 0) echo(request, socket)
          else setImmediate(() => answer(left - 1))
        }
        answer(turns)
      })
      const connections = yield* connect({ attemptTimeout: 200 })
      yield* all(connections, server, ["first"])
      yield* busy(50)
      for (const body of numbers(1, 3)) expect(yield* all(connections, server, [body])).toEqual([body])
      expect(server.accepted()).toBe(1)
      expect(server.requests.length).toBe(4)
    })
  )

  it.live("still finds a silent node late", () =>
    Effect.gen(function* () {
      const server = yield* listen(silent)
      const connections = yield* connect({ attemptTimeout: 160 })
      yield* busy(30)
      expect(yield* all(connections, server, ["lost"])).toEqual(["AttemptTimeout"])
    })
  )
})

describe("deadlines", () => {
  it.effect("in flight it is Deadline, in the queue QueueTimeout, even in an uninterruptible region", () =>
    Effect.gen(function* () {
      const server = yield* listen(silent)
      const connections = yield* connect({ attemptTimeout: 60_000, pipelining: 2 })
      const fiber = yield* Effect.forkChild(Effect.uninterruptible(all(connections, server, numbers(1, 4), 500)))
      yield* until(() => server.requests.length === 2)
      yield* TestClock.adjust(499)
      expect(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(fiber.pollUnsafe())))).toBe(true)
      yield* TestClock.adjust(1)
      expect(yield* Fiber.join(fiber)).toEqual(["Deadline", "Deadline", "QueueTimeout", "QueueTimeout"])
    })
  )

  it.effect("a later request with the earliest deadline", () =>
    Effect.gen(function* () {
      const server = yield* listen(silent)
      const connections = yield* connect({ attemptTimeout: 60_000 })
      const first = yield* Effect.forkChild(all(connections, server, ["1"], 50_000))
      yield* until(() => server.requests.length === 1)
      const second = yield* Effect.forkChild(all(connections, server, ["2"], 10))
      yield* until(() => server.requests.length === 2)
      yield* TestClock.adjust(20)
      expect(yield* Fiber.join(second)).toEqual(["Deadline"])
      yield* Fiber.interrupt(first)
    })
  )

  it.effect("a request past its deadline is not written", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const connections = yield* connect()
      yield* TestClock.adjust(1000)
      expect(yield* all(connections, server, ["late"], 999)).toEqual(["QueueTimeout"])
      expect(yield* all(connections, server, ["next"], 2000)).toEqual(["next"])
      expect(server.requests.map(({ body }) => body)).toEqual(["next"])
    })
  )
})

describe("requests that are not sent", () => {
  it.effect("those whose caller has gone before they are written", () =>
    Effect.gen(function* () {
      const { held, serve } = byHand()
      const server = yield* listen(serve)
      const connections = yield* connect({ pipelining: 1 })
      const connecting = yield* Effect.forkChild(connections.post(server.address, "put", "1"))
      yield* Effect.yieldNow
      yield* Fiber.interrupt(connecting)
      const inFlight = yield* Effect.forkChild(all(connections, server, ["2"]))
      yield* until(() => held.length === 1)
      const queued = yield* Effect.forkChild(connections.post(server.address, "put", "3"))
      yield* Effect.yieldNow
      yield* Fiber.interrupt(queued)
      const last = yield* Effect.forkChild(all(connections, server, ["4"]))
      yield* Effect.yieldNow
      held[0]?.()
      yield* until(() => held.length === 2)
      held[1]?.()
      expect(yield* Fiber.join(inFlight)).toEqual(["2"])
      expect(yield* Fiber.join(last)).toEqual(["4"])
      expect(server.requests.map(({ body }) => body)).toEqual(["2", "4"])
    })
  )

  it.effect("one whose caller was interrupted and still runs finalizers, whose own requests are sent", () =>
    Effect.gen(function* () {
      const { held, serve } = byHand()
      const server = yield* listen(serve)
      const { post } = yield* connect({ pipelining: 1 })
      const first = yield* Effect.forkChild(post(server.address, "put", "first"))
      yield* until(() => held.length === 1)
      const interrupted = yield* post(server.address, "put", "gone").pipe(
        Effect.onInterrupt(() => Effect.ignore(post(server.address, "delete", "finalizer"))),
        Effect.forkChild
      )
      yield* Effect.yieldNow
      const interruption = yield* Effect.forkChild(
        Effect.andThen(Fiber.interrupt(interrupted), Fiber.await(interrupted))
      )
      const uninterruptible = yield* Effect.forkChild(Effect.uninterruptible(post(server.address, "put", "kept")))
      yield* Effect.yieldNow
      const second = yield* Effect.forkChild(
        Effect.andThen(Fiber.interrupt(uninterruptible), Fiber.await(uninterruptible))
      )
      for (let i = 0; i < 3; i++) {
        yield* until(() => held.length > i)
        held[i]?.()
      }
      yield* Effect.all([Fiber.join(first), Fiber.join(interruption), Fiber.join(second)])
      expect(server.requests.map(({ body }) => body).sort()).toEqual(["finalizer", "first", "kept"])
    })
  )

  it.effect("a body that is withheld, and one that throws", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const { post } = yield* connect()
      expect(yield* post(server.address, "put", () => undefined)).toBe(withheld)
      const error = new Error("no text")
      const exit = yield* Effect.exit(
        post(server.address, "put", () => {
          throw error
        })
      )
      expect(exit).toEqual(Exit.die(error))
      expect(yield* post(server.address, "put", () => "text")).toEqual({ status: 200, body: "text" })
      expect(server.requests.length).toBe(1)
    })
  )
})

describe("a server that limits the requests of a connection", () => {
  it.effect("it announces the last reply: each request is processed once, and few are written twice", () =>
    Effect.gen(function* () {
      const counts = new Map<number, number>()
      let processed = 0
      const server = yield* listen(({ body, connection }, socket) => {
        const count = (counts.get(connection) ?? 0) + 1
        counts.set(connection, count)
        if (count > 10) return
        processed++
        if (count === 10) socket.end(http(body, closing))
        else socket.write(http(body))
      })
      const connections = yield* connect()
      const bodies = numbers(1, 500)
      expect(yield* all(connections, server, bodies)).toEqual(bodies)
      expect(processed).toBe(500)
      expect(server.requests.length).toBeLessThanOrEqual(500 + GhostDBConfig.defaults.pipelining)
    })
  )

  it.effect("it closes unannounced in mid-pipeline: the limit is learned from the first time", () =>
    Effect.gen(function* () {
      const counts = new Map<number, number>()
      const server = yield* listen(({ body, connection }, socket) => {
        const count = (counts.get(connection) ?? 0) + 1
        counts.set(connection, count)
        if (count === 100) socket.end(http(body))
        else if (count < 100) socket.write(http(body))
      })
      const connections = yield* connect()
      const ends = tally(yield* all(connections, server, numbers(1, 1000)))
      expect(ends.Reset).toBeLessThanOrEqual(GhostDBConfig.defaults.pipelining)
      const bodies = numbers(1001, 2000)
      expect(yield* all(connections, server, bodies)).toEqual(bodies)
      expect([...counts.values()].slice(1).every((count) => count <= 100)).toBe(true)
    })
  )

  it.live("a limit inferred by coincidence is forgotten", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (request.connection === 1 && server.requests.length === 3) socket.resetAndDestroy()
        else if (request.connection > 1 || server.requests.length < 3) echo(request, socket)
      })
      const connections = yield* connect()
      expect((yield* all(connections, server, numbers(1, 5))).slice(2)).toEqual(Array(3).fill("Reset"))
      const bodies = numbers(1, 1000)
      expect(yield* all(connections, server, bodies)).toEqual(bodies)
      expect(server.accepted()).toBeLessThan(10)
      yield* until(() => server.sockets.size <= 1)
    })
  )
})

describe("the process and its system", () => {
  it("out of file descriptors is Overloaded, which says nothing about the node", async () => {
    const { stdout } = await promisify(execFile)(
      "sh",
      ["-c", 'ulimit -n 256; exec "$0" "$1"', process.execPath, program("out-of-descriptors")],
      {
        timeout: 110_000
      }
    )
    expect(stdout.trim()).toBe("Overloaded EMFILE, then answered")
  })

  it.effect("the system probes idle connections", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const spy = yield* Effect.acquireRelease(
        Effect.sync(() => vi.spyOn(Net.Socket.prototype, "setKeepAlive")),
        (spy) => Effect.sync(() => spy.mockRestore())
      )
      const connections = yield* connect()
      yield* all(connections, server, ["1"])
      expect(spy.mock.calls).toContainEqual([true, 30_000])
    })
  )
})
