/** Wrappers that do not show which entry a key stands for. No tenant gets another's value through them. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Latch, Layer, Option, Request, Schema } from "effect"
import { GhostDB, type GhostDBService, type Json, NearCache, Resolver, TestCluster } from "effect-ghostdb"
import { all, settle } from "../../support/cache.ts"
import { anotherProcess, inProcess } from "../../support/clusters.ts"
import * as Requests from "../../support/Requests.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"
import { ofTenant, passingOn } from "../../support/wrappers.ts"

class Tenant extends Context.Service<Tenant, string>()("test/Tenant") {}

const tenant = Effect.map(
  Effect.serviceOption(Tenant),
  Option.getOrElse(() => "")
)
const as = (name: string) => Effect.provideService(Tenant, name)
const cluster = TestCluster.layer()
const invoices = GhostDB.forSchema(Schema.String, { prefix: "invoice:", expiry: "exact", ttl: 60 })

const off = { get: () => Effect.succeedNone, put: () => Effect.succeed("NOT_STORED" as const) }

/** A service that keeps each tenant's values in a map of its own. */
const inMaps = (db: GhostDBService): GhostDBService => {
  const values = new Map<string, Json>()
  return {
    ...anotherProcess(db),
    get: (key) => Effect.map(tenant, (name) => Option.fromNullishOr(values.get(name + key))),
    put: (key, value) =>
      Effect.as(
        Effect.map(tenant, (name) => values.set(name + key, value as Json)),
        "STORED"
      )
  }
}

const beneathNearCache = (db: GhostDBService) =>
  Effect.map(inProcess(db)(Layer.build(NearCache.layer({ capacity: 10, ttl: 60, consistent: false }))), (near) =>
    Context.get(near, GhostDB)
  )

/** The answers of tenants who ask while the first one's load is running, and the number of loads. */
const together = Effect.fnUntraced(function* (db: GhostDBService, tenants: ReadonlyArray<string>) {
  const gate = yield* Latch.make(false)
  let loads = 0
  const load = gate.whenOpen(Effect.tap(tenant, () => Effect.sync(() => loads++)))
  const ask = (name: string) => Effect.forkChild(as(name)(inProcess(db)(invoices.getOrElse("1", load))))
  const fibers = yield* Effect.forEach(tenants, (name) => Effect.tap(ask(name), () => settle))
  yield* gate.open
  return { answers: yield* Effect.forEach(fibers, Fiber.join), loads }
})

describe("each tenant gets its own value from a wrapper that", () => {
  const wrappers: Record<string, (db: GhostDBService) => Effect.Effect<GhostDBService, unknown>> = {
    "is switched off": (db) => Effect.succeed({ ...db, ...off }),
    "is switched off, and spreads no client": (db) => Effect.succeed({ ...anotherProcess(db), ...off }),
    "is switched off beneath failOpen and another wrapper": (db) =>
      inProcess({ ...db, ...off })(GhostDB.failOpen(Effect.map(GhostDB, passingOn))),
    "reads its switch from the cache": (db) =>
      Effect.succeed({ ...db, ...off, get: () => Effect.as(db.get("switch"), Option.none()) }),
    "keeps the values itself": (db) => Effect.succeed(inMaps(db))
  }
  for (const [name, wrap] of Object.entries(wrappers)) {
    it.effect(name, () =>
      Effect.gen(function* () {
        const wrapper = yield* wrap(yield* GhostDB)
        for (const db of [wrapper, yield* beneathNearCache(wrapper)]) {
          expect((yield* together(db, ["a", "b", "c"])).answers).toEqual(["a", "b", "c"])
        }
      }).pipe(Effect.provide(recorder().layer), Effect.provide(cluster))
    )
  }

  it.effect("keeps stale values itself, while another tenant's are reloaded", () =>
    Effect.gen(function* () {
      const db = inMaps(yield* GhostDB)
      const read = (name: string, load: Effect.Effect<string>) =>
        as(name)(inProcess(db)(invoices.getOrElse("1", load, { staleFor: "1 hour", timeout: { soft: "1 minute" } })))
      yield* Effect.forEach(["a", "b"], (name) => read(name, tenant))
      yield* TestClock.adjust("2 minutes")
      const both = yield* Effect.forkChild(
        Effect.forEach(["a", "b"], (name) => read(name, Effect.delay(tenant, 10)), all)
      )
      yield* settle
      yield* TestClock.adjust(10)
      expect(yield* Fiber.join(both)).toEqual(["a", "b"])
    }).pipe(Effect.provide(cluster))
  )
})

