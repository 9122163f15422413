/** Features that make no needless load alone make none together. */
import { expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, Option, Schedule, Schema, Stream } from "effect"
import { GhostDB, type GhostDBService, Invalidations, NearCache, TestCluster } from "effect-ghostdb"
import { all, settle } from "../support/cache.ts"
import { inProcess } from "../support/clusters.ts"
import * as TestClock from "../support/TestClock.ts"
import { ofTenant, passingOn } from "../support/wrappers.ts"

const cluster = TestCluster.layer()
const pages = GhostDB.forSchema(Schema.Number, { prefix: "page:", expiry: "exact", ttl: 3600, tags: ["products"] })

const nearOn = (db: GhostDBService, options: Partial<Parameters<typeof NearCache.layer>[0]> = {}) =>
  Layer.build(
    Layer.provide(
      NearCache.layer({ capacity: 100, ttl: 3600, consistent: false, ...options }),
      Layer.succeed(GhostDB, db)
    )
  )

const pass = (seconds: number) =>
  Effect.replicateEffect(Effect.andThen(settle, TestClock.adjust("1 second")), seconds, { discard: true })

/** The number of loads that twenty callers make at once. */
const stampede = Effect.gen(function* () {
  let loads = 0
  const load = Effect.suspend(() => Effect.delay(Effect.succeed(++loads), "1 second"))
  const callers = yield* Effect.forkChild(Effect.replicateEffect(pages.getOrElse("a", load), 20, all))
  yield* pass(15)
  yield* Fiber.join(callers)
  return loads
})

it.effect("callers of a wrapper share a load in an outage, with and without failOpen, but tenants do not", () =>
  Effect.gen(function* () {
    const [db, { nodes, stop }] = [yield* GhostDB, yield* TestCluster]
    yield* Effect.forEach(nodes, (node) => stop(node))
    expect(yield* inProcess(passingOn(db))(stampede)).toBe(1)
    expect(yield* inProcess(passingOn(db))(GhostDB.failOpen(stampede))).toBe(1)
    const tenants = [ofTenant(db, "a"), ofTenant(db, "b")].map((db, at) =>
      inProcess(db)(pages.getOrElse("a", Effect.delay(Effect.succeed(at), "1 second")))
    )
    const both = yield* Effect.forkChild(Effect.all(tenants, all))
    yield* pass(15)
    expect(yield* Fiber.join(both)).toEqual([0, 1])
  }).pipe(Effect.provide(cluster))
)

it.effect("tenants share no load if their wrapper also reads a key that is common to all", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const tenants = ["a", "b"].map((name, at) => {
      const own = ofTenant(db, name)
      const get: GhostDBService["get"] = (key) =>
        Effect.map(Effect.all([own.get(key), db.get(key)]), Option.firstSomeOf)
      return inProcess({ ...own, get })(pages.getOrElse("a", Effect.delay(Effect.succeed(at), "1 second")))
    })
    const both = yield* Effect.forkChild(Effect.all(tenants, all))
    yield* pass(3)
    expect(yield* Fiber.join(both)).toEqual([0, 1])
  }).pipe(Effect.provide(cluster))
)

it.effect("callers of a near cache on a wrapper share the load of an entry that it holds", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    for (const wrapper of [passingOn(db), ofTenant(db, "a")]) {
      const invalidated = Effect.all([pages.put("a", 0), pages.get("a"), GhostDB.expireTags(["products"])])
      expect(yield* Effect.provide(Effect.andThen(invalidated, stampede), yield* nearOn(wrapper))).toBe(1)
    }
  }).pipe(Effect.provide(cluster))
)

class Tenant extends Context.Service<Tenant, string>()("Tenant") {}

it.effect("a near cache on a wrapper that renames keys holds each tenant's values, and hears of writes", () =>
  Effect.gen(function* () {
    const [db, other] = [yield* GhostDB, yield* (yield* TestCluster).client()]
    const wrapper = ofTenant(db, Effect.map(Effect.serviceOption(Tenant), Option.getOrThrow))
    const near = yield* nearOn(wrapper, { invalidations: Invalidations.throughNodes })
    const read = (tenant: string) => pages.get("a").pipe(Effect.provide(near), Effect.provideService(Tenant, tenant))
    const both = Effect.map(Effect.forEach(["a", "b"], read, all), (found) => found.map(Option.getOrNull))
    const stats = Context.get(near, NearCache).stats
    yield* inProcess(ofTenant(other, "a"))(pages.put("a", 1))
    yield* inProcess(ofTenant(other, "b"))(pages.put("a", 2))
    yield* settle
    expect([yield* both, yield* both]).toEqual([
      [1, 2],
      [1, 2]
    ])
    const { misses } = yield* stats
    yield* both
    expect((yield* stats).misses).toBe(misses)
    yield* inProcess(ofTenant(other, "a"))(pages.put("a", 3))
    yield* inProcess(ofTenant(other, "b"))(GhostDB.expireTags(["products"]))
    yield* pass(1)
    expect(yield* both).toEqual([3, null])
  }).pipe(Effect.provide(cluster))
)

