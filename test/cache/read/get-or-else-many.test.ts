/** Cache-aside for many keys with one loader. */
import { describe, expect, it } from "@effect/vitest"
import { Data, Deferred, Effect, Exit, Fiber, Latch, Option, Ref, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import { all, counter, settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"
import { afterGet, tapped } from "../../support/tapped.ts"

const numbers = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60, expiry: "exact" })

const lengths = Effect.map(Ref.make<ReadonlyArray<ReadonlyArray<string>>>([]), (calls) => ({
  calls: Ref.get(calls),
  loader: (keys: ReadonlyArray<string>) =>
    Effect.as(
      Ref.update(calls, (all) => [...all, keys]),
      keys.map((key) => [key, key.length] as const)
    )
}))

describe("getOrElseMany", () => {
  it.effect("the loader runs once, for the missing keys, and its values are stored", () =>
    Effect.gen(function* () {
      const { calls, loader } = yield* lengths
      yield* numbers.put("bb", 20)
      const values = yield* numbers.getOrElseMany(["ccc", "bb", "a", "bb"], loader)
      expect([...values]).toEqual([
        ["ccc", 3],
        ["bb", 20],
        ["a", 1]
      ])
      expect(yield* calls).toEqual([["ccc", "a"]])
      expect([...(yield* numbers.getOrElseMany(["a", "ccc"], loader))]).toEqual([
        ["a", 1],
        ["ccc", 3]
      ])
      expect((yield* calls).length).toBe(1)
      expect(yield* numbers.getOrElseMany([], loader)).toEqual(new Map())
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("500 missing keys are one load", () =>
    Effect.gen(function* () {
      const { calls, loader } = yield* lengths
      const keys = Array.from({ length: 500 }, (_, i) => `key-${i}`)
      expect((yield* numbers.getOrElseMany(keys, loader)).size).toBe(500)
      expect((yield* calls).map(({ length }) => length)).toEqual([500])
      expect((yield* numbers.getSomes(keys)).size).toBe(500)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a key that the loader does not return is left out; others waiting for it run their own effect", () =>
    Effect.gen(function* () {
      const gate = yield* Deferred.make<void>()
      const batch = yield* Effect.forkChild(
        numbers.getOrElseMany(["known", "unknown"], () => Effect.as(Deferred.await(gate), [["known", 1] as const]))
      )
      yield* TestClock.adjust("1 millis")
      const single = yield* Effect.forkChild(numbers.getOrElse("unknown", Effect.succeed(7)))
      yield* TestClock.adjust("1 millis")
      yield* Deferred.succeed(gate, undefined)
      expect([...(yield* Fiber.join(batch))]).toEqual([["known", 1]])
      expect(yield* Fiber.join(single)).toBe(7)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a key that the loader does not return is also left out with a hard timeout or a lock", () =>
    Effect.gen(function* () {
      const loader = (keys: ReadonlyArray<string>) =>
        Effect.succeed(keys.filter((key) => key !== "unknown").map((key) => [key, 1] as const))
      for (const options of [{ timeout: { hard: "1 second" } }, { lock: true }] as const) {
        expect([...(yield* numbers.getOrElseMany(["known", "unknown"], loader, options))]).toEqual([["known", 1]])
        expect([...(yield* numbers.getOrElseMany(["unknown"], loader, options))]).toEqual([])
      }
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("keys that have a timeout each share one run, which ends when no caller waits", () =>
    Effect.gen(function* () {
      const { calls, loader } = yield* lengths
      const options = { timeout: { hard: "1 second" } } as const
      expect([...(yield* numbers.getOrElseMany(["a", "bb"], loader, options))]).toEqual([
        ["a", 1],
        ["bb", 2]
      ])
      expect(yield* calls).toEqual([["a", "bb"]])
      const ended = yield* Deferred.make<void>()
      const hanging = () => Effect.onInterrupt(Effect.never, () => Deferred.succeed(ended, undefined))
      const fiber = yield* Effect.forkChild(numbers.getOrElseMany(["c", "d"], hanging, options))
      yield* TestClock.adjust("1 millis")
      expect(yield* Deferred.isDone(ended)).toBe(false)
      yield* Fiber.interrupt(fiber)
      yield* Deferred.await(ended)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("it shares runs with getOrElse, both ways", () =>
    Effect.gen(function* () {
      const { calls, loader } = yield* lengths
      const gate = yield* Deferred.make<number>()
      const first = yield* Effect.forkChild(numbers.getOrElse("a", Deferred.await(gate)))
      yield* TestClock.adjust("1 millis")
      const batch = yield* Effect.forkChild(numbers.getOrElseMany(["a", "bb"], loader))
      yield* TestClock.adjust("1 millis")
      expect(yield* calls).toEqual([["bb"]])
      yield* Deferred.succeed(gate, 100)
      expect(yield* Fiber.join(first)).toBe(100)
      expect([...(yield* Fiber.join(batch))]).toEqual([
        ["a", 100],
        ["bb", 2]
      ])

      const open = yield* Deferred.make<void>()
      const loading = yield* Effect.forkChild(
        numbers.getOrElseMany(["x", "y"], (keys) => Effect.andThen(Deferred.await(open), loader(keys)))
      )
      yield* TestClock.adjust("1 millis")
      const joined = yield* Effect.forkChild(numbers.getOrElse("x", Effect.die(new Error("not shared"))))
      yield* TestClock.adjust("1 millis")
      yield* Deferred.succeed(open, undefined)
      expect(yield* Fiber.join(joined)).toBe(1)
      expect((yield* Fiber.join(loading)).size).toBe(2)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a failure of the loader is the result, and is not stored", () =>
    Effect.gen(function* () {
      class Broken extends Data.Error<{ readonly why: string }> {}
      yield* numbers.put("a", 1)
      expect(
        yield* Effect.flip(numbers.getOrElseMany(["a", "b"], () => Effect.fail(new Broken({ why: "no database" }))))
      ).toEqual(new Broken({ why: "no database" }))
      expect(yield* numbers.get("b")).toEqual(Option.none())
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("the loader is interrupted with its last caller", () =>
    Effect.gen(function* () {
      const ended = yield* Deferred.make<void>()
      const fiber = yield* Effect.forkChild(
        numbers.getOrElseMany(["a", "b"], () =>
          Effect.onInterrupt(Effect.never, () => Deferred.succeed(ended, undefined))
        )
      )
      yield* TestClock.adjust("1 millis")
      expect(Exit.hasInterrupts(yield* Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)))).toBe(true)
      yield* Deferred.await(ended)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("if the caller that loads is interrupted, the others load together", () =>
    Effect.gen(function* () {
      const { calls, loader } = yield* lengths
      const first = yield* Effect.forkChild(numbers.getOrElseMany(["a", "bb", "ccc"], () => Effect.never))
      yield* TestClock.adjust("1 millis")
      const second = yield* Effect.forkChild(numbers.getOrElseMany(["bb", "dddd", "a"], loader))
      yield* TestClock.adjust("1 millis")
      expect(yield* calls).toEqual([["dddd"]])
      yield* Fiber.interrupt(first)
      expect([...(yield* Fiber.join(second))]).toEqual([
        ["bb", 2],
        ["dddd", 4],
        ["a", 1]
      ])
      expect(yield* calls).toEqual([["dddd"], ["bb", "a"]])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a caller that shares the lookup of a key that was found does not wait for the loader", () =>
    Effect.gen(function* () {
      yield* numbers.put("a", 10)
      const [replies, asked] = [yield* Latch.make(), [] as Array<string>]
      const db = yield* tapped(afterGet((key) => Effect.as(replies.await, asked.push(key))))
      const answered: Array<number> = []
      const batch = numbers.getOrElseMany(["a", "bb"], () => Effect.never)
      const single = Effect.map(numbers.getOrElse("a", Effect.succeed(0)), (value) => answered.push(value))
      yield* Effect.all([
        Effect.forkChild(inProcess(db)(Effect.all([batch, single], all))),
        settle,
        replies.open,
        settle
      ])
      expect([asked.toSorted(), answered]).toEqual([["n:a", "n:bb"], [10]])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a key that is written while it is loaded keeps the written value", () =>
    Effect.gen(function* () {
      const gate = yield* Deferred.make<void>()
      const { loader } = yield* lengths
      const batch = yield* Effect.forkChild(
        numbers.getOrElseMany(["a", "bb"], (keys) => Effect.andThen(Deferred.await(gate), loader(keys)))
      )
      yield* TestClock.adjust("1 millis")
      yield* numbers.put("a", 50)
      yield* Deferred.succeed(gate, undefined)
      expect([...(yield* Fiber.join(batch)).values()]).toEqual([1, 2])
      expect([...(yield* numbers.getSomes(["a", "bb"])).values()]).toEqual([50, 2])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a failure is remembered if the loader was asked for one key: of several, any may have failed", () =>
    Effect.gen(function* () {
      const find = (key: string) =>
        key === "none" ? Effect.fail("there is no such user") : Effect.succeed([key, 1] as const)
      for (const [prefix, options] of [
        ["plain:", {}],
        ["timeout:", { timeout: { hard: "10 seconds" } }],
        ["lock:", { lock: true }]
      ] as const) {
        const failure = { schema: Schema.String, ttl: 60 } as const
        const users = GhostDB.forSchema(Schema.Number, { prefix, ttl: 60, expiry: "exact", failure, ...options })
        const some = (...keys: ReadonlyArray<string>) => users.getOrElseMany(keys, (keys) => Effect.forEach(keys, find))
        expect(yield* Effect.flip(some("a", "none"))).toBe("there is no such user")
        expect(yield* users.getOrElse("a", Effect.succeed(1))).toBe(1)
        expect(yield* Effect.flip(some("a", "none"))).toBe("there is no such user")
        expect(yield* Effect.flip(users.getOrElse("none", Effect.succeed(1)))).toBe("there is no such user")
      }
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("if a loader of several keys fails, a getOrElse that waits for one of them runs its own effect", () =>
    Effect.gen(function* () {
      const timeout = { hard: "10 seconds" } as const
      for (const [prefix, first, one] of [
        ["plain:", {}, {}],
        ["timeouts:", { timeout }, { timeout }],
        ["timeout:", { timeout }, {}]
      ] as const) {
        const users = GhostDB.forSchema(Schema.Number, { prefix, ttl: 60 })
        const { close, effect, open, state } = yield* counter
        yield* close
        const failing = () => Effect.andThen(effect, Effect.fail("there is no such user"))
        const some = yield* Effect.forkChild(Effect.flip(users.getOrElseMany(["a", "none"], failing, first)))
        yield* settle
        // These may wait for the others, who wait for the first.
        const others = yield* Effect.forkChild(Effect.flip(users.getOrElseMany(["a"], failing)))
        yield* settle
        const waiting = yield* Effect.forkChild(Effect.replicateEffect(users.getOrElse("a", effect, one), 10, all))
        yield* settle
        expect(state.runs).toBe(1)
        yield* open
        expect(yield* Fiber.join(some)).toBe("there is no such user")
        expect(yield* Fiber.join(others)).toBe("there is no such user")
        expect(new Set(yield* Fiber.join(waiting))).toEqual(new Set([2]))
      }
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("the loader still works during an outage of the cache", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      yield* Effect.forEach(cluster.nodes, cluster.stop)
      const { calls, loader } = yield* lengths
      expect((yield* numbers.getOrElseMany(["a", "bb"], loader)).get("bb")).toBe(2)
      expect(yield* calls).toEqual([["a", "bb"]])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a stale value ends when the loader has none any more", () =>
    Effect.gen(function* () {
      for (const lock of [false, true]) {
        const options = { prefix: `${lock}`, ttl: 10, expiry: "exact", staleFor: "1 hour", lock } as const
        const rows = GhostDB.forSchema(Schema.Number, options)
        yield* rows.putMany([
          ["a", 1],
          ["deleted", 2]
        ])
        yield* TestClock.adjust("30 seconds")
        const some = rows.getOrElseMany(["a", "deleted"], () => Effect.succeed([["a", 3] as const]))
        expect([...(yield* some).values()]).toEqual([1, 2])
        yield* settle
        expect([...(yield* some)]).toEqual([["a", 3]])
      }
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a stale value is served, and refreshed by the loader", () =>
    Effect.gen(function* () {
      const stale = GhostDB.forSchema(Schema.Number, { prefix: "s:", ttl: 10, expiry: "exact", staleFor: "1 hour" })
      const { calls, loader } = yield* lengths
      yield* stale.putMany([
        ["a", 10],
        ["bb", 20]
      ])
      yield* TestClock.adjust("30 seconds")
      expect([...(yield* stale.getOrElseMany(["a", "bb"], loader)).values()]).toEqual([10, 20])
      yield* TestClock.adjust("1 second")
      expect((yield* calls).flat()).toEqual(["a", "bb"])
      expect([...(yield* stale.getSomes(["a", "bb"])).values()]).toEqual([1, 2])
    }).pipe(Effect.provide(TestCluster.layer()))
  )
})
