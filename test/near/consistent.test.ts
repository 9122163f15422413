/** A consistent near cache on a node in memory. `test/redis/tracking/consistent.test.ts` has what needs Redis. */
import { createServer, get, type IncomingMessage } from "node:http"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { describe, expect, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Latch, Layer, Option, Queue, Schema, SchemaGetter, Stream } from "effect"
import { HttpRouter, HttpServer, HttpServerRequest, HttpServerResponse } from "effect/http"
import { GhostDB, type GhostDBService, GhostDBTest, Invalidations, NearCache, TestCluster } from "effect-ghostdb"
import { start, within } from "../cache/table-driven/scenes.ts"
import { table } from "../cache/table-driven/table.ts"
import { all as concurrently, settle } from "../support/cache.ts"
import { inProcess } from "../support/clusters.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"
import { consistent, onConfirmations, price, prices, twoProcesses, withPrice } from "./confirming.ts"
import { type NearOptions, nearCacheOn, noAnswer } from "./processes.ts"
import { type Call, distinct, writers } from "./writers.ts"

const { together } = NearCache

/** Serves a handler behind `together`, and gives its address. */
const serve = Effect.fnUntraced(function* (
  handler: Effect.Effect<HttpServerResponse.HttpServerResponse, never, HttpServerRequest.HttpServerRequest>
) {
  const server = HttpRouter.serve(HttpRouter.add("GET", "/", handler), {
    middleware: together,
    disableLogger: true,
    disableListenLog: true
  }).pipe(Layer.provideMerge(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: 0 })))
  return yield* Effect.provide(HttpServer.addressFormattedWith(Effect.succeed), yield* Layer.build(server))
})

const textOf = (url: string) => Effect.promise(async () => (await fetch(url)).text())

