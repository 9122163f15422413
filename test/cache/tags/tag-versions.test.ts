/** An entry is valid only while the tag versions that it has recorded are there, and those have a TTL. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Schema, type Scope } from "effect"
import { GhostDB, type GhostDBService, TestCluster } from "effect-ghostdb"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { all, counter, settle, valueOrError } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"
import { tapped } from "../../support/tapped.ts"
import { ofTenant, passingOn } from "../../support/wrappers.ts"

const storeOf = (ttl: number, prefix = "page:") =>
  GhostDB.forSchema(Schema.Number, { prefix, expiry: "exact", ttl, staleFor: "1 minute", tags: ["products"] })
const pages = storeOf(3600)
const version = ReservedKeys.tag("products")

const size = Effect.gen(function* () {
  const sizes = yield* Effect.forEach((yield* TestCluster).nodes, GhostDB.nodeSize)
  return sizes.reduce((sum, size) => sum + Option.getOrThrow(size), 0)
})

const pass = (seconds: number) => Effect.andThen(settle, TestClock.adjust(seconds * 1000))

for (const [name, wrap] of [
  ["a client", (db: GhostDBService) => db],
  ["a wrapper that renames keys", (db: GhostDBService) => ofTenant(db, "a")]
] as const) {
  const scenario = <E>(title: string, test: Effect.Effect<void, E, GhostDB | TestCluster | Scope.Scope>) =>
    it.effect(title, () =>
      Effect.flatMap(GhostDB, (db) => inProcess(wrap(db))(test)).pipe(Effect.provide(TestCluster.layer({ nodes: 3 })))
    )

  describe(`tag versions through ${name}`, () => {
    scenario(
      "a lost version costs a load, and neither its loss nor a new one brings an entry back",
      Effect.gen(function* () {
        const db = yield* GhostDB
        for (const keepStale of [false, true]) {
          yield* pages.put("old", 1)
          yield* GhostDB.expireTags(["products"])
          yield* db.delete(version)
          expect(yield* pages.get("old")).toEqual(Option.none())
          yield* keepStale ? GhostDB.expireTags(["products"], { keepStale }) : pages.put("other", 1)
          expect(yield* pages.getOrElse("old", Effect.succeed(2))).toBe(2)
          expect(yield* pages.get("old")).toEqual(Option.some(2))
          yield* db.delete(version)
        }
      })
    )

    scenario(
      "something else under a version's key is replaced",
      Effect.gen(function* () {
        yield* (yield* GhostDB).put(version, "no version")
        yield* pages.getOrElse("a", Effect.succeed(1))
        expect(yield* pages.get("a")).toEqual(Option.some(1))
      })
    )

    scenario(
      "no entry ends early, however short the version was that it found",
      Effect.gen(function* () {
        const [brief, lasting, endless] = [storeOf(1, "brief:"), storeOf(864_000, "lasting:"), storeOf(-1, "endless:")]
        yield* brief.getOrElse("a", Effect.succeed(1))
        yield* lasting.getOrElse("a", Effect.succeed(1))
        yield* pass(863_999)
        expect(yield* lasting.get("a")).toEqual(Option.some(1))
        yield* GhostDB.expireTags(["products"])
        yield* endless.put("a", 1)
        yield* pass(1000 * 86_400)
        expect(yield* endless.get("a")).toEqual(Option.some(1))
      })
    )

    scenario(
      "a stale value is served to the end of staleFor, however it was stored and whoever made its version",
      Effect.gen(function* () {
        const options = { prefix: "", expiry: "exact", ttl: 60, staleFor: "10 days" } as const
        const keys: Array<string> = []
        const storeFor = (key: string) => GhostDB.forSchema(Schema.Number, { ...options, tags: [key] })
        const writes: Record<string, (key: string) => Effect.Effect<unknown, unknown, GhostDB>> = {
          put: (key) => storeFor(key).put(key, 1),
          load: (key) => storeFor(key).getOrElse(key, Effect.succeed(1)),
          batch: (key) => storeFor(key).getOrElseMany([key], () => Effect.succeed(new Map([[key, 1]])))
        }
        for (const [way, write] of Object.entries(writes)) {
          const [own, found] = [`${way} with its own version`, `${way} with a short version`]
          yield* GhostDB.forSchema(Schema.Number, { prefix: "", expiry: "exact", ttl: 1, tags: [found] }).put(
            "brief",
            0
          )
          yield* Effect.forEach([own, found], write)
          keys.push(own, found)
        }
        yield* pass(10 * 86_400)
        for (const key of keys) {
          expect(yield* valueOrError(storeFor(key).getOrElse(key, Effect.fail("down"))), key).toBe(1)
        }
      })
    )

    scenario(
      "a load that takes many TTLs still gives a hit",
      Effect.gen(function* () {
        const brief = storeOf(10)
        const loading = yield* Effect.forkChild(brief.getOrElse("a", Effect.delay(Effect.succeed(1), "9 minutes")))
        yield* pass(9 * 60)
        yield* Fiber.join(loading)
        expect(yield* brief.get("a")).toEqual(Option.some(1))
      })
    )

    scenario(
      "versions end after their entries, and soon if they have none",
      Effect.gen(function* () {
        yield* GhostDB.expireTags(Array.from({ length: 50 }, (_, i) => `order:${i}`))
        yield* pages.getOrElse("a", Effect.succeed(1))
        expect(yield* size).toBe(52)
        yield* pass(12 * 60)
        expect(yield* size).toBe(2)
        yield* pass(3 * 3600)
        expect(yield* size).toBe(0)
      })
    )

    scenario(
      "a node's absence ends no entry for good, whether it was reloaded meanwhile or not",
      Effect.gen(function* () {
        const { nodes, start, stop } = yield* TestCluster
        const keys = Array.from({ length: 12 }, (_, i) => `${i}`)
        const valid = Effect.map(pages.getSomes(keys), (found) => [...found.keys()])
        for (const node of nodes) {
          for (const key of keys) yield* pages.getOrElse(key, Effect.succeed(1))
          yield* stop(node)
          for (const key of keys.slice(6)) yield* pages.getOrElse(key, Effect.succeed(1))
          yield* start(node, { keep: true })
          yield* pass(10)
          yield* settle
          expect(yield* valid).toEqual(keys)
        }
      })
    )

    scenario(
      "many calls with keepStale at once keep the stale value",
      Effect.gen(function* () {
        const keepStale = { keepStale: true }
        const other = wrap(yield* (yield* TestCluster).client())
        for (const expire of [pages.expire("a", keepStale), GhostDB.expireTags(["products"], keepStale)]) {
          yield* pages.put("a", 1)
          yield* Effect.all(
            Array.from({ length: 20 }, (_, at) => (at % 2 === 0 ? expire : inProcess(other)(expire))),
            all
          )
          expect(yield* pages.get("a")).toEqual(Option.none())
          expect(yield* pages.getOrElse("a", Effect.fail("down"))).toBe(1)
          yield* settle
        }
      })
    )
  })
}

it.effect("a renewal does not undo an expireTags that comes between its read and its write", () =>
  Effect.gen(function* () {
    yield* storeOf(1, "brief:").put("a", 1)
    let renewals = 0
    const expire = Effect.orDie(inProcess(yield* GhostDB)(GhostDB.expireTags(["products"])))
    const slow = yield* tapped((command, key, send) =>
      command === "put" && key === version && renewals++ === 0 ? Effect.andThen(expire, send) : send
    )
    yield* inProcess(slow)(pages.put("a", 1))
    yield* settle
    expect(renewals).toBe(1)
    expect(yield* pages.get("a")).toEqual(Option.none())
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("one tenant's invalidations leave another's entries and loads alone", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const [a, b] = [inProcess(ofTenant(db, "a")), inProcess(ofTenant(db, "b"))]
    const { close, effect, open, state } = yield* counter
    yield* a(pages.put("home", 0))
    yield* close
    const readers = []
    for (const end of [GhostDB.expireTags(["products"]), pages.delete("home"), pages.put("home", 0)]) {
      readers.push(yield* Effect.forkChild(b(pages.getOrElse("home", effect))))
      yield* settle
      yield* a(Effect.asVoid(end))
    }
    yield* open
    expect(yield* Effect.forEach(readers, Fiber.join)).toEqual([1, 1, 1])
    for (let round = 0; round < 3; round++) {
      expect([yield* a(pages.getOrElse("home", effect)), yield* b(pages.getOrElse("home", effect))]).toEqual([0, 1])
    }
    expect(state.runs).toBe(1)
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("one tenant's write leaves another's load alone behind a second wrapper", () =>
  Effect.gen(function* () {
    let tenant = "a"
    const shared = inProcess(
      passingOn(
        ofTenant(
          yield* GhostDB,
          Effect.sync(() => tenant)
        )
      )
    )
    const { close, effect, open, state } = yield* counter
    const read = Effect.tap(Effect.forkChild(shared(pages.getOrElse("home", effect))), () => settle)
    yield* close
    const first = yield* read
    tenant = "b"
    yield* shared(pages.delete("home"))
    tenant = "a"
    const second = yield* read
    yield* open
    expect(yield* Effect.forEach([first, second], Fiber.join)).toEqual([1, 1])
    expect(state.runs).toBe(1)
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("a version outlives the longest entry of a batch, wherever that stands in it", () =>
  Effect.gen(function* () {
    const ttl = (days: number) => days * 86_400
    const byDays = GhostDB.forSchema(Schema.Number, { prefix: "days:", expiry: "exact", ttl, tags: ["products"] })
    yield* pages.put("first", 0)
    const rows = new Map([
      ["long", 1000],
      ["short", 2]
    ])
    yield* byDays.getOrElseMany(rows.keys(), () => Effect.succeed(rows))
    yield* GhostDB.awaitIdle
    yield* TestClock.adjust("999 days")
    expect(yield* byDays.get("long")).toEqual(Option.some(1000))
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("a version outlives the longest of many entries that are loaded while it is renewed", () =>
  Effect.gen(function* () {
    const days = [1, 4, 13, 40, 121, 364, 1093]
    const load = (ttl: number) => storeOf(ttl * 86_400).getOrElse(`${ttl}`, Effect.succeed(ttl))
    yield* pages.put("first", 0)
    yield* Effect.forEach(days, load, all)
    yield* GhostDB.awaitIdle
    yield* TestClock.adjust("1092 days")
    expect(yield* pages.get("1093")).toEqual(Option.some(1093))
  }).pipe(Effect.provide(TestCluster.layer()))
)
