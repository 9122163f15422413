/** A near cache holds nothing past its expiry, and blocks no one. */
import { describe, expect, it, layer as withLayer } from "@effect/vitest"
import { Clock, Duration, Effect, Equal, Fiber, Layer, Option, Queue, Schema, Stream } from "effect"
import { GhostDB, type GhostDBService, Invalidations, NearCache, type NearCacheOptions } from "effect-ghostdb"
import * as Clocks from "../support/Clocks.ts"
import { counter, settle } from "../support/cache.ts"
import { anotherProcess, inMemory, inProcess, Nodes } from "../support/clusters.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"

const exact = GhostDB.store("n", Schema.Number, { ttl: 5 })
const server = GhostDB.forSchema(Schema.Number, { prefix: "s:", ttl: 5 })

/** Another process, with its own near cache. */
const process = (db: GhostDBService, options: Partial<NearCacheOptions> = {}) =>
  Effect.map(
    Effect.provideService(
      Layer.build(NearCache.layer({ capacity: 100, ttl: 30, consistent: false, ...options })),
      GhostDB,
      anotherProcess(db)
    ),
    (context) =>
      <A, E, R>(effect: Effect.Effect<A, E, R>) =>
        Effect.provide(effect, context)
  )

describe("near cache", () => {
  withLayer(inMemory())((it) => {
    it.effect("an entry is not held longer when the wall clock is set back", () =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        const { clock, step } = yield* Clocks.settable
        const near = yield* Effect.provideService(process(db, { ttl: 2 }), Clock.Clock, clock)
        yield* GhostDB.put("set back", 1)
        const read = near(GhostDB.get("set back"))
        expect(yield* read).toEqual(Option.some(1))
        yield* GhostDB.put("set back", 2)
        yield* step(-3_600_000)
        expect(yield* read).toEqual(Option.some(1))
        yield* TestClock.adjust("2 seconds")
        expect(yield* read).toEqual(Option.some(2))
      })
    )

    it.effect("8 processes with near caches and a lock: one refreshes, and all see its value", () =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        const { effect, state } = yield* counter
        const slow = Effect.tap(effect, () => Effect.sleep("1 second"))
        const processes = yield* Effect.forEach(Array.from({ length: 8 }), () => process(db))
        const options = { lock: true, staleFor: "1 minute" } as const
        const ask = Effect.forEach(processes, (near) => near(exact.getOrElse("refreshed", slow, options)), {
          concurrency: "unbounded"
        })
        const first = yield* Effect.forkChild(ask)
        yield* settle
        yield* TestClock.adjust("2 seconds")
        expect(yield* Fiber.join(first)).toEqual(Array.from({ length: 8 }, () => 1))
        yield* TestClock.adjust("5 seconds")
        expect(yield* ask).toEqual(Array.from({ length: 8 }, () => 1))
        yield* settle
        yield* TestClock.adjust("1 second")
        yield* settle
        expect(state.runs).toBe(2)
        expect(yield* ask).toEqual(Array.from({ length: 8 }, () => 2))
        expect(state.runs).toBe(2)
      })
    )

    it.effect("an interrupted put that takes effect later is seen", () =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        // The node processes the request after its caller has gone.
        const late = {
          ...db,
          put: ((key, value, ttl) =>
            Effect.andThen(
              Effect.forkDetach(Effect.delay(db.put(key, value, ttl), "3 seconds")),
              Effect.never
            )) as typeof db.put
        }
        const near = yield* process(late)
        yield* db.put("late", "old")
        const put = yield* Effect.forkChild(near(GhostDB.put("late", "new")))
        yield* settle
        yield* Fiber.interrupt(put)
        expect(yield* near(GhostDB.get("late"))).toEqual(Option.some("old"))
        yield* TestClock.adjust("3 seconds")
        expect(yield* near(GhostDB.get("late"))).toEqual(Option.some("new"))
      })
    )

    it.effect("misses are held for their own TTL, if one is set", () =>
      Effect.gen(function* () {
        const nodes = yield* Nodes
        const db = yield* GhostDB
        const near = yield* process(db, { absenceTtl: Duration.seconds(2) })
        const before = (yield* nodes.counts).get
        for (let i = 0; i < 3; i++) expect(yield* near(GhostDB.get("absent"))).toEqual(Option.none())
        expect((yield* nodes.counts).get - before).toBe(1)
        yield* db.put("absent", 1)
        yield* TestClock.adjust("2 seconds")
        expect(yield* near(GhostDB.get("absent"))).toEqual(Option.some(1))
        yield* near(GhostDB.delete("absent"))
        expect(yield* near(GhostDB.get("absent"))).toEqual(Option.none())
        yield* near(GhostDB.put("absent", 2))
        expect(yield* near(GhostDB.get("absent"))).toEqual(Option.some(2))
      })
    )

    it.effect("holds at most its limit of bytes", () =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        const context = yield* Layer.build(
          NearCache.layer({ capacity: 1000, maxBytes: 10_000, ttl: 30, consistent: false })
        )
        const nearCache = yield* Effect.provide(NearCache, context)
        const keys = Array.from({ length: 20 }, (_, i) => `large:${i}`)
        yield* Effect.forEach(keys, (key) => db.put(key, "x".repeat(1000)))
        yield* db.put("large", "x".repeat(10_000))
        yield* Effect.provide(Effect.forEach([...keys, "large"], GhostDB.get), context)
        const { size } = yield* nearCache.stats
        expect(size).toBeGreaterThanOrEqual(3)
        expect(size).toBeLessThanOrEqual(5)
        expect(yield* nearCache.bytes).toBeGreaterThan(size * 2000)
        expect(yield* nearCache.bytes).toBeLessThanOrEqual(10_000)
        yield* nearCache.clear
        expect(yield* nearCache.bytes).toBe(0)
      })
    )

    it.effect("invalidations notify other processes of writes, flushes and expired tags", () =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        const invalidations = yield* Invalidations.inProcess
        const [one, two] = yield* Effect.all([process(db, { invalidations }), process(db, { invalidations })])
        const deaf = yield* process(db)
        yield* settle
        const tagged = GhostDB.store("t", Schema.Number, { ttl: 600, tags: ["tag"] })
        yield* db.put("told", 1)
        yield* tagged.put("a", 1)
        const read = Effect.all([GhostDB.get("told"), tagged.get("a")])
        for (const near of [one, two, deaf]) expect(yield* near(read)).toEqual([Option.some(1), Option.some(1)])
        yield* one(GhostDB.put("told", 2))
        yield* one(GhostDB.expireTags(["tag"]))
        yield* settle
        expect(yield* two(read)).toEqual([Option.some(2), Option.none()])
        expect(yield* deaf(read)).toEqual([Option.some(1), Option.some(1)])
        yield* one(GhostDB.flush)
        yield* settle
        expect(yield* two(read)).toEqual([Option.none(), Option.none()])
      })
    )

    it.effect("holds nothing while the stream of invalidations is silent, or after it has failed", () =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        const messages = yield* Queue.unbounded<Invalidations.Invalidation>()
        const { layer, lines } = recorder()
        const stream = Stream.mapEffect(Stream.fromQueue(messages), (one) =>
          one._tag === "Tags" ? Effect.die("broken") : Effect.succeed(one)
        )
        const invalidations = { publish: () => Effect.void, stream }
        const near = yield* Effect.provide(process(db, { invalidations }), layer)
        let value = 0
        /** Whether a value is held that another process has replaced. */
        const holds = Effect.gen(function* () {
          yield* settle
          yield* db.put("replaced", ++value)
          yield* near(GhostDB.get("replaced"))
          yield* db.put("replaced", ++value)
          return !Equal.equals(yield* near(GhostDB.get("replaced")), Option.some(value))
        })
        expect(yield* holds).toBe(true)
        yield* Queue.offer(messages, { _tag: "All", silent: true })
        expect(yield* holds).toBe(false)
        yield* Queue.offer(messages, { _tag: "Keys", keys: ["other"] })
        expect(yield* holds).toBe(false)
        yield* Queue.offer(messages, { _tag: "All" })
        expect(yield* holds).toBe(true)
        expect(lines).toEqual([])
        yield* Queue.offer(messages, { _tag: "Tags", tags: [] })
        expect(yield* holds).toBe(false)
        expect(lines).toMatchObject([{ level: "WARN", text: expect.stringContaining("holds nothing") }])
      })
    )

    it.effect("a channel that fails or hangs blocks no one", () =>
      Effect.gen(function* () {
        const invalidations = yield* Invalidations.inProcess
        for (const publish of [() => Effect.die("broken"), () => Effect.never]) {
          const near = yield* process(yield* GhostDB, { invalidations: { ...invalidations, publish } })
          expect(yield* near(GhostDB.put("channel", 1))).toBe("STORED")
        }
      })
    )
  })
})

