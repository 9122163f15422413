/** Requests and replies that take long, or never end, and the requests behind them. */
import * as Net from "node:net"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, Layer } from "effect"
import { FetchHttpClient } from "effect/http"
import { FetchTransport, GhostDBConfig, HttpClientTransport, Transport } from "effect-ghostdb"
import { withCaller } from "../../../src/core/runtime/Fibers.ts"
import { inTime } from "../../support/inTime.ts"
import { listening } from "../../support/listening.ts"
import { all, connect, outcome } from "../../support/posts.ts"
import { echo, http, listen } from "../../support/RawServer.ts"
import * as TestClock from "../../support/TestClock.ts"
import { until } from "../../support/until.ts"

const attemptTimeout = 1000
const part = "x".repeat(64 * 1024)

/** After `attemptTimeout` and the delay of the check. */
const late = 1100

describe("over sockets", () => {
  /**
   * A server that begins a long reply to the body "long", and answers all others. `write` sends the next part of it.
   */
  const scene = Effect.gen(function* () {
    const writes: Array<(text: string) => void> = []
    const server = yield* listen((request, socket) => {
      if (request.body !== "long") return echo(request, socket)
      socket.write(`HTTP/1.1 200 OK\r\nContent-Length: ${20 * part.length}\r\n\r\n`)
      writes.push((text) => socket.write(text))
    })
    const connections = yield* connect({ attemptTimeout })
    const replies = () => connections.replyCount?.(server.address) ?? 0
    /** Lets a part arrive, and then some time pass. */
    const arrive = (millis: number) =>
      Effect.suspend(() => {
        const before = replies()
        writes[0]?.(part)
        return Effect.andThen(
          until(() => replies() > before),
          TestClock.adjust(millis)
        )
      })
    const post = (body: string, deadline?: number) => outcome(connections.post(server.address, "get", body, deadline))
    return { server, connections, writes, arrive, post }
  })

  it.effect("a long one may take until its deadline", () =>
    Effect.gen(function* () {
      const { arrive, post, writes } = yield* scene
      const long = yield* Effect.forkChild(post("long", 60_000))
      yield* until(() => writes.length === 1)
      for (let i = 0; i < 19; i++) yield* arrive(0.9 * attemptTimeout)
      writes[0]?.(part)
      assert.strictEqual((yield* Fiber.join(long)).length, 20 * part.length)
    })
  )

  it.effect("one that does not end by then has timed out, and frees the way for those behind it", () =>
    Effect.gen(function* () {
      const { arrive, connections, post, server, writes } = yield* scene
      const long = yield* Effect.forkChild(post("long", 3000))
      yield* until(() => writes.length === 1)
      const behind = yield* Effect.forkChild(post("behind", 60_000))
      yield* until(() => server.requests.length === 2)
      for (let i = 0; i < 4; i++) yield* arrive(800)
      assert.strictEqual(yield* Fiber.join(long), "AttemptTimeout")
      assert.strictEqual(yield* Fiber.join(behind), "AttemptTimeout")
      assert.deepStrictEqual(yield* all(connections, server, ["next"]), ["next"])
    }).pipe(Effect.timeout("1 hour"))
  )

  it.effect("a long reply whose caller was interrupted delays the requests behind it by one attempt at most", () =>
    Effect.gen(function* () {
      const { arrive, connections, post, server, writes } = yield* scene
      const long = yield* Effect.forkChild(post("long"))
      yield* until(() => writes.length === 1)
      yield* arrive(10)
      yield* Fiber.interrupt(long)
      const behind = yield* Effect.forkChild(post("behind"))
      yield* until(() => server.requests.length === 2)
      // The parts still arrive, and are no replies.
      for (let i = 0; i < 2; i++) {
        writes[0]?.(part)
        yield* TestClock.adjust(late / 2)
      }
      assert.strictEqual(yield* Fiber.join(behind), "AttemptTimeout")
      assert.deepStrictEqual(yield* all(connections, server, ["next"]), ["next"])
    })
  )

  it.effect.each([
    ["is not reported while it arrives", true, []],
    ["is reported if it stops", false, ["AttemptTimeout"]]
  ] as const)("a long reply whose caller was interrupted %s", ([, goesOn, expected]) =>
    Effect.gen(function* () {
      const { arrive, connections, post, server, writes } = yield* scene
      const reported: Array<unknown> = []
      const exchange = connections.reporting!.to((_, outcome) => reported.push("reason" in outcome && outcome.reason))
      const request = { body: () => "long", onReply: () => Effect.void, onFault: () => Effect.void }
      const long = yield* Effect.forkChild(
        withCaller((_, caller) => exchange(server.address, "get", request, 60_000, caller))
      )
      yield* until(() => writes.length === 1)
      yield* Effect.andThen(arrive(10), Effect.andThen(Fiber.interrupt(long), Fiber.await(long)))
      const parts = Effect.forever(
        Effect.delay(
          Effect.sync(() => goesOn && writes[0]?.(part)),
          200
        )
      )
      assert.strictEqual(yield* inTime(Effect.raceFirst(post("behind"), parts)), "AttemptTimeout")
      assert.deepStrictEqual<unknown>(reported, expected)
    })
  )
})

/** Answers the requests of a connection in their order, and one that begins with "never" not at all. */
const partial = Effect.suspend(() => {
  const stuck = new Set<number>()
  return listen((request, socket) => {
    if (request.body.startsWith("never")) stuck.add(request.connection)
    if (!stuck.has(request.connection)) echo(request, socket)
  })
})

