/** `GhostDB.awaitIdle` ends when the background work is done, whatever is stacked on the client. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Layer, Option, Schema, type Scope, Stream } from "effect"
import { GhostDB, NearCache, TestCluster, Transactions } from "effect-ghostdb"
import { counter, settle } from "../support/cache.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"

type Service = Effect.Success<typeof GhostDB>

const numbers = GhostDB.forSchema(Schema.Number, {
  prefix: "",
  expiry: "exact",
  ttl: "1 minute",
  staleFor: "1 hour",
  tags: ["all"]
})

const test = (name: string, body: () => Effect.Effect<void, unknown, GhostDB | TestCluster | Scope.Scope>) =>
  it.effect(name, () => Effect.provide(body(), Layer.provideMerge(TestCluster.layer({ nodes: 1 }), recorder().layer)))

/** Checks that `awaitIdle` waits until `finish` has run, and then ends. */
const waitsFor = <E, R>(finish: Effect.Effect<unknown, E, R>) =>
  Effect.gen(function* () {
    const waiting = yield* Effect.forkChild(GhostDB.awaitIdle)
    yield* settle
    expect(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(waiting.pollUnsafe())))).toBe(true)
    yield* finish
    yield* Fiber.join(waiting)
  })

/** A service that has only the public members of the client, and so shares nothing with it. */
const forwarding = (db: Service) => Object.fromEntries(Object.entries(db)) as unknown as Service

const near = NearCache.layer({ capacity: 10, ttl: "1 minute", consistent: false })
const spread = Layer.effect(
  GhostDB,
  Effect.map(GhostDB, (db): Service => ({ ...db, get: (key) => db.get(key) }))
)
const own = Layer.effect(GhostDB, Effect.map(GhostDB, forwarding))

const stacks: Record<string, Layer.Layer<GhostDB, never, GhostDB>> = {
  "the client": Layer.effect(GhostDB, GhostDB),
  "a near cache": near,
  "a wrapper": spread,
  "a service of the user's": own,
  "a near cache on a service of the user's": Layer.provide(near, own)
}

describe.each(Object.entries(stacks))("through %s", (_, stack) => {
  for (const where of ["above", "beneath"]) {
    test(`a reload is stored when it ends, ${where}`, () =>
      Effect.gen(function* () {
        const provide = Effect.provide(yield* Layer.build(stack))
        const load = yield* counter
        const read = provide(numbers.getOrElse("a", load.effect))
        yield* read
        yield* load.close
        yield* TestClock.adjust("2 minutes")
        expect(yield* read).toBe(1)
        yield* where === "above" ? provide(waitsFor(load.open)) : waitsFor(load.open)
        expect(yield* numbers.get("a")).toEqual(Option.some(2))
      }))
  }

  test("a near cache beneath has published its writes", () =>
    Effect.gen(function* () {
      const published = yield* Latch.make()
      const invalidations = { publish: () => published.await, stream: Stream.never }
      const beneath = NearCache.layer({ capacity: 10, ttl: "1 minute", invalidations, consistent: false })
      yield* Effect.provide(
        Effect.andThen(numbers.delete("a"), waitsFor(published.open)),
        Layer.provide(stack, beneath)
      )
    }))
})

test("it ends at once without work, although the client watches its nodes", () =>
  Effect.gen(function* () {
    yield* Effect.all([numbers.put("a", 1), numbers.expireTags(["all"]), numbers.get("a")])
    const waiting = yield* Effect.forkChild(GhostDB.awaitIdle)
    yield* settle
    expect(Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(waiting.pollUnsafe())))).toBe(true)
  }))

test("it waits for a load that has timed out, and an interruption ends only the wait", () =>
  Effect.gen(function* () {
    const load = yield* counter
    yield* load.close
    const read = numbers.getOrElse("a", load.effect, { timeout: { hard: "1 second" }, lock: true })
    const late = yield* Effect.forkChild(Effect.flip(read))
    yield* Effect.all([settle, TestClock.adjust("1 second"), Fiber.join(late)])
    const impatient = yield* Effect.forkChild(GhostDB.awaitIdle)
    yield* Effect.all([settle, Effect.andThen(Fiber.interrupt(impatient), Fiber.await(impatient)), waitsFor(load.open)])
    expect(yield* numbers.get("a")).toEqual(Option.some(1))
  }))

test("it waits for the retries of a transaction's removals", () =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    yield* numbers.put("a", 1)
    yield* cluster.inject("node-1", "refuse")
    yield* Transactions.around(numbers.delete("a"))
    yield* waitsFor(Effect.all([cluster.heal(), TestClock.adjust("10 seconds")]))
    expect(yield* numbers.get("a")).toEqual(Option.none())
  }))
