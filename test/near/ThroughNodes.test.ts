import { describe, expect, it } from "@effect/vitest"
import { Clock, Context, Effect, Layer, Option, Queue, Schedule, Schema, Stream } from "effect"
import { FetchHttpClient } from "effect/http"
import {
  Client,
  FetchTransport,
  Gateway,
  GhostDB,
  type GhostDBService,
  HttpClientTransport,
  Invalidations,
  NearCache,
  NodeServer,
  SocketTransport,
  TestCluster
} from "effect-ghostdb"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import * as Clocks from "../support/Clocks.ts"
import * as TestClock from "../support/TestClock.ts"
import { until } from "../support/until.ts"

const keys = Array.from({ length: 20 }, (_, i) => `key ${i * 7919}`)

const putAll = (db: GhostDBService, value: number) => Effect.forEach(keys, (key) => db.put(key, value))

/** A process with a near cache. */
const nearOf = (client: GhostDBService) =>
  Effect.gen(function* () {
    const invalidations = Invalidations.throughNodes
    const layer = NearCache.layer({
      capacity: 100,
      ttl: "1 day",
      absenceTtl: "1 day",
      invalidations,
      consistent: false
    })
    const context = yield* Layer.build(Layer.provide(layer, Layer.succeed(GhostDB, client)))
    const db = Context.get(context, GhostDB)
    const { stats } = Context.get(context, NearCache)
    const read = (key: string) => Effect.map(db.get(key), Option.getOrNull)
    /** The different values of all keys. */
    const values = Effect.map(Effect.forEach(keys, read), (all) => [...new Set(all)])
    return { db, read, values, stats, size: Effect.map(stats, ({ size }) => size) }
  })

const start = Effect.gen(function* () {
  const cluster = yield* TestCluster
  const plain = yield* GhostDB
  yield* putAll(plain, 1)
  const near = yield* Effect.flatMap(cluster.client(), nearOf)
  yield* near.values
  return { cluster, plain, near }
})

const turn = Effect.promise(() => new Promise((resolve) => setTimeout(resolve, 1)))

/** Lets time pass in steps, and whatever is due run. */
const pass = (millis: number) =>
  Effect.gen(function* () {
    for (let left = millis; left > 0; left -= 100) yield* Effect.andThen(turn, TestClock.adjust(Math.min(left, 100)))
    yield* turn
  })