describe("a long request", () => {
  it.effect("may take longer than an attempt while the node reads it", () =>
    Effect.gen(function* () {
      /** More than the buffers of both sides hold: each step has to be written while it is read. */
      const step = 16 * 1024 * 1024
      let read = 0
      let wanted = 0
      const sockets = new Set<Net.Socket>()
      const server = Net.createServer((socket) => {
        sockets.add(socket)
        socket.on("error", () => undefined)
        socket.on("data", (chunk) => {
          // The head is not counted.
          read += read === 0 ? chunk.length - chunk.indexOf("\r\n\r\n") - 4 : chunk.length
          if (read >= 3 * step) socket.write(http("done"))
          else if (read >= wanted) socket.pause()
        })
      })
      const port = yield* listening(server, "127.0.0.1", () => {
        for (const socket of sockets) socket.destroy()
      })
      const { post } = yield* connect({ attemptTimeout })
      const put = yield* Effect.forkChild(outcome(post(`127.0.0.1:${port}`, "put", new Uint8Array(3 * step), 60_000)))
      for (wanted = step; wanted <= 3 * step; wanted += step) {
        for (const socket of sockets) socket.resume()
        yield* until(() => read >= wanted)
        yield* TestClock.adjust(0.9 * attemptTimeout)
      }
      assert.strictEqual(yield* Fiber.join(put), "done")
    })
  )
})

describe("a node that answers some requests and never others", () => {
  it.effect("after the first time, those without an answer hold up no others", () =>
    Effect.gen(function* () {
      const server = yield* partial
      const connections = yield* connect({ attemptTimeout })
      const first = yield* Effect.forkChild(all(connections, server, ["never", "behind"]))
      yield* until(() => server.requests.length === 2)
      yield* TestClock.adjust(late)
      assert.deepStrictEqual(yield* Fiber.join(first), ["AttemptTimeout", "AttemptTimeout"])
      for (let i = 0; i < 5; i++) {
        yield* Effect.forkChild(all(connections, server, [`never ${i}`]))
        yield* until(() => server.requests.some(({ body }) => body === `never ${i}`))
        // Time stands still.
        assert.deepStrictEqual(yield* all(connections, server, [`${i}`]), [`${i}`])
      }
    })
  )

  it.effect("later there is one connection again", () =>
    Effect.gen(function* () {
      const server = yield* partial
      const connections = yield* connect({ attemptTimeout })
      const first = yield* Effect.forkChild(all(connections, server, ["never", "behind"]))
      yield* until(() => server.requests.length === 2)
      yield* TestClock.adjust(late)
      yield* Fiber.join(first)
      yield* all(connections, server, ["1", "2", "3", "4"])
      assert.isAbove(server.sockets.size, 1)
      yield* TestClock.adjust(20 * attemptTimeout)
      yield* all(connections, server, ["5"])
      yield* TestClock.adjust(attemptTimeout)
      yield* all(connections, server, ["6"])
      yield* TestClock.adjust(attemptTimeout)
      yield* until(() => server.sockets.size === 1)
      assert.deepStrictEqual(yield* all(connections, server, ["7", "8"]), ["7", "8"])
    })
  )
})

/** A `fetch` whose reply has so many parts, each `millis` after the last one has been read. */
const slowly =
  (parts: number, millis: number, advance: (millis: number) => Promise<void>): typeof globalThis.fetch =>
  async () => {
    let sent = 0
    const body = new ReadableStream<Uint8Array>(
      {
        pull: async (controller) => {
          if (sent > 0) await advance(millis)
          if (sent++ === parts) controller.close()
          else controller.enqueue(new TextEncoder().encode(part))
        }
      },
      { highWaterMark: 0 }
    )
    return new Response(body, { headers: { "content-length": String(parts * part.length) } })
  }

const overFetch = {
  fetch: (fetch: typeof globalThis.fetch) => FetchTransport.layerWith({ fetch }),
  "an HttpClient": (fetch: typeof globalThis.fetch) =>
    HttpClientTransport.layer.pipe(
      Layer.provide(FetchHttpClient.layer),
      Layer.provide(Layer.succeed(FetchHttpClient.Fetch, fetch))
    )
}

for (const [name, layerOf] of Object.entries(overFetch)) {
  describe(`over ${name}`, () => {
    const post = (parts: number, deadline: number) =>
      Effect.gen(function* () {
        const runtime = yield* Effect.context<never>()
        const advance = (millis: number) =>
          Effect.runPromise(Effect.provide(TestClock.adjust(millis), runtime)).then(
            // Timers end requests a turn later.
            () => new Promise<void>((resolve) => setTimeout(resolve, 1))
          )
        const { post } = yield* Effect.flatMap(Transport.Transport, ({ connect }) =>
          connect({ ...GhostDBConfig.defaults, attemptTimeout })
        ).pipe(Effect.provide(layerOf(slowly(parts, 0.9 * attemptTimeout, advance))))
        return yield* outcome(post("10.0.0.1", "get", "{}", deadline))
      })

    it.effect("a long one may take until its deadline", () =>
      Effect.gen(function* () {
        assert.strictEqual((yield* post(10, 60_000)).length, 10 * part.length)
      })
    )

    it.effect("one that does not end by then has timed out", () =>
      Effect.gen(function* () {
        assert.strictEqual(yield* post(1000, 5000), "AttemptTimeout")
      })
    )
  })
}
