/** Races in which one process invalidates what another is reading or loading. Each test fixes the order of one. */
import { expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Latch, Layer, Option, Schedule, Schema } from "effect"
import { CacheNode, Client, GhostDB, type GhostDBService, NearCache, TestCluster } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { isInstalled } from "../../redis/programs.ts"
import { freePort, start } from "../../redis/servers.ts"
import { counter, settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"
import * as TestClock from "../../support/TestClock.ts"
import { afterGet, tapped } from "../../support/tapped.ts"

/** Two processes on one node. `hold` keeps back the first one's next reply to a get of a key with an entry. */
const twoProcesses = Effect.gen(function* () {
  const node = yield* CacheNode.make({ dialect: "v2" })
  const gate = yield* Latch.make(false)
  let held: string | undefined
  const client = (isSlow: boolean) =>
    Client.layer({ nodes: ["a"] }).pipe(
      Layer.provide(
        FakeTransport.layer((_, command, body) =>
          Effect.tap(node.handle(command, body), (reply) => {
            const isHeld = isSlow && command === "get" && body.includes(`"${held}"`) && reply.body.includes('"OK"')
            if (!isHeld) return Effect.void
            held = undefined
            return gate.await
          })
        )
      ),
      Layer.build,
      Effect.map((context) => inProcess(Context.get(context, GhostDB)))
    )
  const hold = (key: string) =>
    Effect.sync(() => {
      held = key
    })
  return { a: yield* client(true), b: yield* client(false), hold, release: gate.open }
})

const started = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.tap(Effect.forkChild(effect), () => settle)
const numbers = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60 })
const tagged = (prefix: string, ttl: number) =>
  GhostDB.forSchema(Schema.Number, { prefix, expiry: "exact", ttl, staleFor: "1 minute", tags: ["t"] })
const behindNearCache = (db: GhostDBService) =>
  NearCache.layer({ capacity: 10, ttl: "1 minute", absenceTtl: "1 minute", consistent: false }).pipe(
    Layer.provide(Layer.succeed(GhostDB, db)),
    Layer.build,
    Effect.map((context) => inProcess(Context.get(context, GhostDB)))
  )

it.effect("a caller after another process's write does not share a lookup from before it", () =>
  Effect.gen(function* () {
    const { a, b, hold, release } = yield* twoProcesses
    yield* b(numbers.put("k", 100))
    yield* hold("n:k")
    const before = yield* started(a(numbers.getOrElse("k", Effect.succeed(0))))
    yield* b(numbers.put("k", 120))
    const after = yield* started(a(numbers.getOrElse("k", Effect.succeed(0))))
    yield* release
    expect([yield* Fiber.join(before), yield* Fiber.join(after)]).toEqual([100, 120])
  })
)

it.effect("a caller after another process's put does not get the old value that a lock's waiter has read", () =>
  Effect.gen(function* () {
    const { a, b, hold, release } = yield* twoProcesses
    const lock = { poll: Schedule.spaced("50 millis") }
    const loaded = yield* Latch.make(false)
    const holder = yield* started(b(numbers.getOrElse("k", loaded.whenOpen(Effect.succeed(100)), { lock })))
    const before = yield* started(a(numbers.getOrElse("k", Effect.succeed(0), { lock })))
    yield* Effect.all([hold("n:k"), loaded.open, Fiber.join(holder), settle, TestClock.adjust(50), settle])
    yield* b(numbers.put("k", 120))
    const after = yield* started(a(numbers.getOrElse("k", Effect.succeed(0), { lock })))
    yield* release
    expect([yield* Fiber.join(before), yield* Fiber.join(after)]).toEqual([100, 120])
  })
)

