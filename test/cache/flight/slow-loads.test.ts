/** One caller's trouble stays its own: a load that is interrupted, or that hangs, does not hold up the other callers. */
import { describe, expect } from "@effect/vitest"
import { Clock, Effect, Fiber, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Clocks from "../../support/Clocks.ts"
import { all } from "../../support/cache.ts"
import { pass, test } from "../../support/logged.ts"
import { elsewhere, heldUp, start, within } from "../table-driven/scenes.ts"

const minute = 60_000
const reports = GhostDB.store("report", Schema.String, { ttl: "1 day" })
const read = <E, R>(load: Effect.Effect<string, E, R>) => reports.getOrElse("daily", load)

/** A query that takes so long, and counts how often it has begun. */
const query = (millis: number) => {
  const counted: { runs: number; readonly effect: Effect.Effect<string> } = {
    runs: 0,
    effect: Effect.suspend(() => Effect.delay(Effect.succeed(`run ${++counted.runs}`), millis))
  }
  return counted
}

describe("after an interrupted load", () => {
  /** The first caller leaves. The second takes over with this load, and the third goes on waiting. */
  const takenOver = (load: Effect.Effect<string, string>) =>
    Effect.gen(function* () {
      const { fiber: first } = yield* heldUp(read)
      const [second, third] = [yield* start(read(load)), yield* start(read(Effect.succeed("third")))]
      yield* Effect.all([Effect.andThen(Fiber.interrupt(first), Fiber.await(first)), pass(10)])
      return { second, third }
    })

  /** A request every half second, each with a timeout of two. It gives how many have timed out. */
  const timeouts = (load: Effect.Effect<string>) =>
    Effect.gen(function* () {
      const request = (at: number) => Effect.delay(Effect.timeoutOption(read(load), 2000), 500 * at)
      const results = yield* Effect.forkChild(Effect.forEach(Array.from({ length: 16 }).keys(), request, all))
      for (let step = 0; step < 20; step++) yield* pass(500)
      return (yield* Fiber.join(results)).filter(Option.isNone).length
    })

  test("a query that is a little slower than every caller's timeout still ends", () =>
    Effect.gen(function* () {
      expect(yield* timeouts(query(2400).effect)).toBeLessThanOrEqual(7)
      expect(yield* reports.get("daily")).toEqual(Option.some("run 2"))
    }))

  test("new callers do not wait for a next load that hangs too", () =>
    Effect.gen(function* () {
      let runs = 0
      expect(
        yield* timeouts(Effect.suspend(() => (++runs <= 2 ? Effect.never : Effect.succeed("new"))))
      ).toBeLessThanOrEqual(8)
      expect(runs).toBe(3)
    }))

  test("if the next load hangs, another caller's effect has its turn, and answers both", () =>
    Effect.gen(function* () {
      const { second, third } = yield* takenOver(Effect.never)
      expect(yield* within(minute, Effect.forEach([second, third], Fiber.join))).toEqual(["third", "third"])
    }))

  test("the next load ends with the last caller that waits for it", () =>
    Effect.gen(function* () {
      let isInterrupted = false
      const onInterrupt = () => Effect.sync(() => (isInterrupted = true))
      const { second, third } = yield* takenOver(Effect.onInterrupt(Effect.never, onInterrupt))
      yield* Effect.all([Effect.andThen(Fiber.interrupt(second), Fiber.await(second)), pass(10)])
      expect(isInterrupted).toBe(false)
      yield* Effect.all([Effect.andThen(Fiber.interrupt(third), Fiber.await(third)), pass(10)])
      expect(isInterrupted).toBe(true)
    }))

  test("its failure is shared, unless its caller has left, whose connection it may have needed", () =>
    Effect.gen(function* () {
      const failing = Effect.delay(Effect.fail("closed"), 100)
      expect(yield* within(100, Fiber.join((yield* takenOver(failing)).third))).toBe("closed")
      const { second, third } = yield* takenOver(failing)
      expect(
        yield* Effect.andThen(
          Effect.andThen(Fiber.interrupt(second), Fiber.await(second)),
          within(100, Fiber.join(third))
        )
      ).toBe("third")
    }))

  test("a batch is taken over as one", () =>
    Effect.gen(function* () {
      const batches: Array<number> = []
      const readAll = (row: Effect.Effect<string>) =>
        reports.getOrElseMany(["a", "b", "c"], (keys) => {
          batches.push(keys.length)
          return Effect.map(row, (row) => keys.map((key) => [key, row] as const))
        })
      const { fiber: first } = yield* heldUp(readAll)
      const second = yield* start(readAll(Effect.succeed("new")))
      yield* Fiber.interrupt(first)
      expect([...(yield* Fiber.join(second)).values()]).toEqual(["new", "new", "new"])
      expect(batches).toEqual([3, 3])
    }))
})

describe("a slow load", () => {
  test("is shared for a minute, without a warning", (logged) =>
    Effect.gen(function* () {
      const slow = query(minute - 1)
      const callers = [yield* start(read(slow.effect)), yield* start(read(slow.effect))]
      yield* pass(minute / 2)
      callers.push(yield* start(read(slow.effect)))
      yield* pass(minute)
      expect(yield* Effect.forEach(callers, Fiber.join)).toEqual(["run 1", "run 1", "run 1"])
      expect(logged("GhostDB")).toEqual([])
    }))

  test("has one timer for all its callers, which ends with it", () =>
    Effect.gen(function* () {
      const clock = yield* Clock.Clock
      let timers = 0
      const counting = Clocks.make({
        wall: () => clock.currentTimeMillisUnsafe(),
        monotonic: () => clock.monotonicTimeNanosUnsafe(),
        sleep: (duration) =>
          Effect.acquireUseRelease(
            Effect.sync(() => timers++),
            () => clock.sleep(duration),
            () => Effect.sync(() => timers--)
          )
      })
      const { finish } = yield* heldUp((row) => Effect.provideService(read(row), Clock.Clock, counting))
      const before = timers
      for (let caller = 0; caller < 3; caller++) yield* start(read(Effect.succeed("needless")))
      expect(timers - before).toBe(1)
      yield* Effect.all([finish, pass(1)])
      expect(timers).toBe(0)
    }))

  test("is shared for longer with timeout.hard, or with a longer lease", () =>
    Effect.gen(function* () {
      for (const options of [{ timeout: { hard: "10 minutes" } }, { lock: { lease: "10 minutes" } }] as const) {
        const slow = query(5 * minute)
        const call = reports.getOrElse(JSON.stringify(options), slow.effect, options)
        const callers = [yield* start(call), yield* start(call)]
        for (let step = 0; step < 6; step++) yield* pass(minute)
        expect([...(yield* Effect.forEach(callers, Fiber.join)), slow.runs]).toEqual(["run 1", "run 1", 1])
      }
    }))

  test("lets its callers go when another caller finds a value", () =>
    Effect.gen(function* () {
      const readAll = (row: Effect.Effect<string>) =>
        reports.getOrElseMany(["a", "b"], (keys) => Effect.map(row, (row) => keys.map((key) => [key, row] as const)))
      yield* heldUp(readAll)
      const waiter = yield* start(Effect.map(readAll(Effect.succeed("loaded")), (found) => [...found.values()]))
      yield* Effect.all([elsewhere(readAll(Effect.succeed("new"))), pass(5000), readAll(Effect.succeed("loaded"))])
      expect(yield* within(10, Fiber.join(waiter))).toEqual(["new", "new"])
    }))

  test("still answers the callers that have given up on it, if it ends before the next", () =>
    Effect.gen(function* () {
      const slow = query(1.5 * minute)
      const callers = [yield* start(read(slow.effect)), yield* start(read(slow.effect))]
      yield* pass(minute)
      expect(yield* within(minute / 2, Effect.forEach(callers, Fiber.join))).toEqual(["run 1", "run 1"])
    }))
})

describe("loads that hang", () => {
  test("get more time one after the other, and the key is loaded once the source is back", (logged) =>
    Effect.gen(function* () {
      let [runs, isBack] = [0, false]
      const load = Effect.suspend(() => (++runs && isBack ? Effect.succeed("new") : Effect.never))
      const runsByMinute: Array<number> = []
      for (let at = 0; at < 6; at++) {
        yield* Effect.all([start(read(load)), start(read(load))])
        runsByMinute.push(runs)
        isBack = at === 5
        yield* pass(minute)
      }
      expect(runsByMinute).toEqual([1, 2, 2, 3, 3, 3])
      expect(yield* within(10, read(load))).toBe("new")
      expect(logged("a load has run for a minute")).toHaveLength(3)
    }))

  test("store nothing if they end after a write", () =>
    Effect.gen(function* () {
      const { finish } = yield* heldUp(read)
      yield* Effect.all([pass(minute), elsewhere(reports.delete("daily"))])
      expect(yield* read(Effect.succeed("new"))).toBe("new")
      yield* finish
      expect(yield* reports.get("daily")).toEqual(Option.some("new"))
    }))
})
