/** Where the reasons of misses and loads show. The table of reads has the reasons that all ways to read share. */
import { expect, it } from "@effect/vitest"
import { Effect, Fiber, Layer, Metric, Schema } from "effect"
import { ClientMetrics, GhostDB, TestCluster, Transactions } from "effect-ghostdb"
import { pass, refuse, test } from "../../support/logged.ts"
import { recording } from "../../support/recordedSpans.ts"
import { heldUp, inA, start } from "../table-driven/scenes.ts"

const storeOf = (name: string) =>
  GhostDB.store(name, Schema.String, {
    ttl: (value) => (value === "brief" ? 0 : "1 hour"),
    tags: ["names"],
    staleFor: "1 hour",
    failure: { schema: Schema.Literal("gone"), ttl: "1 minute" }
  })
const names = storeOf("name")
const statsOf = (name: string) => Effect.map(GhostDB.storeStats, (all) => all.find(({ store }) => store === name))

const told = (key: string, load: Effect.Effect<string, never, GhostDB> = Effect.succeed("Ann")) =>
  Effect.map(names.lookup(key, load, { timeout: { soft: "1 second" } }), ({ age, timeLeft, value, ...rest }) => rest)

test("lookup says why it has missed, and why its value is not stored", () =>
  Effect.gen(function* () {
    expect(yield* told("1")).toStrictEqual({ outcome: "miss", reason: "absent" })
    expect(yield* told("1")).toStrictEqual({ outcome: "hit" })
    expect(yield* Effect.andThen(pass(3_600_001), told("1"))).toStrictEqual({ outcome: "miss", reason: "expired" })
    yield* GhostDB.expireTags(["names"])
    expect(yield* told("1", Effect.succeed("brief"))).toEqual({
      outcome: "miss",
      reason: "invalidated",
      notStored: "ttl"
    })
    expect(yield* Transactions.around(told("1"))).toEqual({
      outcome: "miss",
      reason: "transaction",
      notStored: "bypassed"
    })
    yield* refuse("put")
    expect(yield* told("2")).toEqual({ outcome: "miss", reason: "absent", notStored: "outage" })
  }))

test("a caller who shares a load is told the same", () =>
  Effect.gen(function* () {
    yield* Effect.all([names.put("1", "old"), GhostDB.expireTags(["names"])])
    const { finish } = yield* heldUp((row) => told("1", Effect.as(row, "brief")))
    const later = yield* start(told("1"))
    const reasons = { outcome: "miss", reason: "invalidated", notStored: "ttl" }
    expect([yield* finish, yield* Fiber.join(later)]).toEqual([reasons, reasons])
    expect(yield* statsOf("name")).toMatchObject({ misses: 2, loads: 1, notStored: { ttl: 1 } })
  }))

test("a cached failure is stored, and a miss for a batch, whose loader may leave the key out", () =>
  Effect.gen(function* () {
    yield* Effect.exit(names.getOrElse("1", Effect.fail("gone")))
    yield* names.getOrElseMany(["1"], () => Effect.succeed([]))
    const stats = yield* statsOf("name")
    expect([stats?.missReasons, stats?.notStored]).toEqual([{ absent: 1, negative: 1 }, { absent: 1 }])
  }))

test("an interrupted load and a common value of a tenant are counted, and a key that is asked for twice counts once", () =>
  Effect.gen(function* () {
    const common = GhostDB.store("common", Schema.String, { ttl: "1 hour", namespace: "common" })
    const { fiber } = yield* heldUp((row) => common.getOrElse("1", row))
    const next = yield* start(inA(common.getOrElse("1", names.getOrElse("1", Effect.succeed("Ann")))))
    yield* Effect.all([Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)), Fiber.join(next)])
    const { hits, misses, missReasons, notStored } = (yield* statsOf("common"))!
    expect([hits, misses, missReasons, notStored]).toEqual([0, 2, { absent: 2 }, { interrupted: 1, inner: 1 }])
  }))

test("the numbers are metrics too", () =>
  Effect.gen(function* () {
    const [name, store] = ["with reasons", storeOf("with reasons")]
    yield* Effect.all([
      store.get("1"),
      store.getOrElse("1", Effect.succeed("brief")),
      store.put("1", "Ann"),
      store.get("1")
    ])
    const counters = [
      ClientMetrics.storeGets(name, "hit"),
      ClientMetrics.storeGets(name, "miss"),
      ClientMetrics.storeMissReasons(name, "absent"),
      ClientMetrics.storeNotStored(name, "ttl")
    ]
    expect(yield* Effect.forEach(counters, (one) => Effect.map(Metric.value(one), ({ count }) => count))).toEqual([
      1, 1, 2, 1
    ])
  }))

it.effect("a span has the reasons, and that of a batch has each once", () => {
  const { layer, spans } = recording()
  return Effect.gen(function* () {
    yield* Effect.all([told("1"), told("1"), Transactions.around(told("1")), GhostDB.expireTags(["names"])])
    yield* names.getOrElseMany(["1", "2", "3"], () => Effect.succeed({ 1: "Ann" }))
    const reasons = spans
      .filter(({ name }) => name.startsWith("ghostdb getOrElse"))
      .map(({ attributes }) => ["miss_reason", "not_stored"].map((name) => attributes.get(`ghostdb.cache.${name}`)))
    expect(reasons).toEqual([
      ["absent", undefined],
      [undefined, undefined],
      ["transaction", "bypassed"],
      ["invalidated,absent", "absent"]
    ])
  }).pipe(Effect.provide(Layer.provideMerge(TestCluster.layer(), layer)))
})