describe("another process's write", () => {
  const rule = table(writers, recorder().layer)
  const around = (read: (way: (typeof writers)["clear"]) => Call<unknown>, options?: NearOptions) =>
    Effect.fnUntraced(function* (way: (typeof writers)["clear"]) {
      const { reader, writer } = yield* twoProcesses(options)
      yield* writer(way.fill)
      // The first confirmation reports the fill, and drops what was read before it.
      const [, , before] = yield* reader(Effect.all([read(way), read(way), read(way)]))
      yield* writer(way.write)
      return [before, yield* reader(read(way))]
    })
  const gives = ["old", "ended"]

  rule(
    "is seen by the next read",
    { gives },
    around(({ state }) => state)
  )
  rule(
    "is seen by the next batch",
    { ways: distinct, gives },
    around(({ stateInBatch }) => stateInBatch)
  )
  rule(
    "is seen by the next request",
    { ways: distinct, gives },
    around(({ state }) => together(state))
  )
  rule(
    "is missed without the option",
    { ways: ["plain put", "expireTags"], gives: ["old", "old"] },
    around(({ state }) => state, { ...consistent, consistent: false })
  )

  rule("is seen although an earlier read is in flight", { ways: distinct, gives: "ended" }, (way) =>
    Effect.gen(function* () {
      const { network, reader, writer } = yield* twoProcesses()
      yield* writer(way.fill)
      // Only confirmed reads share requests, and a read of a held key waits for a confirmation.
      const confirmed = GhostDB.get("held")
      yield* reader(Effect.all([confirmed, confirmed]))
      const request = reader(together(Effect.andThen(confirmed, way.state)))
      const earlier = yield* network.inFlight(request)
      yield* writer(way.write)
      const later = yield* start(request)
      return yield* Effect.andThen(earlier.finish, Fiber.join(later))
    })
  )

  it.effect("is seen behind more writes than one reply holds", () =>
    Effect.gen(function* () {
      const { raise, reader, writer } = yield* withPrice()
      for (let at = 0; at < 12; at++) yield* writer(GhostDB.put(`${at % 2}`.padEnd(9000, "x"), 1))
      yield* raise
      expect(yield* reader(price)).toBe(2)
    })
  )

  it.effect("is seen through a wrapper, and above another near cache", () =>
    Effect.gen(function* () {
      const { near, raise } = yield* withPrice({})
      const above = yield* nearCacheOn(near.db, consistent)
      const wrapped = yield* nearCacheOn({ ...near.db, get: (key) => near.db.get(key) }, consistent)
      const reads = Effect.all([above.run(price), wrapped.run(price)])
      expect(yield* Effect.andThen(reads, reads)).toEqual([1, 1])
      yield* raise
      expect(yield* reads).toEqual([2, 2])
    })
  )

  it.effect("is seen above another near cache that is above a wrapper", () =>
    Effect.gen(function* () {
      const { network, raise } = yield* withPrice()
      const lower = yield* nearCacheOn({ ...network.db, get: (key) => network.db.get(key) }, {})
      const { run } = yield* nearCacheOn(lower.db, consistent)
      expect(yield* run(Effect.all([price, price]))).toEqual([1, 1])
      yield* raise
      expect(yield* run(price)).toBe(2)
    })
  )

  it.effect("is seen on each of several nodes, while they leave and return in turn", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const near = yield* nearCacheOn(yield* cluster.client(), consistent)
      const keys = Array.from({ length: 10 }, (_, at) => `key ${at * 7919}`)
      const expectNewValues = Effect.gen(function* () {
        const { hits } = yield* near.stats
        for (const [value, key] of [...keys, ...keys].entries()) {
          yield* GhostDB.put(key, value)
          const reads = yield* Effect.forEach([key, key, key], (key) => near.db.get(key))
          expect(reads.map(Option.getOrNull)).toEqual([value, value, value])
        }
        expect((yield* near.stats).hits - hits).toBeGreaterThanOrEqual(20)
      })
      const untilNoticed = Effect.replicateEffect(Effect.andThen(TestClock.adjust(500), settle), 6)
      yield* expectNewValues
      for (const node of ["node-3", "node-1"]) {
        yield* Effect.all([cluster.stop(node), untilNoticed, expectNewValues])
        yield* Effect.all([cluster.start(node, { keep: true }), untilNoticed, expectNewValues])
      }
    }).pipe(Effect.provide([TestCluster.layer({ nodes: 3 }), recorder().layer]))
  )

  it.effect("is seen by each near cache of a channel, whichever of them asks, also after one has closed", () =>
    Effect.gen(function* () {
      const { network, writer } = yield* twoProcesses()
      const invalidations = yield* inProcess(network.db)(Invalidations.throughNodes)
      const another = nearCacheOn(network.db, { invalidations, consistent: true })
      const caches = yield* Effect.all([another, another])
      yield* Effect.scoped(another)
      for (const value of [1, 2, 3]) {
        yield* writer(prices.put("tea", value))
        for (const { run } of caches.reverse()) expect(yield* run(Effect.all([price, price]))).toEqual([value, value])
      }
      for (const { stats } of caches) expect((yield* stats).hits).toBeGreaterThan(0)
    })
  )
})

it.effect("a slow read of one key does not load what a later caller has stored meanwhile", () =>
  Effect.gen(function* () {
    const { network, reader } = yield* twoProcesses()
    const slow = yield* network.inFlight(reader(prices.getOrElse("tea", Effect.succeed(1))))
    yield* reader(prices.getOrElse("tea", Effect.succeed(2)))
    expect(yield* slow.finish).toBe(2)
  })
)

it.effect("nor does a batch that has waited for the slow lookup of another key", () =>
  Effect.gen(function* () {
    const { network, reader } = yield* twoProcesses()
    const batch = prices.getOrElseMany(["tea", "coffee"], (keys) =>
      Effect.succeed(keys.map((key) => [key, 1] as const))
    )
    const slow = yield* network.inFlight(reader(Effect.all([price, batch], concurrently)), "price:tea")
    yield* Effect.andThen(settle, reader(prices.getOrElse("coffee", Effect.succeed(2))))
    expect((yield* slow.finish)[1].get("coffee")).toBe(2)
  })
)

