import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Latch, Layer, Logger, Option, Result } from "effect"
import { RateLimiter } from "effect/persistence"
import { GhostDB, type GhostDBService, NearCache, TestCluster } from "effect-ghostdb"
import * as GhostDBRateLimiter from "effect-ghostdb/RateLimiter"
import { type Layers, onRedis } from "../redis/observed.ts"
import { anotherProcess, inMemory, Nodes, observedOverHttp } from "../support/clusters.ts"
import { algorithms, type Call, limiterOn, passed } from "../support/limits.ts"
import { standaloneLayer } from "../support/standalone.ts"
import * as TestClock from "../support/TestClock.ts"

const sum = (numbers: ReadonlyArray<number>) => numbers.reduce((a, b) => a + b, 0)
const quiet = Logger.layer([])
const inCluster = Effect.provide(Layer.merge(TestCluster.layer({ nodes: 1 }), quiet))
const own = Effect.flatMap(GhostDB, (db) => limiterOn(db))
/** A limiter on a service that was written by hand has no server that counts for it. */
const inClient = Effect.flatMap(GhostDB, (db) => limiterOn(anotherProcess(db)))
const entries = Effect.map(GhostDB.nodeSize("node-1"), Option.getOrThrow)

/** A process that stops before its first command of that name. */
const stopping = Effect.fnUntraced(function* (at: "add" | "put") {
  const stopped = yield* Latch.make(false)
  const go = yield* Latch.make(false)
  const db = anotherProcess(yield* GhostDB, (command, _, effect) =>
    command === at ? Effect.andThen(Effect.andThen(stopped.open, go.await), effect) : effect
  )
  return { limiter: yield* limiterOn(db), stopped: stopped.await, go: go.open }
})

const servers: Layers<GhostDB, unknown> = [
  ...(["v1", "v2", "raft"] as const).map((dialect) => [`${dialect} nodes`, inMemory(dialect)] as const),
  ["nodes for production", standaloneLayer("v2", 3)],
  ...onRedis
]

for (const algorithm of algorithms) {
  const call: Call = { algorithm, key: "a", limit: 20, window: "20 hours" }

  describe(algorithm, () => {
    for (const [name, layer, isSkipped] of servers) {
      it.effect.skipIf(isSkipped)(`20 of 200 calls of five limiters pass on ${name}`, () =>
        Effect.gen(function* () {
          const counts = yield* Effect.forEach(
            [1, 1, 2, 3, 8],
            (concurrency) => Effect.flatMap(own, (limiter) => passed(limiter, call, 40, concurrency)),
            { concurrency: "unbounded" }
          )
          expect(sum(counts)).toBe(20)
        }).pipe(Effect.provide(layer))
      )

      // Where clients count, 200 of them need thousands of requests.
      if (name === "raft nodes") continue
      it.effect.skipIf(isSkipped)(`of 200 limiters that call twice at once, exactly the limit passes on ${name}`, () =>
        Effect.gen(function* () {
          const limiters = yield* Effect.replicateEffect(own, 200)
          const crowd = { ...call, limit: 150, window: "150 hours" } as const
          const counts = yield* Effect.forEach(limiters, (limiter) => passed(limiter, crowd, 2, 2), {
            concurrency: "unbounded"
          })
          expect(sum(counts)).toBe(150)
        }).pipe(Effect.provide(layer))
      )
    }

    it.effect("takes as many requests for a million tokens as for one, and for 1,000 calls at once as for few", () =>
      Effect.gen(function* () {
        const requests = Effect.map((yield* Nodes).counts, ({ add, get, put }) => add + get + put)
        const cost = Effect.fnUntraced(function* (call: Call, times: number) {
          const before = yield* requests
          expect(yield* passed(yield* own, call, times, times)).toBe(times)
          return (yield* requests) - before
        })
        const large = { ...call, key: "large", limit: 10_000_000 }
        yield* cost(large, 1)
        const one = yield* cost(call, 1)
        expect(yield* cost({ ...large, tokens: 1_000_000 }, 1)).toBe(one)
        expect(yield* cost(large, 1000)).toBeLessThan(50 * one)
      }).pipe(Effect.provide(observedOverHttp()))
    )

    it.effect("keeps one entry for a key, however many limiters have counted, until its tokens are back", () =>
      Effect.gen(function* () {
        yield* Effect.replicateEffect(Effect.scoped(Effect.flatMap(own, (limiter) => limiter.consume(call))), 15)
        expect(yield* entries).toBe(1)
        expect(yield* passed(yield* own, call, 10)).toBe(5)
        yield* TestClock.adjust("21 hours")
        expect(yield* entries).toBe(0)
      }).pipe(inCluster)
    )

    it.effect("keeps two entries for a key where clients count, until its tokens are back", () =>
      Effect.gen(function* () {
        yield* passed(yield* inClient, call, 15)
        yield* TestClock.adjust("11 seconds")
        expect(yield* entries).toBe(2)
        expect(yield* passed(yield* inClient, call, 10)).toBe(5)
        yield* TestClock.adjust("21 hours")
        expect(yield* entries).toBe(0)
      }).pipe(inCluster)
    )

    it.effect("refuses NaN and an infinite window, and passes every call if the limit is infinite", () =>
      Effect.gen(function* () {
        const limiter = yield* own
        for (const wrong of [{ tokens: Number.NaN }, { limit: Number.NaN }, { window: Number.POSITIVE_INFINITY }]) {
          const { message } = yield* Effect.flip(limiter.consume({ ...call, ...wrong }))
          expect(message).toContain(`${Object.keys(wrong)} must be`)
        }
        expect(yield* passed(limiter, { ...call, key: "b", limit: Number.POSITIVE_INFINITY }, 30)).toBe(30)
        expect(yield* passed(limiter, call, 30)).toBe(20)
      }).pipe(inCluster)
    )
  })
}

