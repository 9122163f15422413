/** Writes of this process take precedence over runs and lookups in flight for their key. */
import { describe, expect, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Layer, Option, Schedule, Schema, TestClock } from "effect"
import { GhostDB, NearCache, TestCluster } from "effect-ghostdb"
import { counter, settle } from "../support/cache.js"
import { anotherProcess, inMemory, inProcess } from "../support/clusters.js"

class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {}) {}

const numbers = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60 })
const exact = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60, expiry: "exact" })

const writes: ReadonlyArray<readonly [string, Effect.Effect<unknown, unknown, GhostDB>, Option.Option<number>]> = [
  ["GhostDB.put", GhostDB.put("n:key", 100), Option.some(100)],
  ["GhostDB.add", GhostDB.add("n:key", 100), Option.some(100)],
  ["GhostDB.delete", GhostDB.delete("n:key"), Option.none()],
  ["GhostDB.flush", GhostDB.flush, Option.none()],
  ["GhostDB.putMany", GhostDB.putMany([["n:key", 100]]), Option.some(100)],
  ["GhostDB.deleteMany", GhostDB.deleteMany(["n:key"]), Option.none()],
  ["a store's put", numbers.put("key", 100), Option.some(100)],
  ["a store's delete", numbers.delete("key"), Option.none()],
  ["within failOpen, a put", GhostDB.failOpen(GhostDB.put("n:key", 100)), Option.some(100)]
]

const near = NearCache.layer({ capacity: 10, ttl: 30 })
/** The plain client, one behind a near cache, and one written by hand. */
const clients: ReadonlyArray<
  readonly [string, <A, E>(effect: Effect.Effect<A, E, GhostDB>) => Effect.Effect<A, E, GhostDB>]
> = [
  ["of a client", (effect) => effect],
  ["behind a near cache", (effect) => Effect.provide(effect, near)],
  ["that fails open", (effect) => GhostDB.failOpen(effect)]
]

for (const [name, through] of clients) {
  describe(`own writes ${name}`, () => {
    for (const [write, effect, expected] of writes) {
      it.effect(`${write}: an earlier run is not stored, and no caller joins it`, () =>
        through(
          Effect.gen(function* () {
            const old = yield* counter
            yield* old.close
            const before = yield* Effect.fork(numbers.getOrElse("key", old.effect))
            yield* settle
            expect(old.state.runs).toBe(1)
            yield* effect
            const after = yield* Effect.fork(numbers.getOrElse("key", Effect.succeed(200)))
            yield* settle
            expect(yield* Fiber.join(after)).toBe(Option.getOrElse(expected, () => 200))
            yield* old.open
            expect(yield* Fiber.join(before)).toBe(1)
            yield* settle
            expect(yield* numbers.get("key")).toEqual(Option.orElse(expected, () => Option.some(200)))
          })
        ).pipe(Effect.provide(inMemory()))
      )
    }
  })
}

it.effect("a store on a service written by hand reports its own writes", () =>
  Effect.gen(function* () {
    const old = yield* counter
    yield* old.close
    const before = yield* Effect.fork(numbers.getOrElse("key", old.effect))
    yield* settle
    yield* numbers.put("key", 100)
    yield* old.open
    expect(yield* Fiber.join(before)).toBe(1)
    expect(yield* numbers.get("key")).toEqual(Option.some(100))
  }).pipe(
    (effect) => Effect.flatMap(GhostDB, (db) => inProcess(anotherProcess(db))(effect)),
    Effect.provide(inMemory())
  )
)

it.effect("a write waits while a run's value is being stored", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const storing = yield* Deferred.make<void>()
    const gate = yield* Effect.makeLatch(false)
    // Only the run's value is delayed, as by a retry of its request.
    const slow = {
      ...db,
      put: ((key, value, ttl) =>
        value === 1
          ? Effect.zipRight(Deferred.succeed(storing, undefined), gate.whenOpen(db.put(key, value, ttl)))
          : db.put(key, value, ttl)) as typeof db.put
    }
    const run = yield* Effect.fork(inProcess(slow)(numbers.getOrElse("key", Effect.succeed(1))))
    yield* Deferred.await(storing)
    const write = yield* Effect.fork(inProcess(slow)(numbers.put("key", 100)))
    yield* settle
    yield* gate.open
    yield* Fiber.join(run)
    yield* Fiber.join(write)
    expect(yield* numbers.get("key")).toEqual(Option.some(100))
  }).pipe(Effect.provide(inMemory()))
)