describe("round trips", () => {
  const five = Effect.all([price, price, price, price, price])
  const two = Effect.all([price, prices.get("tea")], concurrently)

  it.effect.each([
    ["five reads", five, 5],
    ["five reads together", together(five), 1],
    ["concurrent reads", two, 1],
    ["a concurrent step in a request", together(Effect.all([price, two, price])), 3],
    ["a timeout around a request", Effect.timeout(together(five), "1 second"), 1],
    ["a timeout inside a request", together(Effect.timeout(five, "1 second")), 5],
    ["a request that writes", together(Effect.all([five, GhostDB.put("other", 1), five])), 2],
    ["a request that waits", together(Effect.all([five, settle, five])), 2],
    ["a request in a request", together(Effect.all([together(five), five])), 1],
    ["a request with a fork that goes on", together(Effect.andThen(Effect.forkChild(Effect.never), five)), 1],
    ["a write", prices.put("coffee", 1), 0]
  ] as const)("%s", ([name, effect, confirmations]) =>
    Effect.gen(function* () {
      const sent = yield* (yield* withPrice()).requestsOf(effect)
      expect(sent).toEqual({ confirmations, gets: name === "a write" ? sent.gets : 0 })
    })
  )

  it.effect("a wrapper reads a batch in forks, but the request around it keeps its confirmation", () =>
    Effect.gen(function* () {
      const { near, requestsOf } = yield* withPrice()
      const wrapper: GhostDBService = { ...near.db, get: (key) => near.db.get(key) }
      const batch = Effect.provideService(GhostDB.getMany(["a", "b"]), GhostDB, wrapper)
      yield* near.run(Effect.all([GhostDB.put("a", 1), GhostDB.put("b", 1), batch, batch, batch]))
      const request = together(Effect.all([price, batch, price, batch, price]))
      expect(yield* requestsOf(request)).toEqual({ confirmations: 3, gets: 0 })
    })
  )

  it.effect("five reads behind the middleware of an HTTP server, which sees each earlier write", () =>
    Effect.gen(function* () {
      const { raise, reader, requestsOf } = yield* withPrice()
      const url = yield* serve(Effect.map(Effect.orDie(reader(five)), (read) => HttpServerResponse.text(read.join(""))))
      expect(yield* requestsOf(textOf(url))).toEqual({ confirmations: 1, gets: 0 })
      expect(yield* Effect.andThen(raise, textOf(url))).toBe("22222")
    })
  )

  it.effect("a request whose first read needs the node gets its confirmation meanwhile", () =>
    Effect.gen(function* () {
      const { network, reader, requestsOf } = yield* withPrice()
      expect(yield* requestsOf(GhostDB.get("new"))).toEqual({ confirmations: 0, gets: 1 })
      const rest = network.during(
        onConfirmations(() => Effect.never),
        five
      )
      const request = yield* network.inFlight(reader(together(Effect.andThen(GhostDB.get("newer"), rest))), "newer")
      expect(yield* Effect.andThen(settle, request.finish)).toEqual([1, 1, 1, 1, 1])
    })
  )
})

describe("the confirmation beside a fill", () => {
  const miss = (load: Call<unknown>, key = "new") => prices.getOrElse(key, Effect.as(load, 0))

  it.effect("spares the request's next read its round trip", () =>
    Effect.gen(function* () {
      const { network, reader } = yield* withPrice()
      const next = network.during(
        onConfirmations(() => Effect.never),
        price
      )
      const request = yield* network.heldUp(
        (wait) => (send, command) => (command === "put" ? Effect.tap(send, () => wait) : send),
        reader(together(Effect.andThen(miss(Effect.void), next)))
      )
      expect(yield* within(0, request.finish)).toBe(1)
    })
  )

  it.effect.each(["load", "encoding"])("covers a write that the %s has waited for", (step) =>
    Effect.gen(function* () {
      const { raise, reader } = yield* withPrice()
      const [isWaiting, gate] = [yield* Latch.make(), yield* Latch.make()]
      const waitIn = (name: string) =>
        Effect.as(name === step ? Effect.andThen(isWaiting.open, gate.await) : Effect.void, 0)
      const slow = Schema.Number.pipe(
        Schema.decodeTo(Schema.Number, {
          decode: SchemaGetter.transformEffect((n) => Effect.succeed(n)),
          encode: SchemaGetter.transformEffect(() => waitIn("encoding"))
        })
      )
      const first = GhostDB.store("slow", slow, { ttl: "1 hour" }).getOrElse("new", waitIn("load"))
      const request = yield* start(reader(together(Effect.andThen(first, price))))
      yield* Effect.all([isWaiting.await, settle, raise, gate.open])
      expect(yield* Fiber.join(request)).toBe(2)
    })
  )

  it.effect.each([
    ["outside a request", miss(settle), 0],
    ["for an inner load", together(miss(Effect.andThen(miss(settle, "inner"), settle))), 2],
    ["for a load that stores nothing", together(Effect.exit(miss(Effect.andThen(settle, Effect.die("no"))))), 1]
  ] as const)("is not sent %s", ([, effect, confirmations]) =>
    Effect.gen(function* () {
      expect(yield* (yield* withPrice()).requestsOf(effect)).toMatchObject({ confirmations })
    })
  )
})

