import { describe, expect, it } from "@effect/vitest"
import { Cause, Clock, Effect, Exit, Fiber, Layer } from "effect"
import { Client, type Fault, FetchTransport, GhostDB, GhostDBConfig, NodeServer, Transport } from "effect-ghostdb"
import { block } from "../../support/blocked.ts"
import * as Clocks from "../../support/Clocks.ts"
import { echo, http, listen, silent } from "../../support/RawServer.ts"
import * as TestClock from "../../support/TestClock.ts"
import { until } from "../../support/until.ts"

const attemptTimeout = 1000

const connect = (
  options: FetchTransport.FetchTransportOptions = {},
  settings: Partial<Transport.TransportSettings> = {}
) =>
  Effect.flatMap(Transport.Transport, ({ connect }) =>
    connect({ ...GhostDBConfig.defaults, attemptTimeout, ...settings })
  ).pipe(Effect.provide(FetchTransport.layerWith(options)))

const inMillis = (millis: number) => Effect.map(Clock.monotonicTimeNanos, (now) => Number(now) / 1e6 + millis)

describe("FetchTransport", () => {
  it.effect("sends `concurrency` requests at once; the others wait in order, and are not encoded yet", () =>
    Effect.gen(function* () {
      const held: Array<() => void> = []
      const server = yield* listen((request, socket) => void held.push(() => socket.write(http(request.body))))
      const { post } = yield* connect({ concurrency: 2 })
      const encoded: Array<string> = []
      const all = yield* Effect.forkChild(
        Effect.forEach(
          ["1", "2", "3", "4", "5"],
          (body) =>
            post(server.address, "get", () => {
              encoded.push(body)
              return body
            }),
          { concurrency: "unbounded" }
        )
      )
      yield* until(() => held.length === 2)
      expect(encoded).toEqual(["1", "2"])
      while (encoded.length < 5) {
        const before = encoded.length
        held.shift()?.()
        yield* until(() => encoded.length > before)
        expect(encoded.length).toBe(before + 1)
        yield* until(() => server.requests.length === encoded.length)
      }
      expect(encoded).toEqual(["1", "2", "3", "4", "5"])
      for (const answer of held) answer()
      expect((yield* Fiber.join(all)).map(({ body }) => body)).toEqual(encoded)
    })
  )

  it.effect("a ping does not wait for earlier requests", () =>
    Effect.gen(function* () {
      const server = yield* listen(silent)
      const { post } = yield* connect({ concurrency: 1 })
      for (const body of ["1", "2"]) yield* Effect.forkChild(post(server.address, "get", body))
      yield* until(() => server.requests.length === 1)
      yield* Effect.forkChild(post(server.address, "ping", "urgent", undefined, { urgent: true }))
      yield* until(() => server.requests.length === 2)
      expect(server.requests.map(({ body }) => body)).toEqual(["1", "urgent"])
    })
  )

  it.effect.each<[options: object, message: string]>([
    [{ concurrency: 0 }, "concurrency must be a whole number, 1 or more, not 0"],
    [{ concurrency: "6" }, 'concurrency must be a whole number, 1 or more, not "6"'],
    [{ fetch: "https://example.com" }, 'fetch must be a function, not "https://example.com"'],
    [{ connect: {} }, "connect must be a function, not an object"]
  ])("options %j are a defect: %s", ([options, message]) =>
    Effect.gen(function* () {
      const transport = yield* Effect.provide(Transport.Transport, FetchTransport.layerWith(options))
      const exit = yield* Effect.exit(transport.connect(GhostDBConfig.defaults))
      expect(Exit.isFailure(exit) && Cause.pretty(exit.cause)).toContain(message)
    })
  )

  it.effect("a request that has waited until its deadline is not sent, even if the one before it ends just then", () =>
    Effect.gen(function* () {
      const server = yield* listen(silent)
      const { post } = yield* connect({ concurrency: 1 }, { attemptTimeout: 60_000 })
      const encoded: Array<string> = []
      const encode = (body: string) => {
        encoded.push(body)
        return body
      }
      const failing = (body: string, deadline: number) =>
        Effect.flip(post(server.address, "get", () => encode(body), deadline))
      const end = yield* inMillis(2000)
      const first = yield* Effect.forkChild(failing("1", end))
      yield* until(() => server.requests.length === 1)
      const second = yield* Effect.forkChild(failing("2", end - 1500))
      const others = yield* Effect.forkChild(Effect.all([failing("3", end), failing("4", end)], { concurrency: 2 }))
      yield* TestClock.adjust(500)
      expect((yield* Fiber.join(second)).reason).toBe("QueueTimeout")
      yield* TestClock.adjust(1500)
      expect((yield* Fiber.join(first)).reason).toBe("Deadline")
      expect((yield* Fiber.join(others)).map(({ reason }) => reason)).toEqual(["QueueTimeout", "QueueTimeout"])
      expect(encoded).toEqual(["1"])
    })
  )

  it.effect("the deadline ends a request that cannot be interrupted, and frees its turn", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (request.body !== "lost") socket.write(http(request.body))
      })
      const { post } = yield* connect({ concurrency: 1 })
      const lost = post(server.address, "get", "lost", yield* inMillis(300))
      const fiber = yield* Effect.forkChild(Effect.uninterruptible(Effect.flip(lost)))
      yield* until(() => server.requests.length === 1)
      yield* TestClock.adjust(300)
      expect((yield* Fiber.join(fiber)).reason).toBe("Deadline")
      expect(yield* post(server.address, "get", "next")).toEqual({ status: 200, body: "next" })
    })
  )

  it.effect("an interrupted request gives its turn to the next, even if it was still waiting", () =>
    Effect.gen(function* () {
      const server = yield* listen((request, socket) => {
        if (request.body !== "lost") socket.write(http(request.body))
      })
      const { post } = yield* connect({ concurrency: 1 })
      const lost = yield* Effect.forkChild(post(server.address, "get", "lost"))
      yield* until(() => server.requests.length === 1)
      const waits = yield* Effect.forkChild(post(server.address, "get", "waits"))
      const next = yield* Effect.forkChild(post(server.address, "get", "next"))
      yield* Effect.yieldNow
      yield* Fiber.interrupt(waits)
      yield* Fiber.interrupt(lost)
      expect(yield* Fiber.join(next)).toEqual({ status: 200, body: "next" })
      expect(server.requests.map(({ body }) => body)).toEqual(["lost", "next"])
    })
  )

  it.effect("a body that throws is a defect, and a withheld one is not sent; both free their turn", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const { post } = yield* connect({ concurrency: 1 })
      const failing = post(server.address, "put", () => {
        throw new Error("no JSON")
      })
      const exit = yield* Effect.exit(failing)
      expect(Exit.isFailure(exit) && Cause.hasDies(exit.cause)).toBe(true)
      yield* post(server.address, "put", () => undefined)
      expect(server.requests).toEqual([])
      expect(yield* post(server.address, "put", "sent")).toEqual({ status: 200, body: "sent" })
    })
  )

  it.effect("releasing a node fails its requests in flight or waiting with Reset; later requests are served", () =>
    Effect.gen(function* () {
      let isClosed = false
      const server = yield* listen((request, socket) => {
        if (request.body === "again") socket.write(http(request.body))
        else socket.on("close", () => (isClosed = true))
      })
      const { post, release } = yield* connect({ concurrency: 1 })
      const both = yield* Effect.forkChild(
        Effect.forEach(["1", "2"], (body) => Effect.flip(post(server.address, "get", body)), {
          concurrency: "unbounded"
        })
      )
      yield* until(() => server.requests.length === 1)
      yield* release(server.address)
      expect((yield* Fiber.join(both)).map(({ reason }) => reason)).toEqual(["Reset", "Reset"])
      expect((yield* post(server.address, "get", "again")).body).toBe("again")
      yield* until(() => isClosed)
    })
  )

  it.live("a process that is blocked right after sending does not blame the node", () =>
    Effect.gen(function* () {
      const server = yield* listen(echo)
      const { post } = yield* connect({}, { attemptTimeout: 400 })
      const fiber = yield* Effect.forkChild(Effect.forEach(["1", "2"], (body) => post(server.address, "add", body)))
      yield* Effect.yieldNow
      block(600)
      expect((yield* Fiber.join(fiber)).map(({ body }) => body)).toEqual(["1", "2"])
      expect(server.requests.length).toBe(2)
    }).pipe(Effect.scoped)
  )

  it.effect("a custom fetch is used for every request", () =>
    Effect.gen(function* () {
      const urls: Array<string> = []
      const { post } = yield* connect({
        fetch: async (input) => {
          urls.push(String(input))
          return new Response("own")
        }
      })
      expect(yield* post("[::1]", "get", "{}")).toEqual({ status: 200, body: "own" })
      expect(urls).toEqual(["http://[::1]:7991/get"])
    })
  )

  it.effect.each<[message: string, fault: Fault]>([
    ["tcp connect error: Connection refused (os error 111)", { reason: "Refused", detail: "Connection refused" }],
    ["dns error: no such name", { reason: "UnknownHost", detail: "dns error" }],
    ["tcp connect error: No route to host", { reason: "Unreachable", detail: "No route to host" }],
    ["Network connection lost.", { reason: "Reset", detail: "fetch failed" }]
  ])("a runtime without error codes: %s", ([message, fault]) =>
    Effect.gen(function* () {
      const { post } = yield* connect({
        fetch: () => Promise.reject(new TypeError("fetch failed", { cause: new Error(message) }))
      })
      expect(yield* Effect.flip(post("node", "get", "{}"))).toEqual(fault)
    })
  )

  it.effect.each<[what: string, opened: () => Promise<unknown>, reason: Fault["reason"]]>([
    ["there is none", () => Promise.reject(new Error("cannot connect to the specified address")), "Unreachable"],
    ["it is refused", () => Promise.reject(new Error("connection refused")), "Refused"],
    ["there is one", () => Promise.resolve({}), "Reset"]
  ])("a runtime that does not report why fetch failed, but can open connections: %s", ([, opened, reason]) =>
    Effect.gen(function* () {
      const tried: Array<string> = []
      const { post } = yield* connect({
        fetch: () => Promise.reject(new Error("Network connection lost.")),
        connect: ({ hostname, port }) => {
          tried.push(`${hostname} ${port}`)
          return { opened: opened(), close: () => Promise.resolve() }
        }
      })
      expect((yield* Effect.flip(post("10.0.0.1", "get", "{}"))).reason).toBe(reason)
      expect(tried).toEqual(["10.0.0.1 7991"])
    })
  )

  it.effect("isolated callers: one that has gone leaves its turn to others", () =>
    Effect.gen(function* () {
      let now = 0
      const clock = yield* Clock.Clock
      // A request that a Worker has cancelled: neither its fetch nor its timer ever ends.
      const stopped = Clocks.make({
        wall: () => clock.currentTimeMillisUnsafe(),
        monotonic: () => BigInt(now) * 1_000_000n,
        sleep: () => Effect.never
      })
      const fetch: typeof globalThis.fetch = async (_, init) =>
        init?.body === "lost" ? new Promise(() => {}) : new Response("served")
      const { post } = yield* Effect.provideService(
        connect({ fetch, concurrency: 1, isolatesCallers: true }, { attemptTimeout }),
        Clock.Clock,
        stopped
      )
      yield* Effect.forkChild(post("node", "get", "lost", 5000))
      yield* Effect.yieldNow
      const waiting = yield* Effect.forkChild(post("node", "get", "waits", 60_000))
      yield* Effect.yieldNow
      now = 3 * attemptTimeout
      expect((yield* post("node", "get", "next", 60_000)).body).toBe("served")
      expect((yield* Fiber.join(waiting)).body).toBe("served")
    })
  )

  it.live("many more commands than may be in flight: all are served", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 3 })
      const nodes = servers.map(({ address }) => address)
      const keys = Array.from({ length: 200 }, (_, i) => `key:${i}`)
      const results = yield* Effect.forEach(keys, (key) => GhostDB.put(key, key, 60), {
        concurrency: "unbounded"
      }).pipe(
        Effect.provide(
          Layer.provide(
            Client.layer({ nodes, deadline: "60 seconds", attemptTimeout: "20 seconds" }),
            FetchTransport.layer
          )
        )
      )
      expect(new Set(results)).toEqual(new Set(["STORED"]))
    })
  )
})
