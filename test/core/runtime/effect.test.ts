/** What the package relies on in Effect's runtime: its registries, references and clocks, and the order of fibers. */

import { describe, expect, it } from "@effect/vitest"
import { Clock, Deferred, Effect, Exit, Fiber, Latch, Layer, Metric, Option } from "effect"
import { ClientMetrics, GhostDB, TestCluster } from "effect-ghostdb"
import * as Interception from "../../../src/core/backend/Interception.ts"
import * as Eager from "../../../src/core/runtime/Eager.ts"
import * as Later from "../../../src/core/runtime/Later.ts"
import * as Clocks from "../../support/Clocks.ts"

describe("metrics", () => {
  it.effect("a client counts only in the registry of the context in which it is built", () =>
    Effect.gen(function* () {
      const hits = Effect.map(Metric.value(ClientMetrics.operations("get", "hit")), ({ count }) => count)
      const sent = Effect.map(Metric.value(ClientMetrics.cacheAsideMisses), ({ count }) => count)
      const before = [yield* hits, yield* sent]
      const own = new Map()
      const inOwn = Effect.provideService(Metric.MetricRegistry, own)
      const layer = Layer.provide(TestCluster.layer(), Layer.succeed(Metric.MetricRegistry, own))
      yield* Effect.gen(function* () {
        yield* GhostDB.put("a", 1)
        yield* GhostDB.get("a")
      }).pipe(Effect.provide(layer))
      expect([yield* hits, yield* sent]).toEqual(before)
      expect(yield* inOwn(hits)).toBe(1)
    })
  )

  it.effect("two clients do not share their counts", () =>
    Effect.gen(function* () {
      const hitsIn = (registry: Map<string, never>) =>
        Effect.provideService(Metric.value(ClientMetrics.operations("get", "hit")), Metric.MetricRegistry, registry)
      const use = (registry: Map<string, never>, times: number) =>
        Effect.gen(function* () {
          yield* GhostDB.put("a", 1)
          for (let i = 0; i < times; i++) yield* GhostDB.get("a")
        }).pipe(Effect.provide(Layer.provide(TestCluster.layer(), Layer.succeed(Metric.MetricRegistry, registry))))
      const [first, second] = [new Map<string, never>(), new Map<string, never>()]
      yield* use(first, 2)
      yield* use(second, 3)
      expect([(yield* hitsIn(first)).count, (yield* hitsIn(second)).count]).toEqual([2, 3])
    })
  )
})

describe("interceptors", () => {
  it.effect("a fiber inherits the interceptor of the one that forked it, which ends with its command", () =>
    Effect.gen(function* () {
      const { current, direct } = Interception
      const forked = Effect.flatMap(Effect.forkChild(current), Fiber.join)
      const seen = yield* Interception.within(direct, Effect.all([current, forked], { concurrency: 2 }))
      expect([...seen, yield* current]).toEqual([direct, direct, undefined])
    })
  )
})

describe("interruption", () => {
  it.live("an interrupted caller does not wait for uninterruptible work", () =>
    Effect.gen(function* () {
      const latch = yield* Latch.make()
      const started = yield* Deferred.make<void>()
      const stubborn = Effect.uninterruptible(Effect.andThen(Deferred.succeed(started, undefined), latch.await))
      const fiber = yield* Effect.forkChild(Later.endInBackground(stubborn))
      yield* Deferred.await(started)
      // Without `endInBackground`, this would wait forever, because the latch is opened only afterwards.
      yield* Fiber.interrupt(fiber)
      yield* latch.open
      expect(Exit.hasInterrupts(yield* Fiber.await(fiber))).toBe(true)
    })
  )
})

describe("time", () => {
  it.effect("follows the monotonic clock: setting the wall clock ends no command", () =>
    Effect.gen(function* () {
      const clock = yield* Clock.Clock
      let wall = 0
      const jumping = Clocks.make({
        wall: () => (wall += 3_600_000),
        monotonic: () => clock.monotonicTimeNanosUnsafe(),
        sleep: (duration) => clock.sleep(duration)
      })
      const both = Effect.gen(function* () {
        yield* GhostDB.put("a", 1)
        return [yield* GhostDB.get("a"), (yield* GhostDB.getMany(["a"])).get("a")]
      })
      const provided = Effect.provideService(Effect.provide(both, TestCluster.layer()), Clock.Clock, jumping)
      expect(yield* provided).toMatchObject([Option.some(1), { _tag: "Success" }])
    })
  )
})

describe("waiting fibers", () => {
  it.effect("continue only after the code that releases them has finished", () =>
    Effect.gen(function* () {
      const lines: Array<string> = []
      const latch = yield* Latch.make()
      const deferred = yield* Deferred.make<string>()
      const wait = <A>(name: string, until: Effect.Effect<A>) =>
        Effect.forkChild(
          Effect.map(until, () => lines.push(name)),
          { startImmediately: true }
        )
      const fibers = [yield* wait("latch", latch.await), yield* wait("deferred", Deferred.await(deferred))]
      Later.open(latch)
      Later.complete(deferred, Exit.succeed("first"))
      Later.complete(deferred, Exit.succeed("second"))
      expect([latch.isOpen(), Deferred.isDoneUnsafe(deferred)]).toEqual([true, true])
      lines.push("work")
      yield* Fiber.awaitAll(fibers)
      expect(lines).toEqual(["work", "latch", "deferred"])
      expect(yield* Deferred.await(deferred)).toBe("first")
    })
  )
})

describe("results that are effects", () => {
  it("only a finished success has a value: any other effect has to run", () => {
    expect(Eager.valueOf(Exit.succeed(1))).toBe(1)
    expect(Eager.valueOf(Effect.succeed(1))).toBe(1)
    for (const other of [Exit.die("defect"), Exit.fail("no"), Effect.sync(() => 1)])
      expect(Eager.isSuccess<unknown, unknown, never>(other)).toBe(false)
  })
})
