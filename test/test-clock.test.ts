/** The guide's recipe (fork, adjust, join) on Effect's own test clock, which the rest of the suite does not use. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, Logger, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, GhostDBTest, Invalidations, NearCache, TestCluster } from "effect-ghostdb"

/** A test on a new cluster, in which the client must log nothing unless `isQuiet` is false. */
const test = <E>(name: string, body: Effect.Effect<void, E, GhostDB | TestCluster>, isQuiet = true) =>
  it.live(name, () => {
    const logged: Array<unknown> = []
    return body.pipe(
      Effect.provide(TestCluster.layer()),
      // The clock's warnings come after real time, which a busy machine may need.
      Effect.provide(TestClock.layer({ warningDelay: "1 hour" })),
      Effect.provide(Logger.layer([Logger.make(({ message }) => logged.push(message))])),
      Effect.map(() => expect(isQuiet ? logged : []).toEqual([]))
    )
  })

const within = <A, E, R>(duration: `${number} seconds`, effect: Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const fiber = yield* Effect.forkChild(effect)
    yield* TestClock.adjust(duration)
    return yield* Fiber.join(fiber)
  })

const load = (value: string) => Effect.delay(Effect.succeed(value), "1 second")

describe("on Effect's own test clock", () => {
  const stores = {
    plain: GhostDB.forSchema(Schema.String, { prefix: "", ttl: "1 hour" }),
    "with tags": GhostDB.forSchema(Schema.String, { prefix: "", ttl: "1 hour", expiry: "exact", tags: ["a", "b"] }),
    "with a lock": GhostDB.forSchema(Schema.String, { prefix: "", ttl: "1 hour", lock: true }),
    "with a version": GhostDB.forSchema(Schema.String, { prefix: "", ttl: "1 hour", expiry: "exact", version: 2 })
  }
  for (const [name, store] of Object.entries(stores)) {
    for (const duration of ["1 seconds", "10 seconds"] as const) {
      test(
        `the first load of a store is stored within ${duration}: ${name}`,
        Effect.gen(function* () {
          expect(yield* within(duration, store.getOrElse("7", load("Ann")))).toBe("Ann")
          expect(yield* store.get("7")).toEqual(Option.some("Ann"))
        })
      )
    }

    test(
      `loads that follow each other each take their own time: ${name}`,
      Effect.gen(function* () {
        const keys = ["a", "b", "c"]
        const loads = Effect.forEach(keys, (key) => store.getOrElse(key, load(key)))
        expect(yield* within("3 seconds", loads)).toEqual(keys)
      })
    )
  }

  test(
    "hundreds of loads at once take the time of one",
    Effect.gen(function* () {
      const keys = Array.from({ length: 300 }, (_, at) => String(at))
      const loads = Effect.forEach(keys, (key) => stores.plain.getOrElse(key, load(key)), { concurrency: "unbounded" })
      expect(yield* within("1 seconds", loads)).toEqual(keys)
    })
  )

  test(
    "a load ends at its hard timeout",
    Effect.gen(function* () {
      const store = GhostDB.forSchema(Schema.String, { prefix: "", timeout: { hard: "2 seconds" } })
      const error = yield* within("2 seconds", Effect.flip(store.getOrElse("7", Effect.never)))
      expect(error._tag).toBe("LoadTimeout")
    }),
    false
  )

  test(
    "a stale value is reloaded in the background",
    Effect.gen(function* () {
      const store = GhostDB.forSchema(Schema.String, { prefix: "", expiry: "exact", ttl: 60, staleFor: "1 hour" })
      yield* store.put("7", "Ann")
      yield* TestClock.adjust("61 seconds")
      expect(yield* store.getOrElse("7", load("Bob"))).toBe("Ann")
      yield* TestClock.adjust("1 second")
      expect(yield* store.get("7")).toEqual(Option.some("Bob"))
    })
  )

  test(
    "a load through a near cache is stored",
    Effect.gen(function* () {
      yield* within("10 seconds", stores.plain.getOrElse("7", load("Ann")))
      expect(yield* stores.plain.get("7")).toEqual(Option.some("Ann"))
    }).pipe(
      Effect.provide(
        NearCache.layer({ capacity: 10, ttl: "1 minute", invalidations: Invalidations.throughNodes, consistent: false })
      )
    )
  )

  test(
    "slow nodes answer, and are not taken for dead",
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      for (const node of cluster.nodes) yield* cluster.inject(node, { latency: "100 millis" })
      expect(yield* within("10 seconds", stores.plain.getOrElse("7", load("Ann")))).toBe("Ann")
      expect(yield* within("10 seconds", stores.plain.get("7"))).toEqual(Option.some("Ann"))
    })
  )

  test(
    "a command to hanging nodes ends at its deadline",
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      for (const node of cluster.nodes) yield* cluster.inject(node, "hang")
      expect((yield* within("5 seconds", Effect.flip(GhostDB.get("a"))))._tag).toBe("NoMoreServers")
    }),
    false
  )

  it.live("a service whose layer hides GhostDBTest gets its value", () => {
    class Names extends Context.Service<Names, Effect.Effect<string, unknown>>()("Names") {}
    const names = Effect.map(stores.plain.bound, (store) => store.getOrElse("7", load("Ann")))
    return within("1 seconds", Effect.flatten(Names)).pipe(
      Effect.map((name) => expect(name).toBe("Ann")),
      Effect.provide(Layer.provide(Layer.effect(Names, names), GhostDBTest)),
      Effect.provide(TestClock.layer())
    )
  })
})
