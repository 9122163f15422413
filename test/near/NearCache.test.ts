import { describe, expect, it, layer as withLayer } from "@effect/vitest"
import { Duration, Effect, Fiber, Layer, Metric, Option, Schema } from "effect"
import { ClientMetrics, GhostDB, KeyError, NearCache, type NearCacheOptions, TestCluster } from "effect-ghostdb"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import { observedOnRedis } from "../redis/observed.ts"
import { settle } from "../support/cache.ts"
import { inMemory, Nodes, observedOverHttp } from "../support/clusters.ts"
import { defectOf } from "../support/exits.ts"
import * as TestClock from "../support/TestClock.ts"

/** A near cache in front of the cluster. The cluster stays available as `GhostDB`. */
const near = (options: Partial<NearCacheOptions> = {}) =>
  Effect.map(
    Effect.zip(Layer.build(NearCache.layer({ capacity: 100, ttl: 10, consistent: false, ...options })), GhostDB),
    ([context, direct]) => ({
      direct,
      near: <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.provide(effect, context),
      stats: Effect.provide(
        Effect.flatMap(NearCache, ({ stats }) => stats),
        context
      ),
      clear: Effect.provide(
        Effect.flatMap(NearCache, ({ clear }) => clear),
        context
      )
    })
  )

// This suite comes first, because `withLayer` leaves its layer on the shared `it`, and the last layer below needs Redis.
describe("NearCache: races", () => {
  /** A near cache on a client whose node answers after 100 ms while `slowly` runs. */
  const withLatency = Effect.gen(function* () {
    const cluster = yield* TestCluster
    const context = yield* Layer.build(NearCache.layer({ capacity: 10, ttl: 60, consistent: false }))
    const through = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.provide(effect, context)
    const slowly = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
      cluster.inject(cluster.nodes[0]!, { latency: "100 millis" }).pipe(
        Effect.andThen(effect),
        Effect.tap(() => cluster.heal()),
        Effect.tap(() => TestClock.adjust("100 millis"))
      )
    return { db: yield* GhostDB, through, slowly, read: through(GhostDB.get("race")) }
  })

  it.effect("the results of concurrent gets are held, even if one of them is interrupted", () =>
    Effect.gen(function* () {
      const { db, read, slowly, through } = yield* withLatency
      yield* db.put("race", 1)
      const get = Effect.tap(Effect.forkChild(read), () => settle)
      const fibers = yield* slowly(
        Effect.tap(Effect.all([get, get, get]), ([first]) => Effect.andThen(Fiber.interrupt(first), Fiber.await(first)))
      )
      expect(yield* Fiber.join(fibers[1])).toEqual(Option.some(1))
      yield* db.put("race", 2)
      expect(yield* read).toEqual(Option.some(1))
      yield* through(GhostDB.put("race", 3))
      expect(yield* read).toEqual(Option.some(3))
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 1 })))
  )

  it.effect("an interrupted write drops the value, and the key is held again after twice the deadline", () =>
    Effect.gen(function* () {
      const { db, read, slowly, through } = yield* withLatency
      yield* db.put("race", 1)
      yield* read
      const write = Effect.tap(Effect.forkChild(through(GhostDB.put("race", 2))), () => settle)
      yield* slowly(Effect.flatMap(write, (fiber) => Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))))
      yield* db.put("race", 2)
      expect(yield* read).toEqual(Option.some(2))
      yield* TestClock.adjust("10 seconds")
      yield* db.put("race", 3)
      expect(yield* read).toEqual(Option.some(3))
      yield* db.put("race", 4)
      expect(yield* read).toEqual(Option.some(3))
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 1 })))
  )
})