for (const entry of ["missing", "stale"]) {
  it.effect(`two processes with a lock load a ${entry} entry once, whichever reply to one of them is late`, () =>
    Effect.gen(function* () {
      const lock = { poll: Schedule.spaced("50 millis") }
      const store = GhostDB.forSchema(Schema.Number, { prefix: "", expiry: "exact", ttl: 60, staleFor: "1 hour", lock })
      // A process reads the entry, the lock, the entry again, and the lock before it releases that.
      for (const late of [1, 2, 3, 4]) {
        const [key, gate, { effect, state }] = [`${late}`, yield* Latch.make(false), yield* counter]
        if (entry === "stale") yield* Effect.andThen(store.put(key, 0), TestClock.adjust("61 seconds"))
        let replies = 0
        const slow = inProcess(yield* tapped(afterGet(() => (++replies === late ? gate.await : Effect.void))))
        const read = Effect.andThen(store.getOrElse(key, effect), GhostDB.awaitIdle)
        const readers = [yield* started(slow(read)), yield* started(read)]
        expect(replies).toBe(late)
        yield* Effect.all([gate.open, settle, TestClock.adjust(50), Effect.forEach(readers, Fiber.join)])
        expect([state.runs, yield* store.get(key)], `reply ${late}`).toEqual([1, Option.some(1)])
      }
    }).pipe(Effect.provide(TestCluster.layer()))
  )
}

it.effect("an outer value is not cached if the tag of its two inner values expired between their reads", () =>
  Effect.gen(function* () {
    const other = inProcess(yield* (yield* TestCluster).client())
    const inner = tagged("inner:", 60)
    const outer = GhostDB.forSchema(Schema.Number, { prefix: "outer:", ttl: 60, expiry: "exact", inheritTags: true })
    const load = Effect.gen(function* () {
      const first = yield* inner.getOrElse("a", Effect.succeed(100))
      yield* Effect.orDie(other(GhostDB.expireTags(["t"])))
      return first + (yield* inner.getOrElse("b", Effect.succeed(1)))
    })
    yield* outer.getOrElse("k", load)
    expect(yield* outer.get("k")).toEqual(Option.none())
  }).pipe(Effect.provide(TestCluster.layer()))
)

// A node would replace a version that goes back in time, so only Redis shows this one.
it.live.skipIf(!isInstalled)("a renewal does not undo a keepStale that came during the load", () =>
  Effect.gen(function* () {
    const { port } = yield* Effect.flatMap(freePort, start)
    const client = Effect.map(
      Redis.make({ url: `redis://127.0.0.1:${port}`, attemptTimeout: "1 minute", deadline: "1 minute" }),
      inProcess
    )
    const [a, b] = [yield* client, yield* client]
    const [brief, lasting] = [tagged("brief:", 1), tagged("lasting:", 3600)]
    yield* a(brief.put("k", 1))
    const expire = Effect.orDie(b(GhostDB.expireTags(["t"], { keepStale: true })))
    yield* a(Effect.andThen(lasting.getOrElse("k", Effect.as(expire, 100)), GhostDB.awaitIdle))
    expect(yield* b(lasting.get("k"))).toEqual(Option.none())
  })
)

it.effect("an entry without tags of its own ends when a store that it was made of is cleared", () =>
  Effect.gen(function* () {
    const inner = GhostDB.forSchema(Schema.Number, { prefix: "inner:", ttl: 60, expiry: "exact", clearable: true })
    const outer = GhostDB.forSchema(Schema.Number, { prefix: "outer:", ttl: 60, expiry: "exact", inheritTags: true })
    const read = (row: number) => outer.getOrElse("k", inner.getOrElse("k", Effect.succeed(row)))
    yield* read(100)
    yield* inner.clear
    expect(yield* read(120)).toBe(120)
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("what is loaded behind a near cache after another process's expireTags is a hit for all", () =>
  Effect.gen(function* () {
    const other = inProcess(yield* (yield* TestCluster).client())
    const near = yield* behindNearCache(yield* GhostDB)
    const store = tagged("t:", 3600)
    yield* other(store.put("a", 1))
    yield* near(store.get("a"))
    yield* other(GhostDB.expireTags(["t"]))
    yield* near(store.getOrElse("b", Effect.succeed(1)))
    expect(yield* other(store.getOrElse("b", Effect.succeed(2)))).toBe(1)
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("a near cache forgets an absence when its own process has loaded the key", () =>
  Effect.gen(function* () {
    const near = yield* behindNearCache(yield* GhostDB)
    let loads = 0
    const read = near(
      numbers.getOrElse(
        "k",
        Effect.sync(() => ++loads)
      )
    )
    for (let i = 0; i < 10; i++) yield* read
    expect(loads).toBe(1)
  }).pipe(Effect.provide(TestCluster.layer()))
)
