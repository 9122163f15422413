/** Concurrent gets through a near cache. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Latch, Layer, Option, Schema, Scope } from "effect"
import { GhostDB, type GhostDBService, NearCache, TestCluster } from "effect-ghostdb"
import * as Service from "../../src/core/backend/Service.ts"
import { Hit } from "../../src/core/model/Answer.ts"
import { NearRequests } from "../../src/near/NearRequests.ts"
import { start } from "../cache/table-driven/scenes.ts"
import { settle } from "../support/cache.ts"
import * as TestClock from "../support/TestClock.ts"

const keys = Array.from({ length: 20 }, (_, i) => `key:${i}`)
const putAll = (value: string) => GhostDB.putMany(keys.map((key) => [key, value] as const))

const behind = Layer.provideMerge(
  NearCache.layer({ capacity: 100, ttl: "100 millis", consistent: false }),
  TestCluster.layer({ client: { replicas: 10, attemptTimeout: "1 second", deadline: "1 second" } })
)

/** The client with middleware around a near cache's requests. A wrapper would be called for each of its callers. */
const aroundReads = (db: GhostDBService, around: <A>(request: Effect.Effect<A>) => Effect.Effect<A>) => {
  const backend = Service.backendOf(db)
  return Service.make({ ...backend, getMany: (keys, options) => around(backend.getMany(keys, options)) })
}

/** A key for each node. */
const keyOfEach = Effect.gen(function* () {
  const cluster = yield* TestCluster
  return yield* Effect.forEach(cluster.nodes, (node) =>
    Effect.map(
      Effect.flatMap(cluster.node(node), ({ entries }) => entries),
      ([entry]) => ({
        node,
        key: entry?.key ?? ""
      })
    )
  )
})

describe("concurrent gets through a near cache", () => {
  it.effect(
    "one that joins a getMany is answered with its own key, and slower keys do not prolong how long it is held",
    () =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster
        yield* putAll("old")
        const [slow, fast] = yield* keyOfEach
        yield* cluster.inject(slow!.node, { latency: "500 millis" })
        yield* cluster.inject(fast!.node, { latency: "100 millis" })
        const many = yield* Effect.forkChild(GhostDB.getMany(keys))
        yield* settle
        yield* TestClock.adjust("50 millis")
        const joined = yield* Effect.forkChild(GhostDB.get(fast!.key))
        yield* settle
        yield* TestClock.adjust("60 millis")
        expect(Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(joined.pollUnsafe())))).toBe(true)
        expect(yield* Fiber.join(joined)).toEqual(Option.some("old"))
        const other = yield* cluster.client({ replicas: 10 })
        const put = yield* Effect.forkChild(other.put(fast!.key, "new"))
        yield* settle
        yield* TestClock.adjust("200 millis")
        yield* Fiber.join(put)
        const later = yield* Effect.forkChild(GhostDB.get(fast!.key))
        yield* settle
        yield* TestClock.adjust("500 millis")
        expect(yield* Fiber.join(later)).toEqual(Option.some("new"))
        yield* Fiber.join(many)
      }).pipe(Effect.provide(behind))
  )

  for (const name of ["get", "getMany"] as const) {
    it.effect(`a get that joins an abandoned ${name} ends by its own deadline`, () =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster
        yield* putAll("value")
        const [{ key } = { key: "" }] = yield* keyOfEach
        for (const node of cluster.nodes) yield* cluster.inject(node, "hang", { command: "get" })
        const ask: Effect.Effect<unknown, unknown, GhostDB> =
          name === "get" ? GhostDB.get(key) : GhostDB.getMany([key, "other"])
        const first = yield* Effect.forkChild(Effect.exit(ask))
        yield* settle
        yield* TestClock.adjust("900 millis")
        const second = yield* Effect.forkChild(Effect.exit(GhostDB.get(key)))
        yield* settle
        yield* TestClock.adjust("50 millis")
        yield* Fiber.interrupt(first)
        yield* settle
        yield* TestClock.adjust("960 millis")
        yield* settle
        const exit = Option.getOrThrow(yield* Effect.sync(() => Option.fromNullishOr(second.pollUnsafe())))
        expect(Exit.isSuccess(exit) && Exit.isFailure(exit.value)).toBe(true)
      }).pipe(Effect.provide(behind))
    )
  }

  it.effect("a shared request is interrupted only when its last caller is", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      yield* db.put("key", 1)
      let asked = 0
      let ended = 0
      const gate = yield* Latch.make(false)
      const observed = aroundReads(db, (effect) =>
        Effect.suspend(() => {
          asked++
          return Effect.onInterrupt(gate.whenOpen(effect), () => Effect.sync(() => ended++))
        })
      )
      const near = yield* Effect.provideService(
        Layer.build(NearCache.layer({ capacity: 10, ttl: 60, consistent: false })),
        GhostDB,
        observed
      )
      const get = Effect.provide(GhostDB.get("key"), near)
      const waiting = yield* Effect.forEach([1, 2, 3], () => Effect.forkChild(get))
      yield* settle
      yield* Effect.forEach(waiting.slice(0, 2), (fiber) => Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)))
      expect([asked, ended]).toEqual([1, 0])
      yield* Fiber.interrupt(waiting[2]!)
      yield* settle
      expect([asked, ended]).toEqual([1, 1])
      const again = yield* Effect.forEach([1, 2], () => Effect.forkChild(get))
      yield* settle
      yield* Fiber.interrupt(again[0]!)
      yield* gate.open
      expect(yield* Fiber.join(again[1]!)).toEqual(Option.some(1))
      expect([asked, ended]).toEqual([2, 1])
      expect(yield* get).toEqual(Option.some(1))
      expect(asked).toBe(2)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("the end of a request for an overwritten key leaves the next one joinable", () =>
    Effect.gen(function* () {
      let asked = 0
      const gate = yield* Latch.make(false)
      const slow = aroundReads(yield* GhostDB, (effect) =>
        Effect.suspend(() => {
          asked++
          return gate.whenOpen(effect)
        })
      )
      const near = yield* Effect.provideService(
        Layer.build(NearCache.layer({ capacity: 10, ttl: 60, consistent: false })),
        GhostDB,
        slow
      )
      const get = Effect.forkChild(Effect.provide(GhostDB.get("key"), near))
      const before = yield* get
      yield* settle
      yield* Effect.provide(GhostDB.put("key", 2), near)
      const after = yield* get
      yield* settle
      yield* Fiber.interrupt(before)
      yield* settle
      const joined = yield* get
      yield* settle
      expect(asked).toBe(2)
      yield* gate.open
      expect(yield* Fiber.join(after)).toEqual(Option.some(2))
      expect(yield* Fiber.join(joined)).toEqual(Option.some(2))
      expect(yield* Effect.provide(GhostDB.get("key"), near)).toEqual(Option.some(2))
      expect(asked).toBe(2)
    }).pipe(Effect.provide(TestCluster.layer()))
  )
})