for (const [name, layer, isSkipped] of [
  ["nodes in memory", inMemory()],
  ["nodes over HTTP", observedOverHttp()],
  ...observedOnRedis
] as const) {
  describe.skipIf(isSkipped)(`NearCache: ${name}`, () => {
    withLayer(layer)((it) => {
      it.effect("serves a value that was read from memory, until its TTL ends", () =>
        Effect.gen(function* () {
          const nodes = yield* Nodes
          const { direct, near: through, stats } = yield* near({ ttl: Duration.millis(1500) })
          const hits = yield* Metric.value(ClientMetrics.nearCacheHits)
          const misses = yield* Metric.value(ClientMetrics.nearCacheMisses)
          const get = through(GhostDB.get("near"))
          yield* direct.put("near", { a: [1] })
          const before = yield* nodes.counts
          for (let i = 0; i < 5; i++) expect(yield* get).toEqual(Option.some({ a: [1] }))
          expect((yield* nodes.counts).get - before.get).toBe(1)
          expect(yield* stats).toEqual({ hits: 4, misses: 1, size: 1 })
          expect((yield* Metric.value(ClientMetrics.nearCacheHits)).count).toBe(hits.count + 4)
          expect((yield* Metric.value(ClientMetrics.nearCacheMisses)).count).toBe(misses.count + 1)

          // Another process's write is not seen until the TTL ends.
          yield* direct.put("near", 2)
          yield* TestClock.adjust("1499 millis")
          expect(yield* get).toEqual(Option.some({ a: [1] }))
          yield* TestClock.adjust("1 millis")
          expect(yield* get).toEqual(Option.some(2))
        })
      )

      it.effect("this process's own writes are seen at once", () =>
        Effect.gen(function* () {
          const { direct, near: through } = yield* near()
          const get = through(GhostDB.get("own"))
          yield* through(GhostDB.put("own", 1))
          expect(yield* get).toEqual(Option.some(1))
          yield* through(GhostDB.put("own", 2, 60))
          expect(yield* get).toEqual(Option.some(2))
          expect(yield* through(GhostDB.delete("own"))).toBe("REMOVED")
          expect(yield* get).toEqual(Option.none())
          expect(yield* through(GhostDB.add("own", 3))).toBe("STORED")
          expect(yield* get).toEqual(Option.some(3))
          // Even a write that changes nothing may have revealed that the value is another one.
          yield* direct.put("own", 4)
          expect(yield* through(GhostDB.add("own", 5))).toBe("NOT_STORED")
          expect(yield* get).toEqual(Option.some(4))
          expect(yield* through(GhostDB.flush)).toBe("FLUSHED")
          expect(yield* get).toEqual(Option.none())
        })
      )

      it.effect("holds neither misses nor failures", () =>
        Effect.gen(function* () {
          const { direct, near: through, stats } = yield* near()
          expect(yield* through(GhostDB.get("absent"))).toEqual(Option.none())
          yield* direct.put("absent", null)
          expect(yield* through(GhostDB.get("absent"))).toEqual(Option.some(null))
          expect(yield* Effect.flip(through(GhostDB.get("\ud800")))).toBeInstanceOf(KeyError)
          // @ts-expect-error reachable only from untyped code
          expect(yield* Effect.flip(through(GhostDB.get(7)))).toEqual(new KeyError({ key: 7, reason: "NotAString" }))
          expect((yield* stats).size).toBe(1)
        })
      )

      it.effect("holds at most its capacity, and drops the least recently used", () =>
        Effect.gen(function* () {
          const { direct, near: through, stats } = yield* near({ capacity: 3 })
          const get = (key: string) => through(GhostDB.get(`lru:${key}`))
          for (const key of ["a", "b", "c", "d"]) yield* direct.put(`lru:${key}`, key)
          for (const key of ["a", "b", "c", "a", "d"]) yield* get(key)
          expect((yield* stats).size).toBe(3)
          for (const key of ["a", "b", "c", "d"]) yield* direct.put(`lru:${key}`, "new")
          expect(yield* get("a")).toEqual(Option.some("a"))
          expect(yield* get("c")).toEqual(Option.some("c"))
          expect(yield* get("d")).toEqual(Option.some("d"))
          expect(yield* get("b")).toEqual(Option.some("new"))
        })
      )

      it.effect("`clear` drops what this process holds, and nothing else", () =>
        Effect.gen(function* () {
          const { clear, direct, near: through, stats } = yield* near()
          yield* direct.put("cleared", 1)
          yield* through(GhostDB.get("cleared"))
          yield* direct.put("cleared", 2)
          yield* clear
          expect((yield* stats).size).toBe(0)
          expect(yield* through(GhostDB.get("cleared"))).toEqual(Option.some(2))
        })
      )

      it.effect("values are shared, and therefore deeply frozen", () =>
        Effect.gen(function* () {
          const { direct, near: through } = yield* near()
          yield* direct.put("frozen", { a: [{ b: 1 }] })
          const value = Option.getOrThrow(yield* through(GhostDB.get("frozen"))) as { a: Array<{ b: number }> }
          expect(() => value.a.push({ b: 2 })).toThrow(TypeError)
          expect(() => {
            value.a[0]!.b = 2
          }).toThrow(TypeError)
          expect(yield* through(GhostDB.get("frozen"))).toEqual(Option.some({ a: [{ b: 1 }] }))
        })
      )

      it.effect("the other commands are the cluster's own", () =>
        Effect.gen(function* () {
          const { direct, near: through } = yield* near()
          expect(yield* through(GhostDB.ping)).toEqual(yield* direct.ping)
          const [node] = yield* direct.ping
          expect(yield* through(GhostDB.nodeSize(node!))).toEqual(yield* direct.nodeSize(node!))
          const rows = yield* through(GhostDB.getWatchdogMetrics)
          expect(rows.metrics.map(({ node }) => node)).toEqual(yield* direct.ping)
          expect((yield* through(GhostDB.getSnitchMetrics)).metrics).toHaveLength((yield* direct.ping).length)
        })
      )

      it.effect("stores use it, and locks bypass it", () =>
        Effect.gen(function* () {
          const { direct, near: through, stats } = yield* near()
          const numbers = GhostDB.forSchema(Schema.Number, { prefix: "near:", ttl: 1, expiry: "exact" })
          expect(yield* through(numbers.getOrElse("a", Effect.succeed(1), { lock: true }))).toBe(1)
          expect(yield* through(numbers.get("a"))).toEqual(Option.some(1))
          yield* TestClock.adjust("1 second")
          expect(yield* through(numbers.get("a"))).toEqual(Option.none())
          expect((yield* stats).hits).toBe(0)
          const lock = ReservedKeys.lock("near:b")
          yield* direct.put(lock, { token: "another's", until: 0 })
          yield* through(Effect.flatMap(GhostDB, (db) => db.get(lock)))
          yield* direct.delete(lock)
          expect(yield* through(Effect.flatMap(GhostDB, (db) => db.get(lock)))).toEqual(Option.none())
        })
      )
    })
  })
}

it.effect("invalid options are a defect", () =>
  Effect.forEach([{ capacity: 0 }, { capacity: 1.5 }, { ttl: 0 }], (options) =>
    Effect.gen(function* () {
      const exit = yield* Effect.exit(Effect.scoped(near(options)))
      expect(defectOf(exit)).toMatch(/capacity|a TTL/)
    })
  ).pipe(Effect.provide(inMemory()))
)