it.effect("callers of a service that keeps its values itself, or hashes its keys, still cause one load", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const hashing: GhostDBService = {
      ...db,
      get: (key) => db.get(btoa(key)),
      put: (key, value, ttl) => db.put(btoa(key), value, ttl)
    }
    for (const service of [inMaps(db), hashing]) {
      expect(yield* together(service, ["a", "a", "a"])).toEqual({ answers: ["a", "a", "a"], loads: 1 })
    }
  }).pipe(Effect.provide(cluster))
)

describe("a near cache above a wrapper", () => {
  const readsOf = (near: GhostDBService, tenants: ReadonlyArray<string>) =>
    Effect.forEach(tenants, (name) => as(name)(inProcess(near)(invoices.getOrElse("1", tenant))))

  /** A wrapper that chooses a service for each caller. */
  const choosing = (db: GhostDBService, of: (name: string) => GhostDBService): GhostDBService => ({
    ...db,
    get: (key) => Effect.flatMap(tenant, (name) => of(name).get(key)),
    put: (key, value, ttl) => Effect.flatMap(tenant, (name) => of(name).put(key, value, ttl))
  })

  it.effect("keeps tenants apart if it renames keys for some of them only, and holds the entries of both", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      const near = yield* beneathNearCache(choosing(db, (name) => (name === "a" ? db : ofTenant(db, name))))
      expect(yield* readsOf(near, ["a", "a", "b", "b"])).toEqual(["a", "a", "b", "b"])
      yield* db.flush
      expect(yield* as("b")(inProcess(near)(invoices.get("1")))).toEqual(Option.some("b"))
      expect(yield* as("a")(inProcess(near)(invoices.get("1")))).toEqual(Option.some("a"))
    }).pipe(Effect.provide(cluster))
  )

  it.effect("keeps tenants apart if it chooses a client for each", () =>
    Effect.gen(function* () {
      const [db, other] = [yield* GhostDB, Context.get(yield* Layer.build(Layer.fresh(TestCluster.layer())), GhostDB)]
      const near = yield* beneathNearCache(choosing(db, (name) => (name === "a" ? db : other)))
      expect(yield* readsOf(near, ["a", "a", "b", "b", "a"])).toEqual(["a", "a", "b", "b", "a"])
    }).pipe(Effect.provide(cluster))
  )

  it.effect("says once that it holds nothing of a service without a client", () =>
    Effect.gen(function* () {
      const log = recorder()
      const near = yield* beneathNearCache(inMaps(yield* GhostDB))
      expect(yield* Effect.provide(readsOf(near, ["a", "a", "b", "b"]), log.layer)).toEqual(["a", "a", "b", "b"])
      expect(log.lines.filter(({ text }) => text.includes("near cache holds nothing"))).toHaveLength(1)
    }).pipe(Effect.provide(cluster))
  )
})

describe("a cached resolver behind a wrapper", () => {
  class NameOf extends Request.TaggedClass("NameOf")<{ readonly id: string }, string, never> {}
  const names = GhostDB.forSchema(Schema.String, { prefix: "name:" })

  it.effect("asks once for each key, although each caller has a span and a scope", () =>
    Effect.gen(function* () {
      for (const batching of [true, false]) {
        const asked: Array<string> = []
        const source = Requests.fromFunction(({ id }: NameOf) => `${asked.push(id)}`)
        const cached = Resolver.cached(source, { store: names, key: ({ id }) => id })
        const nameOf = Effect.fn("nameOf")((id: string) => Effect.scoped(Effect.request(new NameOf({ id }), cached)))
        const ids = ["1", "2", "1", "2", "1"]
        const list = batching
          ? Effect.forEach(ids, nameOf, { ...all, concurrency: "unbounded" })
          : Effect.forEach(ids, nameOf, all)
        yield* inProcess(passingOn(yield* GhostDB))(list)
        expect(asked).toEqual(["1", "2"])
        yield* GhostDB.flush
      }
    }).pipe(Effect.provide(cluster))
  )

  it.effect("reads for its caller's tenant, even if it was made before there was one", () =>
    Effect.gen(function* () {
      const db = ofTenant(yield* GhostDB, tenant)
      const source = Requests.fromFunction((_: NameOf) => "loaded")
      const cached = yield* inProcess(db)(Resolver.cached(source, { store: names, key: ({ id }) => id }))
      yield* Effect.forEach(["a", "b"], (name) => as(name)(inProcess(db)(names.put("1", name))))
      const read = (name: string) => as(name)(Effect.request(new NameOf({ id: "1" }), cached))
      expect(yield* Effect.forEach(["a", "b"], read, all)).toEqual(["a", "b"])
    }).pipe(Effect.provide(cluster))
  )
})