describe("a later get sends a request of its own", () => {
  /** Requests that give their number when `reply` is called, and that take long to end if they are interrupted. */
  const setUp = Effect.fnUntraced(function* (isolatesCallers = false) {
    const requests = new NearRequests({ ...Service.backendOf(yield* GhostDB).context, isolatesCallers })
    const [replies, ended] = [Array.of<() => void>(), yield* Latch.make()]
    const get = (variant = "usual") =>
      start(
        requests.get(["key"], {
          variant,
          hold: () => {},
          ask: (_, onFound) =>
            Effect.suspend(() => {
              const number = replies.push(() => onFound(0, Exit.succeed(new Hit(number))))
              return Effect.uninterruptible(ended.await)
            })
        })
      )
    /** Starts a further get, answers all requests, and gives the number of the one that has answered that get. */
    const next = Effect.gen(function* () {
      const later = yield* get()
      for (const reply of replies) reply()
      const [result] = yield* Effect.andThen(ended.open, Fiber.join(later))
      return yield* result!
    })
    return { get, next, replies, requests }
  })
  type Scene = Effect.Success<ReturnType<typeof setUp>>

  const cases: Record<string, (scene: Scene) => Effect.Effect<unknown>> = {
    "has been answered, while one of another kind is still open": ({ get, replies }) =>
      Effect.map(Effect.all([get(), get("strict")]), () => replies[0]?.()),
    "has lost its last caller, and is still ending": ({ get }) =>
      Effect.andThen(
        Effect.flatMap(get(), (fiber) => Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))),
        get("strict")
      ),
    "was sent before a write": ({ get, requests }) =>
      Effect.map(Effect.all([get(), get("strict")]), () => requests.write("key"))
  }
  for (const [state, before] of Object.entries(cases)) {
    it.effect(`if the earlier one ${state}`, () =>
      Effect.gen(function* () {
        const scene = yield* setUp()
        expect(yield* Effect.andThen(before(scene), scene.next)).toMatchObject({ value: 3 })
      }).pipe(Effect.provide(TestCluster.layer({ nodes: 1 })))
    )
  }

  it.effect("where the runtime may drop the earlier caller's work", () =>
    Effect.gen(function* () {
      const { get, next } = yield* setUp(true)
      expect(yield* Effect.andThen(get(), next)).toMatchObject({ value: 2 })
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 1 })))
  )
})

describe("a client that is closed", () => {
  const numbers = GhostDB.forSchema(Schema.Number, { prefix: "", ttl: 60 })
  const commands: ReadonlyArray<readonly [string, Effect.Effect<unknown, unknown, GhostDB>]> = [
    ["get", GhostDB.get("key")],
    ["getMany", GhostDB.getMany(["a", "b"])],
    ["getOrElse", numbers.getOrElse("key", Effect.succeed(1))],
    ["getOrElse with a limit", numbers.getOrElse("key", Effect.succeed(1), { timeout: { hard: "1 second" } })]
  ]
  for (const [name, command] of commands) {
    it.effect(`${name} through its near cache ends, even in an uninterruptible region`, () =>
      Effect.gen(function* () {
        const scope = yield* Scope.make()
        const context = yield* Layer.buildWithScope(behind, scope)
        yield* Scope.close(scope, Exit.void)
        const exit = yield* Effect.exit(Effect.uninterruptible(Effect.provide(command, context)))
        expect(Exit.hasInterrupts(exit)).toBe(false)
      })
    )
  }
})