it.effect("no caller after a write joins a lookup that began while the write waited", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const [stored, checked] = [yield* Effect.makeLatch(false), yield* Effect.makeLatch(true)]
    const slow = {
      ...db,
      put: ((key, value, ttl) => Effect.zipLeft(db.put(key, value, ttl), stored.await)) as typeof db.put,
      // What a lookup reads after the entry itself.
      get: ((key) => (key === "c:key" ? db.get(key) : checked.whenOpen(db.get(key)))) as typeof db.get
    }
    const store = GhostDB.forSchema(Schema.Number, { prefix: "c:", ttl: 60, expiry: "exact", clearable: true })
    const get = (value: number) => Effect.fork(inProcess(slow)(store.getOrElse("key", Effect.succeed(value))))
    const run = yield* get(1)
    yield* settle
    yield* checked.close
    const write = yield* Effect.fork(inProcess(slow)(store.delete("key")))
    yield* settle
    const during = yield* get(2)
    yield* settle
    yield* stored.open
    yield* Fiber.join(write)
    const after = yield* get(3)
    yield* settle
    yield* checked.open
    yield* Fiber.join(run)
    yield* Fiber.join(during)
    expect(yield* Fiber.join(after)).toBe(3)
  }).pipe(Effect.provide(inMemory()))
)

it.effect("no caller after a write joins a lookup that read the entry before the write reached the node", () =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    const store = GhostDB.forSchema(Schema.Number, { prefix: "c:", ttl: 60, expiry: "exact", clearable: true })
    const db = yield* GhostDB
    const byHand = inProcess(anotherProcess(db))
    const entry = { value: 200, expiresAt: 1e15 }
    const cases: ReadonlyArray<
      readonly [write: Effect.Effect<unknown, unknown, GhostDB>, expected: number, through: typeof byHand]
    > = [
      [store.put("key", 100), 100, inProcess(db)],
      [GhostDB.putMany([["c:key", entry]]), 200, inProcess(db)],
      [GhostDB.putMany([entry, entry].map((value, at) => [["c:key", "c:other"][at] ?? "", value])), 200, inProcess(db)],
      [store.put("key", 100), 100, byHand],
      [store.delete("key"), 1, inProcess(db)]
    ]
    for (const [write, expected, through] of cases) {
      for (const isRetried of [false, true]) {
        yield* store.put("key", 0)
        const busy = { reply: "", status: 429 }
        if (isRetried) yield* cluster.inject("node", busy, { command: ["put", "delete"], times: 1 })
        const latency = isRetried ? "500 millis" : "1 second"
        yield* cluster.inject("node", { latency }, { command: ["put", "delete"] })
        const writing = yield* Effect.fork(through(write))
        yield* settle
        // A lookup reads the entry, and then whether its store was cleared.
        yield* cluster.inject("node", { latency: "600 millis" }, { command: "get" })
        const during = yield* Effect.fork(through(store.getOrElse("key", Effect.die("there is a value"))))
        for (const _ of ["first attempt", "second attempt"]) {
          yield* settle
          yield* TestClock.adjust("500 millis")
        }
        yield* Fiber.join(writing)
        const after = yield* Effect.fork(through(store.getOrElse("key", Effect.succeed(1))))
        yield* settle
        yield* cluster.heal()
        yield* TestClock.adjust("2 seconds")
        expect([yield* Fiber.join(during), yield* Fiber.join(after)]).toEqual([0, expected])
      }
    }
  }).pipe(
    Effect.provide(
      TestCluster.layer({ nodes: ["node"], client: { attemptTimeout: "5 seconds", retry: Schedule.recurs(1) } })
    )
  )
)