const call: Call = { key: "a", limit: 10, window: "10 hours" }

describe("where clients count, the count is exact", () => {
  it.effect("when an add is sent again, since its reply was lost", () =>
    Effect.gen(function* () {
      const twice = anotherProcess(yield* GhostDB, (_, __, effect) => Effect.andThen(effect, effect))
      expect(yield* passed(yield* limiterOn(twice), call, 20)).toBe(10)
    }).pipe(inCluster)
  )

  it.effect("when a server says of every add that it is stored", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      const add: GhostDBService["add"] = (key, value, ttl) => Effect.as(db.add(key, value, ttl), "STORED" as const)
      const one = Effect.flatMap(limiterOn({ ...db, add }), (limiter) => passed(limiter, call, 10))
      expect(sum(yield* Effect.all([one, one, one], { concurrency: "unbounded" }))).toBe(10)
    }).pipe(inCluster)
  )

  it.effect("when a process stalls in the middle of a call, and later writes an outdated count", () =>
    Effect.gen(function* () {
      const { go, limiter, stopped } = yield* stopping("put")
      const late = yield* Effect.forkChild(limiter.consume(call))
      yield* stopped
      expect(yield* passed(yield* inClient, call, 4)).toBe(4)
      yield* go
      yield* Fiber.join(late)
      yield* TestClock.adjust("11 seconds")
      expect(yield* passed(yield* inClient, call, 10)).toBe(5)
    }).pipe(inCluster)
  )

  it.effect("when a process goes on from a count that it read long ago", () =>
    Effect.gen(function* () {
      const other = yield* inClient
      yield* other.consume(call)
      const { go, limiter, stopped } = yield* stopping("add")
      const late = yield* Effect.forkChild(passed(limiter, call, 1))
      yield* stopped
      expect(yield* passed(other, call, 10)).toBe(9)
      yield* TestClock.adjust("11 seconds")
      yield* go
      expect(yield* Fiber.join(late)).toBe(0)
      expect(yield* passed(other, call, 10)).toBe(0)
    }).pipe(inCluster)
  )

  it.effect("when its entries are absent for a moment", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      yield* passed(yield* inClient, call, 7)
      yield* TestClock.adjust("11 seconds")
      let gets = 0
      const limiter = yield* limiterOn({ ...db, get: (key) => (++gets <= 3 ? Effect.succeedNone : db.get(key)) })
      expect(yield* passed(limiter, call, 10)).toBe(3)
    }).pipe(inCluster)
  )

  it.effect("behind near caches, which hold nothing of it", () =>
    Effect.gen(function* () {
      const other = yield* inClient
      yield* Effect.gen(function* () {
        const near = yield* own
        const counts = yield* Effect.forEach([near, other, near, other, near], (limiter) => passed(limiter, call, 3))
        expect(counts).toEqual([3, 3, 3, 1, 0])
        expect(yield* (yield* NearCache).stats).toMatchObject({ size: 0 })
      }).pipe(Effect.provide(NearCache.layer({ capacity: 100, ttl: 3600, absenceTtl: 3600, consistent: false })))
    }).pipe(inCluster)
  )

  it.effect("when callers are interrupted: unsent calls use no tokens, and the remaining callers are answered", () =>
    Effect.gen(function* () {
      const { go, limiter, stopped } = yield* stopping("add")
      const sent = yield* Effect.forkChild(limiter.consume(call))
      yield* stopped
      const waiting = yield* Effect.forkChild(limiter.consume(call))
      const staying = yield* Effect.forkChild(limiter.consume(call))
      yield* TestClock.adjust(1)
      yield* Fiber.interrupt(waiting)
      yield* Fiber.interrupt(sent)
      yield* go
      expect(yield* Fiber.join(staying)).toMatchObject({ remaining: 9 })
    }).pipe(inCluster)
  )
})