it.effect("a near cache publishes the expiry of a tag, also with keepStale, but no version that a load has made", () =>
  Effect.gen(function* () {
    const published: Array<unknown> = []
    const publish = (message: unknown) => Effect.sync(() => void published.push(message))
    const near = yield* nearOn(yield* GhostDB, { invalidations: { publish, stream: Stream.never } })
    const namesTag = (effect: Effect.Effect<unknown, unknown, GhostDB>) =>
      Effect.map(Effect.andThen(Effect.provide(effect, near), settle), () =>
        JSON.stringify(published.splice(0)).includes("products")
      )
    expect(yield* namesTag(pages.getOrElse("a", Effect.succeed(1)))).toBe(false)
    expect(yield* namesTag(GhostDB.expireTags(["products"], { keepStale: true }))).toBe(true)
    expect(yield* namesTag(GhostDB.expireTags(["products"]))).toBe(true)
  }).pipe(Effect.provide(cluster))
)

it.effect("a near cache does not hold an outage as the absence of a value", () =>
  Effect.gen(function* () {
    const { nodes, start, stop } = yield* TestCluster
    yield* GhostDB.put("a", 1)
    const read = Effect.provide(GhostDB.get("a"), yield* nearOn(yield* GhostDB.failOpen(GhostDB), { absenceTtl: 3600 }))
    yield* Effect.forEach(nodes, (node) => stop(node))
    const during = yield* Effect.forkChild(read)
    yield* pass(6)
    expect(yield* Fiber.join(during)).toEqual(Option.none())
    yield* Effect.forEach(nodes, (node) => start(node, { keep: true }))
    yield* pass(5)
    expect(yield* read).toEqual(Option.some(1))
  }).pipe(Effect.provide(cluster))
)

for (const [name, reloadBackoff, expected] of [
  ["the default pauses", undefined, [0, 1, 3, 7, 12, 17]],
  ["a schedule of the store's", Schedule.spaced("8 seconds"), [0, 8, 16]],
  ["no more, once the schedule has ended", Schedule.recurs(1), [0, 1]]
] as const) {
  it.effect(`a failed reload is followed by ${name}`, () =>
    Effect.gen(function* () {
      const prices = GhostDB.forSchema(Schema.Number, {
        prefix: "",
        expiry: "exact",
        ttl: 1,
        staleFor: "1 hour",
        reloadBackoff
      })
      yield* prices.put("tea", 1)
      yield* TestClock.adjust("1 second")
      const tries: Array<number> = []
      for (let second = 0; second < 20; second++) {
        const down = Effect.suspend(() => Effect.fail(tries.push(second)))
        expect(yield* prices.getOrElse("tea", down)).toBe(1)
        yield* pass(1)
      }
      expect(tries).toEqual(expected)
      // A new entry is reloaded at once when it is stale.
      yield* prices.put("tea", 2)
      yield* pass(1)
      yield* prices.getOrElse("tea", Effect.succeed(3))
      yield* settle
      expect(yield* prices.get("tea")).toEqual(Option.some(3))
    }).pipe(Effect.provide(cluster))
  )
}

it.effect("callers wait for a reload that outlives the stale value, but not for one that hangs", () =>
  Effect.gen(function* () {
    const store = GhostDB.forSchema(Schema.String, { prefix: "", expiry: "exact", ttl: 10, staleFor: "10 seconds" })
    for (const [reload, expected] of [
      [Effect.delay(Effect.succeed("reloaded"), "3 seconds"), "reloaded"],
      [Effect.never, "own"]
    ] as const) {
      yield* store.put("a", "old")
      yield* pass(19)
      expect(yield* store.getOrElse("a", reload)).toBe("old")
      yield* pass(2)
      const late = yield* Effect.forkChild(store.getOrElse("a", Effect.succeed("own")))
      yield* pass(4)
      expect(yield* Fiber.join(late)).toBe(expected)
    }
  }).pipe(Effect.provide(cluster))
)