for (const [name, effect] of writes.filter(([name]) => name !== "GhostDB.flush")) {
  for (const region of ["interruptible", "uninterruptible"] as const) {
    it.effect(`${name}, ${region}: waiting for a value to be stored counts towards its deadline`, () =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster
        yield* GhostDB.get("n:key")
        yield* cluster.inject("node", { latency: "4 seconds" }, { command: ["put", "add", "delete"] })
        const run = yield* Effect.fork(numbers.getOrElse("key", Effect.succeed(1)))
        yield* settle
        yield* TestClock.adjust("1 second")
        const write = yield* Effect.fork(Effect[region](effect))
        yield* settle
        yield* TestClock.adjust("4900 millis")
        expect(Option.isSome(yield* Fiber.poll(run))).toBe(true)
        expect(Option.isNone(yield* Fiber.poll(write))).toBe(true)
        yield* TestClock.adjust("200 millis")
        expect(Option.isSome(yield* Fiber.poll(write))).toBe(true)
      }).pipe(
        Effect.provide(
          TestCluster.layer({ nodes: ["node"], client: { attemptTimeout: "5 seconds", deadline: "5 seconds" } })
        )
      )
    )
  }
}

for (const region of ["interruptible", "uninterruptible"] as const) {
  it.effect(`a write that is ${region} ends by its deadline while one value after another is being stored`, () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      yield* GhostDB.get("n:key")
      yield* cluster.inject("node", { latency: "4 seconds" }, { command: "put" })
      const loaded = Effect.fork(numbers.getOrElse("key", Effect.succeed(1)))
      yield* loaded
      yield* settle
      yield* TestClock.adjust("1 second")
      const write = yield* Effect.fork(Effect[region](Effect.exit(GhostDB.delete("n:key"))))
      yield* settle
      yield* TestClock.adjust("2 seconds")
      yield* loaded
      yield* settle
      yield* TestClock.adjust("2900 millis")
      yield* settle
      expect(Option.isNone(yield* Fiber.poll(write))).toBe(true)
      yield* TestClock.adjust("200 millis")
      yield* settle
      expect(Option.isSome(yield* Fiber.poll(write))).toBe(true)
    }).pipe(
      Effect.provide(
        TestCluster.layer({ nodes: ["node"], client: { attemptTimeout: "5 seconds", deadline: "5 seconds" } })
      )
    )
  )
}

it.effect("neither a remembered failure nor a refresh replaces a put made meanwhile", () =>
  Effect.gen(function* () {
    const options = { failure: { schema: NotFound, ttl: 60 }, staleFor: "1 minute" } as const
    const gate = yield* Effect.makeLatch(false)
    const failing = gate.whenOpen(Effect.fail(new NotFound()))
    const before = yield* Effect.fork(Effect.flip(exact.getOrElse("failing", failing, options)))
    yield* settle
    yield* exact.put("failing", 100)
    yield* gate.open
    expect(yield* Fiber.join(before)).toEqual(new NotFound())
    expect(yield* exact.get("failing")).toEqual(Option.some(100))

    const { close, effect, open } = yield* counter
    yield* exact.put("refreshed", 0)
    yield* TestClock.adjust("60 seconds")
    yield* close
    expect(yield* exact.getOrElse("refreshed", effect, options)).toBe(0)
    yield* settle
    yield* exact.put("refreshed", 100)
    yield* open
    yield* settle
    expect(yield* exact.get("refreshed")).toEqual(Option.some(100))
  }).pipe(Effect.provide(inMemory()))
)

it.effect("callers after a write do not join lookups sent before it", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const gate = yield* Effect.makeLatch(true)
    const slow = { ...db, get: (key: string) => Effect.zipLeft(db.get(key), gate.await) }
    yield* numbers.put("key", 1)
    yield* gate.close
    const before = yield* Effect.fork(inProcess(slow)(numbers.getOrElse("key", Effect.succeed(3))))
    yield* settle
    yield* GhostDB.put("n:key", 2)
    const after = yield* Effect.fork(inProcess(slow)(numbers.getOrElse("key", Effect.succeed(3))))
    yield* settle
    yield* gate.open
    expect(yield* Fiber.join(before)).toBe(1)
    expect(yield* Fiber.join(after)).toBe(2)
  }).pipe(Effect.provide(inMemory()))
)

it.effect("two layers on one client do not share runs in flight", () =>
  Effect.gen(function* () {
    const { close, effect, open, state } = yield* counter
    yield* close
    const context = yield* Layer.build(near)
    const fibers = yield* Effect.forEach(
      [numbers.getOrElse("key", effect), Effect.provide(numbers.getOrElse("key", effect), context)],
      (lookup) => Effect.fork(lookup)
    )
    yield* settle
    expect(state.runs).toBe(2)
    yield* open
    yield* Effect.forEach(fibers, Fiber.join)
  }).pipe(Effect.scoped, Effect.provide(inMemory()))
)