it.effect("a slow process is not starved by a fast one that calls without a pause", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const away = (millis: number) => limiterOn(anotherProcess(db, (_, __, effect) => Effect.delay(effect, millis)))
    const many = { ...call, limit: 10_000 }
    yield* Effect.forkScoped(Effect.forever((yield* away(10)).consume(many)))
    const slow = yield* Effect.forkChild(Effect.andThen((yield* away(70)).consume(many), Clock.currentTimeMillis))
    yield* TestClock.adjust("1 second")
    expect(yield* Fiber.join(slow)).toBeLessThan(1000)
  }).pipe(inCluster)
)

it.effect("where clients count, a call that loses until its deadline fails, or passes if the client fails open", () =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    const rival = yield* inClient
    const many = { ...call, limit: 10_000 }
    const losing = Effect.fnUntraced(function* (failOpen: boolean) {
      const db = yield* cluster.client({ failOpen, deadline: "1 second", attemptTimeout: "1 second" })
      const before = Effect.andThen(Effect.orDie(rival.consume(many)), TestClock.adjust("600 millis"))
      const add: GhostDBService["add"] = (key, value, ttl) => Effect.andThen(before, db.add(key, value, ttl))
      // Its request for a pause is dropped, so that the rival is always first.
      const put: GhostDBService["put"] = () => Effect.succeed("STORED")
      return yield* Effect.result((yield* limiterOn({ ...db, add, put })).consume(many))
    })
    expect(JSON.stringify(yield* losing(false))).toContain("other processes were first")
    expect(Result.isSuccess(yield* losing(true))).toBe(true)
  }).pipe(inCluster)
)

it.effect("prefixes and algorithms count by themselves, also in one graph of layers", () =>
  Effect.gen(function* () {
    const counts: Array<number> = []
    const user = (prefix: string, call: Call) =>
      Effect.flatMap(RateLimiter.RateLimiter, (limiter) => passed(limiter, call, 11)).pipe(
        Effect.map((count) => counts.push(count)),
        Layer.effectDiscard,
        Layer.provide(GhostDBRateLimiter.layer({ prefix }))
      )
    yield* Layer.build(
      Layer.mergeAll(user("a", call), user("b", call), user("a", { ...call, algorithm: "token-bucket" }))
    )
    expect(counts).toEqual([10, 10, 10])
  }).pipe(inCluster)
)

it.live("an outage is an error of the store; calls pass if the client fails open", () =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    const open = yield* limiterOn(yield* cluster.client({ failOpen: true }))
    expect(yield* passed(open, call, 12)).toBe(10)
    yield* cluster.stop("node-1")
    expect(yield* Effect.flip((yield* own).consume(call))).toMatchObject({
      _tag: "RateLimiterError",
      message: expect.stringContaining("node-1 Refused")
    })
    expect(yield* passed(open, call, 12, 12)).toBe(12)
  }).pipe(inCluster)
)

it.effect(
  "a call fails if its count is too large to store, also if the client fails open, or if the scope is closed",
  () =>
    Effect.gen(function* () {
      const small = yield* limiterOn(yield* (yield* TestCluster).client({ maxRequestBytes: 1024, failOpen: true }))
      expect((yield* Effect.flip(small.consume({ ...call, key: "k".repeat(850) }))).message).toContain("does not store")
      const closed = yield* Effect.scoped(own)
      expect((yield* Effect.flip(closed.consume(call))).message).toContain("scope is closed")
    }).pipe(inCluster)
)
