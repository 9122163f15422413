/** The order of a transaction's removals: a value that is made of others must go after them. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Metric, Schema } from "effect"
import { ClientMetrics, GhostDB, GhostDBTest, NoMoreServers, Transactions } from "effect-ghostdb"
import * as RemovalOrder from "../../../src/cache/removals/RemovalOrder.ts"
import * as Removals from "../../../src/cache/removals/Removals.ts"
import type { Backend } from "../../../src/core/backend/Backend.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import * as Random from "../../lab/simulation/Random.ts"
import { settle } from "../../support/cache.ts"
import { anotherProcess, inProcess } from "../../support/clusters.ts"
import { recorder } from "../../support/recorder.ts"
import { seeds } from "../../support/seeds.ts"
import * as TestClock from "../../support/TestClock.ts"

const options = { expiry: "exact", ttl: "1 day", inheritTags: false } as const
const names = GhostDB.forSchema(Schema.String, { ...options, prefix: "name:", tags: ["names"] })
const cards = GhostDB.forSchema(Schema.String, { ...options, prefix: "card:" })
const pages = GhostDB.forSchema(Schema.String, { ...options, prefix: "page:" })

const test = (name: string, body: () => Effect.Effect<void, unknown, GhostDB>) =>
  it.effect(name, () => body().pipe(Effect.provide(GhostDBTest), Effect.provide(recorder().layer)))

const down = Effect.fail(new NoMoreServers({ failures: [] }))

/** A writer whose commands first run `before`, which may be slow or fail. */
const writerWith = (before: (key: string) => Effect.Effect<unknown, NoMoreServers>) =>
  Effect.map(GhostDB, (db) => {
    const service: typeof db = {
      ...db,
      delete: (key) => Effect.andThen(before(key), db.delete(key)),
      put: (key, value, ttl) => Effect.andThen(before(key), db.put(key, value, ttl))
    }
    return service
  })

describe("a reader between the removals leaves no old value", () => {
  type Store = typeof cards
  const cases: Record<string, readonly [remove: Effect.Effect<unknown, unknown, GhostDB>, card: Store, page: Store]> = {
    "in three stores": [names.delete("1"), cards, pages],
    "after a tag": [GhostDB.expireTags(["names"]), cards, pages],
    "in one store": [names.delete("1"), cards, cards]
  }
  for (const [what, [removeName, ofCards, ofPages]] of Object.entries(cases)) {
    const start = Effect.gen(function* () {
      let row = "Ann"
      const name = names.getOrElse(
        "1",
        Effect.sync(() => row)
      )
      const page = ofPages.getOrElse("page", ofCards.getOrElse("card", name))
      yield* page
      row = "Bea"
      return { page, rename: Effect.all([removeName, ofCards.delete("card"), ofPages.delete("page")]) }
    })

    test(`${what}, if the inner ones are slower`, () =>
      Effect.gen(function* () {
        const { page, rename } = yield* start
        const delayOf = (key: string) => (key.endsWith("page") ? 100 : key.endsWith("card") ? 200 : 300)
        const writer = yield* writerWith((key) => Effect.sleep(delayOf(key)))
        const fiber = yield* Effect.forkChild(Effect.provideService(Transactions.around(rename), GhostDB, writer))
        for (let step = 0; step < 20; step++) yield* Effect.all([settle, TestClock.adjust(50), settle, page])
        yield* Fiber.join(fiber)
        expect(yield* page).toBe("Bea")
      }))

    test(`${what}, if they succeed only at a retry`, () =>
      Effect.gen(function* () {
        const { page, rename } = yield* start
        const failing = new Set(["names", "card"])
        const isDown = (key: string) => !key.endsWith("page") && failing.has(key.endsWith("card") ? "card" : "names")
        const writer = yield* writerWith((key) => (isDown(key) ? down : Effect.void))
        yield* Effect.provideService(Transactions.around(rename), GhostDB, writer)
        expect((yield* ofPages.get("page"))._tag).toBe("None")
        const other = anotherProcess(yield* GhostDB)
        for (const store of ["names", "card"]) {
          expect(yield* inProcess(other)(page)).toBe("Ann")
          failing.delete(store)
          for (let step = 0; step < 4; step++) yield* Effect.all([settle, TestClock.adjust(250), settle])
        }
        expect(yield* page).toBe("Bea")
      }))
  }
})