describe("a near cache that hears of writes from the nodes", () => {
  for (const dialect of ["v1", "v2"] as const) {
    it.effect(`drops what any client writes, and nothing else: ${dialect}`, () =>
      Effect.gen(function* () {
        const { near, plain } = yield* start
        const [put = "", deleted = "", kept = ""] = keys
        const added = 'a "new"\n<ключ>'
        yield* near.read(added)
        yield* TestClock.adjust("1 hour")
        yield* Effect.all([plain.put(put, 2), plain.delete(deleted), plain.add(added, 3), plain.add(kept, 4)])
        yield* pass(1)
        expect(yield* near.size).toBe(keys.length - 2)
        expect(yield* Effect.forEach([put, deleted, added, kept], near.read)).toEqual([2, null, 3, 1])
        expect((yield* near.stats).hits).toBe(1)
        yield* plain.flush
        yield* pass(1)
        expect(yield* near.values).toEqual([null])
      }).pipe(Effect.provide(TestCluster.layer({ dialect })))
    )
  }

  it.effect.each(["hang", "loseReply"] as const)("holds nothing within a second of a node's silence: %s", (fault) =>
    Effect.gen(function* () {
      const { cluster, near } = yield* start
      const { heal } = yield* cluster.inject("node-2", fault)
      yield* pass(1000)
      expect(yield* near.size).toBe(0)
      yield* heal
      yield* pass(2000)
      yield* near.values
      expect(yield* near.size).toBe(keys.length)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("goes on without a dead node, and with it when it is back", () =>
    Effect.gen(function* () {
      const { cluster, near, plain } = yield* start
      const changes = (value: number) =>
        Effect.gen(function* () {
          yield* near.values
          expect(yield* near.size).toBe(keys.length)
          yield* putAll(plain, value)
          yield* pass(1)
          expect(yield* near.values).toEqual([value])
          yield* Effect.all([GhostDB.deleteMany(keys), pass(1)])
          expect(yield* near.values).toEqual([null])
        })
      yield* cluster.stop("node-2")
      yield* pass(2000)
      yield* changes(2)
      yield* cluster.start("node-2", { keep: true })
      yield* pass(3000)
      expect(yield* near.values).not.toContain(1)
      yield* changes(3)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("keeps no old value of a node that only the writer cannot reach", () =>
    Effect.gen(function* () {
      const { cluster, near } = yield* start
      const writer = yield* cluster.client({ revive: Schedule.spaced("1 hour") })
      yield* putAll(writer, 1)
      const { heal } = yield* cluster.inject("node-2", "refuse", { command: ["put", "ping"] })
      yield* putAll(writer, 2)
      yield* heal
      for (let i = 0; i < 9; i++) yield* Effect.andThen(pass(100), near.values)
      expect(yield* near.values).not.toContain(1)
      expect(yield* near.size).toBe(keys.length)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  for (const [name, transport] of Object.entries({
    sockets: SocketTransport.layer,
    fetch: FetchTransport.layer,
    "an HttpClient": Layer.provide(HttpClientTransport.layer, FetchHttpClient.layer)
  })) {
    const isReplaced = name === "sockets"
    it.live(`hears a node that is added${isReplaced ? ", and one that takes its place" : ""}, over ${name}`, () =>
      Effect.gen(function* () {
        const nodes = (yield* NodeServer.cluster({ nodes: 3 })).map(({ address }) => address)
        const lists = yield* Queue.unbounded<ReadonlyArray<string>>()
        const near = yield* nearOf(yield* Client.make({ nodes: nodes.slice(0, 1), changes: Stream.fromQueue(lists) }))
        yield* near.values
        for (const added of isReplaced ? [1, 2] : [1]) {
          const list = nodes.filter((_, at) => at === 0 || at === added)
          const plain = yield* Client.make({ nodes: list })
          yield* Queue.offer(lists, list)
          for (const value of [added, -added]) {
            yield* putAll(plain, value)
            yield* until(Effect.map(near.values, (values) => values.join() === `${value}`))
            yield* until(Effect.map(Effect.andThen(near.values, near.size), (size) => size === keys.length))
          }
        }
      }).pipe(Effect.provide(transport))
    )
  }

  it.effect("does not answer when its process has stood still for a second, though no timer has run", () => {
    let millis = 0
    const clock = Clocks.make({ wall: () => millis, monotonic: () => BigInt(millis * 1e6), sleep: () => Effect.never })
    return Effect.gen(function* () {
      const { address, node } = yield* NodeServer.make()
      const near = yield* nearOf(yield* Client.make({ nodes: [address] }))
      yield* until(Effect.map(Effect.andThen(near.read("a"), near.stats), ({ hits }) => hits > 0))
      yield* node.handle("put", '{"Gobj":{"Key":"a","Value":1,"TTL":-1}}')
      millis = 1000
      expect(yield* near.read("a")).toBe(1)
    }).pipe(Effect.provide(SocketTransport.layer), Effect.provideService(Clock.Clock, clock))
  })
})

describe("near caches on nodes that cannot tell", () => {
  const published = TestCluster.layer({ emulateQuirks: true })
  const another = Effect.flatMap(TestCluster, (cluster) => Effect.flatMap(cluster.client(), nearOf))

  for (const dialect of ["v1", "v2", "raft"] as const) {
    it.effect(`tell each other of keys, tags and a flush: ${dialect}`, () =>
      Effect.gen(function* () {
        const { near } = yield* start
        const { db } = yield* another
        const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags: ["prices"] })
        const price = Effect.provideService(prices.get("tea"), GhostDB, near.db)
        yield* prices.put("tea", 4)
        expect(yield* price).toEqual(Option.some(4))
        const before = yield* near.size
        yield* db.put(keys[0] ?? "", 2)
        yield* Effect.provideService(GhostDB.expireTags(["prices"]), GhostDB, db)
        yield* pass(500)
        expect(yield* near.size).toBe(before - 2)
        expect([yield* near.values, yield* price]).toEqual([[2, 1], Option.none()])
        yield* db.flush
        yield* pass(500)
        expect(yield* near.values).toEqual([null])
      }).pipe(Effect.provide(TestCluster.layer({ dialect, emulateQuirks: true })))
    )
  }

  it.effect("rewrite an invalidation notice that was overwritten, and remove it after a few seconds", () =>
    Effect.gen(function* () {
      const { near, plain } = yield* start
      const board = Effect.map(plain.get(ReservedKeys.notices), Option.getOrNull)
      yield* near.db.put("a", 1)
      for (const time of [200, 400, 200]) {
        yield* plain.put(ReservedKeys.notices, "something else")
        yield* pass(time)
        expect(yield* board).toMatchObject([{ keys: ["a"] }])
      }
      yield* pass(2500)
      expect(yield* board).toEqual([])
    }).pipe(Effect.provide(published))
  )

  it.effect("hear of the last writes of a process, however many", () =>
    Effect.gen(function* () {
      const { near, plain } = yield* start
      yield* Effect.scoped(Effect.tap(another, ({ db }) => db.put(keys[0] ?? "", 2)))
      yield* pass(200)
      expect(yield* near.values).toEqual([2, 1])
      yield* Effect.scoped(Effect.tap(another, ({ db }) => db.put("k".repeat(100_000), 2)))
      yield* pass(200)
      expect(yield* near.size).toBe(0)
      expect(Option.getOrNull(yield* plain.get(ReservedKeys.notices))).toMatchObject([{ keys: null }])
    }).pipe(Effect.provide(published))
  )

  it.effect("replace notices that together outgrow the board by one for all keys", () =>
    Effect.gen(function* () {
      const { near, plain } = yield* start
      for (const letter of "abc") yield* Effect.andThen(near.db.put(letter.repeat(25_000), 1), pass(200))
      expect(Option.getOrNull(yield* plain.get(ReservedKeys.notices))).toMatchObject([{ keys: null }])
    }).pipe(Effect.provide(published))
  )

  it.effect("hold nothing while they cannot read the notices, though their client fails open", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const near = yield* nearOf(yield* cluster.client({ failOpen: true }))
      yield* near.values
      expect(yield* near.size).toBe(keys.length)
      yield* Effect.forEach(cluster.nodes, (node) => cluster.inject(node, { reply: "?" }, { command: "get" }))
      yield* pass(1000)
      expect(yield* near.size).toBe(0)
    }).pipe(Effect.provide(published))
  )

  it.live("tell each other through a gateway", () =>
    Effect.gen(function* () {
      const { address } = yield* Gateway.make()
      const process = Effect.flatMap(Client.make({ nodes: [address] }), nearOf)
      const [near, other] = [yield* process, yield* process]
      yield* until(Effect.map(Effect.andThen(near.read("a"), near.size), (size) => size === 1))
      yield* other.db.put("a", 1)
      yield* until(Effect.map(near.read("a"), (value) => value === 1))
    }).pipe(Effect.scoped, Effect.provide([SocketTransport.layer, TestCluster.layer()]))
  )
})
