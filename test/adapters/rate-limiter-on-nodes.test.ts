/** Nodes that count rate limits, and nodes that cannot. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Layer, Logger, Schedule } from "effect"
import { CacheNode, Gateway, GhostDB, TestCluster } from "effect-ghostdb"
import * as Clocks from "../support/Clocks.ts"
import { clientOf } from "../support/clients.ts"
import { host } from "../support/host.ts"
import { algorithms, type Call, limiterOn, passed } from "../support/limits.ts"
import * as TestClock from "../support/TestClock.ts"

const inCluster = (options: Parameters<typeof TestCluster.layer>[0] = {}) =>
  Effect.provide(Layer.merge(TestCluster.layer({ nodes: 1, ...options }), Logger.layer([])))
const own = Effect.flatMap(GhostDB, (db) => limiterOn(db))
const node = Effect.flatMap(TestCluster, (cluster) => cluster.node("node-1"))
const counts = Effect.flatMap(node, ({ commandCounts }) => commandCounts)
const call: Call = { key: "a", limit: 10, window: "10 hours" }

for (const dialect of ["v1", "v2"] as const) {
  it.effect(`a call is one request to a ${dialect} node, also the first on its key`, () =>
    Effect.gen(function* () {
      expect(yield* passed(yield* own, call, 12)).toBe(10)
      expect(yield* counts).toMatchObject({ put: 12, get: 0, add: 0, delete: 0, unknown: 0 })
    }).pipe(inCluster({ dialect }))
  )
}

it.effect("70 limiters at a round trip of 50 ms all have their answer after one", () =>
  Effect.gen(function* () {
    const limiters = yield* Effect.replicateEffect(own, 70)
    yield* GhostDB.get("so that the client knows the dialect")
    yield* (yield* TestCluster).inject("node-1", { latency: "50 millis" })
    const timed = limiters.map(({ consume }) =>
      Effect.andThen(consume({ ...call, limit: 100 }), Clock.currentTimeMillis)
    )
    const calls = yield* Effect.forkChild(Effect.all(timed, { concurrency: "unbounded" }))
    yield* TestClock.adjust("1 second")
    expect(new Set(yield* Fiber.join(calls))).toEqual(new Set([50]))
  }).pipe(inCluster())
)

for (const algorithm of algorithms) {
  it.effect(`${algorithm}: requests that are sent again count once, whatever was counted in between`, () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const retrying = yield* cluster.client({ retry: Schedule.spaced("100 millis") })
      const large = { ...call, algorithm, limit: 1000, window: "1000 hours" } as const
      const limiters = yield* Effect.replicateEffect(limiterOn(retrying), 50)
      yield* retrying.get("so that the client knows the dialect")
      yield* cluster.inject("node-1", "resetReply", { times: 50 })
      const first = yield* Effect.forkChild(
        Effect.forEach(limiters, ({ consume }) => consume(large), { concurrency: 50 })
      )
      yield* TestClock.adjust("1 millis")
      expect(yield* passed(yield* own, large, 300)).toBe(300)
      yield* TestClock.adjust("1 second")
      const remaining = (yield* Fiber.join(first)).map(({ remaining }) => remaining).sort((a, b) => b - a)
      expect(remaining).toEqual(Array.from({ length: 50 }, (_, at) => 999 - at))
      expect(yield* (yield* own).consume(large)).toMatchObject({ remaining: 649 })
    }).pipe(inCluster())
  )

  it.effect(`${algorithm}: a count by a clock that was an hour ahead does not lock its key`, () =>
    Effect.gen(function* () {
      const limiter = yield* own
      const fast = { ...call, algorithm, limit: 2, window: "1 second" } as const
      const ahead = Clocks.make({ wall: () => 3_600_000, monotonic: () => 0n, sleep: () => Effect.never })
      // A node in memory goes by the clock of the fiber that calls it.
      expect(yield* Effect.provideService(passed(limiter, fast, 3), Clock.Clock, ahead)).toBe(2)
      expect(yield* passed(limiter, fast, 3)).toBe(0)
      yield* TestClock.adjust("1 second")
      expect(yield* passed(limiter, fast, 3)).toBe(2)
    }).pipe(inCluster())
  )
}

it.effect("a counter stays under 3 KB with 100 limiters, and their receipts expire within a minute", () =>
  Effect.gen(function* () {
    const limiters = yield* Effect.replicateEffect(own, 100)
    yield* Effect.forEach(limiters, ({ consume }) => consume({ ...call, limit: 1000 }))
    const { entries } = yield* node
    expect(Math.max(...(yield* entries).map(({ value }) => value.length))).toBeLessThan(3000)
    yield* TestClock.adjust("1 minute")
    expect(yield* entries).toHaveLength(1)
  }).pipe(inCluster())
)

it.effect("an interrupted call leaves its key to the calls that wait for it", () =>
  Effect.gen(function* () {
    const limiter = yield* own
    yield* limiter.consume(call)
    yield* (yield* TestCluster).inject("node-1", "hang", { times: 1 })
    const [sent, waiting, staying] = yield* Effect.replicateEffect(Effect.forkChild(limiter.consume(call)), 3)
    yield* TestClock.adjust(1)
    yield* Fiber.interrupt(waiting!)
    yield* Fiber.interrupt(sent!)
    expect(yield* Fiber.join(staying!)).toMatchObject({ remaining: 8 })
    expect(yield* limiter.consume(call)).toMatchObject({ remaining: 7 })
  }).pipe(inCluster())
)

it.effect("a fallback node counts while the owner is away, and the owner once it is back", () =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    const limiter = yield* own
    const keys = ["a", "b", "c", "d", "e", "f", "g", "h"]
    const all = Effect.forEach(keys, (key) => passed(limiter, { ...call, key }, 12))
    yield* cluster.stop("node-1")
    expect(yield* all).toEqual(keys.map(() => 10))
    yield* cluster.start("node-1")
    yield* TestClock.adjust("2 minutes")
    // The owner has not got the counts, as after a restart. The other node still has those of its own keys.
    expect(new Set(yield* all)).toEqual(new Set([0, 10]))
  }).pipe(inCluster({ nodes: 2 }))
)

describe("servers that cannot count", () => {
  for (const dialect of ["v1", "v2", "raft"] as const) {
    for (const client of [{}, { dialect }]) {
      // Only a client that was told the dialect has not asked the server what it is. Raft logs unknown commands.
      const unknown = "dialect" in client && dialect !== "raft" ? 1 : 0
      it.effect(`a client with ${JSON.stringify(client)} counts by itself on GhostDB's ${dialect} server`, () =>
        Effect.gen(function* () {
          expect(yield* passed(yield* own, call, 12)).toBe(10)
          expect((yield* counts).unknown).toBeLessThanOrEqual(dialect === "raft" ? 0 : 1)
          expect((yield* counts).unknown).toBeGreaterThanOrEqual(unknown)
        }).pipe(inCluster({ dialect, emulateQuirks: true, client }))
      )
    }
  }

  it.effect("a client counts by itself behind a proxy that refuses the command, and asks again later", () =>
    Effect.gen(function* () {
      const limiter = yield* own
      yield* GhostDB.get("so that the client knows the dialect")
      yield* (yield* TestCluster).inject("node-1", { reply: "", status: 403 }, { times: 1 })
      expect(yield* passed(limiter, call, 3)).toBe(3)
      yield* TestClock.adjust("11 seconds")
      expect(yield* passed(limiter, call, 12)).toBe(7)
      expect((yield* counts).add).toBe(3)
    }).pipe(inCluster())
  )
})

for (const [dialect, add] of [
  ["v2", 0],
  ["raft", 10]
] as const) {
  it.live(`a limit holds through a gateway to a ${dialect} node, which counts if it can`, () =>
    Effect.gen(function* () {
      const gateway = yield* Gateway.make({ host })
      const through = Effect.scoped(Effect.flatMap(own, (limiter) => passed(limiter, call, 6)))
      expect(yield* Effect.provide(through, clientOf([gateway]))).toBe(6)
      expect(yield* passed(yield* own, call, 6)).toBe(4)
      expect(yield* counts).toMatchObject({ add, unknown: 0 })
    }).pipe(inCluster({ dialect }))
  )
}

it.effect("a node refuses a malformed count, and starts anew over an entry that is no count", () =>
  Effect.gen(function* () {
    const { entries, handle } = yield* CacheNode.make()
    const send = (command: string, Value: unknown) =>
      handle(command, JSON.stringify({ Gobj: { Key: "a", Value, TTL: -1 } }))
    const take = { algorithm: "window", tokens: 1, interval: 1000, limit: 5, allowOverflow: false }
    const request = { sender: "s", serial: 1, retriedFor: 5000, takes: [take] }
    const wrongTakes = [{ algorithm: "leaky" }, { tokens: "1" }, { interval: -1 }, { limit: 0 }, { tokens: 1e300 }]
    for (const wrong of [
      null,
      { ...request, sender: '"' },
      { ...request, inherited: {} },
      { ...request, takes: Array.from({ length: 257 }, () => take) },
      ...wrongTakes.map((wrong) => ({ ...request, takes: [{ ...take, ...wrong }] }))
    ]) {
      expect(yield* send("count", wrong)).toMatchObject({ status: 400 })
    }
    expect(yield* entries).toEqual([])
    yield* send("put", { number: 2, count: "no count" })
    expect(JSON.parse((yield* send("count", request)).body).Gobj.Value).toEqual({ now: 0 })
  })
)