test("a transaction that is repeated during an outage is not retried for each time", () =>
  Effect.gen(function* () {
    let isDown = true
    const sent: Array<string> = []
    const writer = yield* writerWith((key) => (isDown ? down : Effect.sync(() => sent.push(key))))
    const before = (yield* Metric.value(ClientMetrics.pendingRemovals)).count
    const transaction = Transactions.around(Effect.all([cards.delete("1"), pages.delete("1")]))
    for (let count = 0; count < 50; count++) yield* Effect.provideService(transaction, GhostDB, writer)
    isDown = false
    yield* Effect.all([settle, TestClock.adjust(1000), settle])
    expect(sent).toEqual(["card:1", "page:1", "page:1", "card:1", "page:1"])
    expect((yield* Metric.value(ClientMetrics.pendingRemovals)).count).toBe(before)
  }))

describe("many removals", () => {
  const backend = {} as Backend
  const call = (store: string, key: unknown): Removals.Removal => ({
    backend,
    kind: "entries",
    keys: [`${store}${key}`],
    store
  })
  const shape = (removals: ReadonlyArray<Removals.Removal>) =>
    RemovalOrder.steps(removals).map(({ keys, store }) => `${keys.length} ${store}`)

  it("go out together for each store", () => {
    const loop = (length: number, ...stores: Array<string>) =>
      Array.from({ length }, (_, at) => stores.map((store) => call(store, at))).flat()
    expect(shape([call("a", 0), ...loop(150_000, "b"), call("c", 0)])).toEqual(["1 a", "150000 b", "1 c"])
    expect(shape(loop(75_000, "a", "b"))).toEqual(["75000 a", "75000 b", "75000 a"])
  })

  it("remove a key again if the previous call removed it together with other keys", () => {
    const both = { ...call("a", 0), keys: ["a0", "a1"] }
    expect(shape([both, call("a", 0), call("a", 0)])).toEqual(["2 a", "1 a"])
  })

  it("keep every order among calls of different stores", () => {
    for (const seed of seeds(100)) {
      const random = Random.make(seed, "order")
      const stores = ["a", "b", "c", "d"].slice(0, random.int(2, 4))
      const calls = Array.from({ length: random.pick([10, 300]) }, () => call(random.pick(stores), random.int(0, 30)))
      const steps = RemovalOrder.steps(calls)
      for (let tries = 0; tries < 20; tries++) {
        const places = stores.map((store) => calls.findIndex((one) => one.store === store && random.chance(0.2)))
        const chain = calls.filter((_, at) => places.includes(at))
        let step = -1
        for (const { keys } of chain) {
          const before = step
          step = steps.findIndex((one, at) => at > before && one.keys.includes(keys[0]!))
          expect(step, `seed ${seed}`).toBeGreaterThan(before)
        }
      }
    }
  })

  const keys = Array.from({ length: 2500 }, (_, at) => `${at}`)

  test("are sent in batches", () =>
    Effect.gen(function* () {
      const client = Service.backendOf(yield* GhostDB)
      const sizes: Array<number> = []
      const counting: Backend = {
        ...client,
        delete: (keys) => Effect.tap(client.delete(keys), () => Effect.sync(() => sizes.push(keys.length)))
      }
      expect(yield* Removals.attempt({ backend: counting, kind: "entries", keys })).toBeUndefined()
      expect(sizes).toEqual([1000, 1000, 500])
    }))

  test("wait for one deadline of a silent server, and not for one with each batch", () =>
    Effect.gen(function* () {
      const client = Service.backendOf(yield* GhostDB)
      const silent: Backend = { ...client, delete: () => Effect.delay(Effect.die("silent"), client.context.deadline) }
      const fiber = yield* Effect.forkChild(Removals.attempt({ backend: silent, kind: "entries", keys }))
      yield* Effect.all([settle, TestClock.adjust(client.context.deadline)])
      expect((yield* Fiber.join(fiber))?.keys).toEqual(keys)
    }))
})