describe("a confirmation of a request", () => {
  /**
   * Confirms a request, lets another process write while the request waits for its near cache, and gives what `then`
   * reads in that request. `meanwhile` runs after the write.
   */
  const afterWrite = <A>(then: Call<A>, meanwhile: Effect.Effect<void> = Effect.void) =>
    Effect.gen(function* () {
      const { network, raise, reader } = yield* withPrice()
      const request = together(Effect.andThen(Effect.all([price, GhostDB.get("absent")]), then))
      const slow = yield* network.inFlight(reader(request), "absent")
      return yield* Effect.andThen(Effect.andThen(raise, meanwhile), slow.finish)
    })
  const readAfter = (wait: Effect.Effect<unknown>) => Effect.andThen(wait, price)
  const turn = Effect.callback<void>((resume) => void setImmediate(() => resume(Effect.void)))

  it.effect.each([
    ["serves its later reads", price, 1],
    ["outlasts a step that does not wait", readAfter(Effect.sync(() => {})), 1],
    ["ends with a wait for a callback", readAfter(turn), 2],
    ["ends with a wait for a promise", readAfter(Effect.promise(async () => {})), 2],
    ["ends with a wait for another fiber", readAfter(Effect.flatMap(Effect.forkChild(Effect.void), Fiber.join)), 2],
    ["ends with a load that waits", Effect.andThen(prices.getOrElse("new", Effect.as(turn, 0)), price), 2],
    ["ends with a wait in a nested request", Effect.andThen(together(turn), price), 2],
    [
      "does not come back with a read from the node",
      Effect.andThen(turn, Effect.andThen(GhostDB.get("other"), price)),
      2
    ],
    ["does not serve its forks", Effect.flatMap(Effect.forkDetach(price), Fiber.join), 2],
    ["does not serve a nested request", together(price), 2]
  ] as const)("%s", ([, then, expected]) => Effect.map(afterWrite(then), (read) => expect(read).toBe(expected)))

  it.effect("ends with a fork that has ended while the request waited for its near cache", () =>
    Effect.gen(function* () {
      const { network, raise, reader } = yield* withPrice()
      const hasReplied = yield* Latch.make()
      const request = Effect.gen(function* () {
        const call = yield* Effect.forkChild(hasReplied.await)
        yield* Effect.all([price, GhostDB.get("absent"), Fiber.join(call)])
        return yield* price
      })
      const slow = yield* network.inFlight(reader(together(request)), "absent")
      yield* Effect.all([raise, hasReplied.open, settle])
      expect(yield* slow.finish).toBe(2)
    })
  )

  it.effect("ends with a wait for another request that the same confirmation has answered", () =>
    Effect.gen(function* () {
      const { reader, requestsOf } = yield* withPrice()
      const done = yield* Deferred.make<void>()
      const waiting = together(Effect.all([price, Deferred.await(done), price]))
      const other = together(Effect.andThen(price, Deferred.succeed(done, undefined)))
      expect(yield* requestsOf(reader(Effect.all([waiting, other], concurrently)))).toEqual({
        confirmations: 2,
        gets: 0
      })
    })
  )

  it.effect("ends after a second", () =>
    Effect.map(afterWrite(price, TestClock.adjust(1001)), (read) => expect(read).toBe(2))
  )

  it.effect("ends when a handler behind the middleware has called another service", () =>
    Effect.gen(function* () {
      const { raise, reader } = yield* withPrice()
      const service = yield* serve(Effect.as(Effect.orDie(raise), HttpServerResponse.empty()))
      const handler = Effect.orDie(reader(Effect.all([price, textOf(service), price])))
      const url = yield* serve(Effect.map(handler, (read) => HttpServerResponse.text(read.join(""))))
      expect(yield* textOf(url)).toBe("12")
    })
  )

  it.effect("ends with the request, even if its context is used again", () =>
    Effect.gen(function* () {
      const { raise, reader } = yield* withPrice()
      const context = yield* together(Effect.andThen(reader(price), Effect.context<never>()))
      yield* raise
      expect(yield* Effect.provide(reader(price), context)).toBe(2)
    })
  )

  it.effect("does not return with its context inside a nested request", () =>
    Effect.gen(function* () {
      const again = Effect.flatMap(Effect.context<GhostDB>(), (context) => together(Effect.provide(price, context)))
      expect(yield* afterWrite(again)).toBe(2)
    })
  )

  it.effect.each(["a stream", "an upgrade"])("ends when the response begins, as %s", (kind) =>
    Effect.gen(function* () {
      const { raise, reader } = yield* withPrice()
      const [isAnswering, isWritten] = [yield* Latch.make(), yield* Latch.make()]
      yield* Effect.forkChild(Effect.all([isAnswering.await, raise, isWritten.open]))
      const reads = yield* Queue.unbounded<number>()
      const read = Effect.flatMap(Effect.orDie(reader(price)), (value) => Queue.offer(reads, value))
      const later = Effect.as(Effect.all([isAnswering.open, isWritten.await, read]), new Uint8Array(1))
      const stream = Effect.succeed(HttpServerResponse.stream(Stream.fromEffect(later)))
      const upgrade = Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ source }) => {
        const { socket } = source as IncomingMessage
        socket.on("error", () => {})
        socket.write("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: echo\r\n\r\n")
        return Effect.as(later, HttpServerResponse.empty())
      })
      const url = yield* serve(Effect.andThen(read, kind === "a stream" ? stream : upgrade))
      const headers = kind === "a stream" ? {} : { connection: "upgrade", upgrade: "echo" }
      const request = get(url, { headers, agent: false }).on("error", () => {})
      const sockets: Array<{ destroy: () => void }> = [request]
      request.on("upgrade", (_, socket) => sockets.push(socket.on("error", () => {})))
      yield* Effect.addFinalizer(() => Effect.sync(() => sockets.forEach((socket) => void socket.destroy())))
      expect([yield* Queue.take(reads), yield* Queue.take(reads)]).toEqual([1, 2])
    })
  )

  it.effect.each(["put", "refresh", "flush", "fork"] as const)("ends with its own %s through another client", (way) =>
    Effect.gen(function* () {
      const { raise, reader, writer } = yield* withPrice()
      const write: Call<unknown> = {
        put: raise,
        refresh: writer(prices.refresh("tea", Effect.succeed(2))),
        flush: writer(GhostDB.flush),
        fork: Effect.timeout(together(raise), "1 second")
      }[way]
      const [, , after] = yield* reader(together(Effect.all([price, write, price])))
      expect(after).toBe(way === "flush" ? 0 : 2)
    })
  )

  it.effect("does not serve a later caller of the same key", () =>
    Effect.gen(function* () {
      const { network, raise, reader } = yield* withPrice()
      // The absent key keeps the request's lookup in flight, so that the later caller could join it.
      const both = prices.getOrElseMany(["tea", "absent"], () => Effect.succeed(new Map<string, number>()))
      const request = yield* network.inFlight(reader(together(Effect.all([price, both]))), "price:absent")
      yield* raise
      const later = yield* start(reader(price))
      yield* request.finish
      expect(yield* Fiber.join(later)).toBe(2)
    })
  )
})