it.effect("with slow nodes, a lock blocks no caller beyond `wait`, nor one that is interrupted", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const late = anotherProcess(db, (_, __, command) => Effect.delay(command, "2 seconds"))
    const started = yield* Clock.currentTimeMillis
    const lookup = yield* Effect.forkChild(
      inProcess(late)(server.getOrElse("late", Effect.succeed(1), { lock: { wait: "5 seconds" } }))
    )
    let ended = 0
    yield* Effect.forkChild(
      Effect.andThen(
        Fiber.join(lookup),
        Effect.flatMap(Clock.currentTimeMillis, (now) =>
          Effect.sync(() => {
            ended = now - started
          })
        )
      )
    )
    for (let i = 0; i < 40; i++) {
      yield* settle
      yield* TestClock.adjust("500 millis")
    }
    yield* settle
    // The lookup, the wait, and the put of the value; not the release.
    expect(ended).toBeLessThanOrEqual(2000 + 5000 + 2000 + 500)
    expect(ended).toBeGreaterThan(0)

    const leaver = yield* Effect.forkChild(
      inProcess(late)(server.getOrElse("leaver", Effect.never, { lock: { wait: "5 seconds" } }))
    )
    for (let i = 0; i < 20; i++) {
      yield* settle
      yield* TestClock.adjust("500 millis")
    }
    // Without waiting.
    yield* Fiber.interrupt(leaver)
  }).pipe(Effect.provide(inMemory()))
)