describe("a channel that does not confirm", () => {
  it.effect("costs one readTimeout while it is silent, and serves again when it answers", () =>
    Effect.gen(function* () {
      const { network, raise, reader, requestsOf, writer } = yield* withPrice()
      const gate = yield* Latch.make()
      const silent = onConfirmations((send) => Effect.andThen(gate.await, send))
      const reads = Effect.gen(function* () {
        yield* raise
        const first = yield* start(reader(price))
        expect(yield* within(400, Fiber.join(first))).toBe("waits")
        expect(yield* within(150, Fiber.join(first))).toBe(2)
        for (const value of [3, 4]) {
          yield* writer(prices.put("tea", value))
          expect(yield* within(0, reader(together(Effect.all([price, price]))))).toEqual([value, value])
        }
      })
      yield* network.during(silent, reads)
      yield* Effect.all([gate.open, settle, within(1000, settle), reader(price)])
      expect(yield* requestsOf(price)).toEqual({ confirmations: 1, gets: 0 })
    })
  )

  it.effect.each(["slow", "slow, and fails in between"])("is not waited for again while it is %s", (trouble) =>
    Effect.gen(function* () {
      const { network, reader } = yield* withPrice()
      let [sent, time] = [0, 0]
      const slow = onConfirmations((send) =>
        trouble !== "slow" && time >= 600 && ++sent % 2 === 1 ? noAnswer : Effect.delay(send, 600)
      )
      const reads = Effect.gen(function* () {
        for (; time < 1600; time += 100) {
          const read = yield* within(0, reader(price))
          if (time >= 800) expect([time, read]).toEqual([time, 1])
          yield* within(100, Effect.void)
        }
      })
      yield* network.during(slow, reads)
    })
  )

  it.effect("costs no wait when it fails", () =>
    Effect.gen(function* () {
      const { network, raise, reader, requestsOf } = yield* withPrice()
      yield* raise
      const failing = onConfirmations(() => noAnswer)
      expect(yield* network.during(failing, reader(together(Effect.all([price, price]))))).toEqual([2, 2])
      yield* reader(price)
      expect(yield* requestsOf(price)).toEqual({ confirmations: 1, gets: 0 })
    })
  )

  it.effect("does not keep a read waiting when the near cache closes", () =>
    Effect.gen(function* () {
      const { network, raise } = yield* withPrice()
      const read = yield* Effect.scoped(
        Effect.gen(function* () {
          const near = yield* nearCacheOn(network.db, consistent)
          yield* Effect.andThen(near.run(price), raise)
          const silent = onConfirmations(() => Effect.never)
          return yield* network.during(silent, start(near.run(price)))
        })
      )
      expect(yield* Fiber.join(read)).toBe(2)
    })
  )

  it.effect("of an older node is asked once, and the log says so", () => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      const { network, raise, reader, requestsOf } = yield* withPrice()
      const older = onConfirmations(() => Effect.succeed({ status: 200, body: '{"Message":"Pong!"}' }))
      expect(yield* network.during(older, Effect.andThen(raise, reader(price)))).toBe(2)
      expect(yield* requestsOf(price)).toEqual({ confirmations: 0, gets: 2 })
      expect(lines.map(({ text }) => text)).toEqual([expect.stringContaining("reads from the servers")])
    }).pipe(Effect.provide(layer))
  })

  it.effect("of GhostDB's Go servers leaves all reads to them, and the log says so", () => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      const near = yield* nearCacheOn(yield* (yield* TestCluster).client(), consistent)
      for (const value of [1, 1, 2]) {
        yield* GhostDB.put("key", value)
        expect(yield* near.db.get("key")).toEqual(Option.some(value))
      }
      expect((yield* near.stats).hits).toBe(0)
      expect(lines.filter(({ text }) => text.includes("reads from the servers"))).toHaveLength(1)
    }).pipe(Effect.provide([TestCluster.layer({ nodes: 1, emulateQuirks: true }), layer]))
  })

  it.effect("refuses an option that is no boolean", () =>
    Effect.gen(function* () {
      const defectOf = (options: NearOptions) =>
        Effect.catchDefect(
          Effect.flatMap(GhostDB, (db) => nearCacheOn(db, options)),
          (defect) => Effect.succeed(String(defect))
        )
      expect(yield* defectOf({ ...consistent, consistent: "yes" as never })).toContain("must be true or false")
    }).pipe(Effect.provide(GhostDBTest))
  )
})
