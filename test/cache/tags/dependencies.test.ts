/** Values made of values: what a load takes from the entries that it reads. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Layer, Logger, Option, Request, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache, Resolver, TestCluster } from "effect-ghostdb"
import { all, counter, settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as Requests from "../../support/Requests.ts"
import * as TestClock from "../../support/TestClock.ts"
import { ofTenant, passingOn } from "../../support/wrappers.ts"

const cluster = TestCluster.layer()
const exact = { expiry: "exact", ttl: "1 day" } as const
const pages = GhostDB.forSchema(Schema.String, { ...exact, prefix: "page:" })
const cards = GhostDB.forSchema(Schema.String, { ...exact, prefix: "card:", clearable: true })
const names = GhostDB.forSchema(Schema.String, {
  ...exact,
  prefix: "name:",
  tags: ["user:7"],
  clearable: true,
  absenceTtl: "1 day",
  failure: { schema: Schema.String, ttl: "1 day" }
})
const ann = Effect.succeed("Ann")
const isCached = (key = "home") => Effect.map(pages.get(key), Option.isSome)

const warningsOf = <A, E, R>(effect: Effect.Effect<A, E, R>) => {
  const warnings: Array<string> = []
  const logger = Logger.make(({ message }) => void warnings.push(String(message)))
  return Effect.as(Effect.provide(effect, Logger.layer([logger])), warnings)
}

describe("inheritTags", () => {
  const reads: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
    getOrElse: names.getOrElse("7", ann),
    "a load with a lock": names.getOrElse("7", ann, { lock: true }),
    "a load with a timeout": names.getOrElse("7", ann, { timeout: { hard: "1 hour" } }),
    "a value that is not stored": names.getOrElse("7", ann, { ttl: 0 }),
    getOrElseMany: names.getOrElseMany(["7"], () => Effect.succeed({ 7: "Ann" })),
    "an absence": names.getOrElseMany(["7"], () => Effect.succeed({})),
    "a cached failure": Effect.flip(names.getOrElse("7", Effect.fail("gone"))),
    refresh: names.refresh("7", ann),
    "a refresh that fails": Effect.flip(names.refresh("7", Effect.fail("gone"))),
    "a get that finds nothing": names.get("7"),
    "a getMany that finds nothing": names.getMany(["7"]),
    "a get that is followed by a put": Effect.andThen(names.get("7"), names.put("7", "Ann")),
    get: Effect.andThen(names.add("7", "Ann"), names.get("7")),
    getMany: Effect.andThen(names.add("7", "Ann"), names.getMany(["7"])),
    requests: Effect.andThen(
      names.add("7", "Ann"),
      Effect.forEach(["7", "8"], names.request, { concurrency: "unbounded" })
    ),
    "a forked fiber": Effect.flatMap(Effect.forkChild(names.getOrElse("7", ann)), Fiber.join),
    "a wrapper": Effect.flatMap(GhostDB, (db) => inProcess(passingOn(db))(names.getOrElse("7", ann)))
  }
  for (const [name, read] of Object.entries(reads)) {
    it.effect(`hands tags and clears two stores upwards from ${name}, loaded or not`, () =>
      Effect.gen(function* () {
        const page = pages.getOrElse("home", cards.getOrElse("7", Effect.as(read, "card")))
        for (const end of [GhostDB.expireTags(["user:7"]), names.clear, cards.clear]) {
          for (const before of [Effect.void, read, Effect.andThen(page, pages.delete("home"))]) {
            yield* before
            yield* page
            yield* GhostDB.expireTags(["user:8"])
            expect(yield* isCached()).toBe(true)
            yield* end
            expect(yield* isCached()).toBe(false)
          }
        }
      }).pipe(Effect.provide(cluster))
    )
  }

  it.effect.each(Object.entries(reads))("plain JSON that is made of %s is stored only with false", ([, read]) =>
    Effect.gen(function* () {
      for (const inheritTags of [undefined, false] as const) {
        const plain = GhostDB.forSchema(Schema.String, { prefix: `plain ${inheritTags}:`, inheritTags })
        const warnings = yield* warningsOf(plain.getOrElse("a", Effect.as(read, "page")))
        expect(Option.isSome(yield* plain.get("a"))).toBe(inheritTags === false)
        expect(warnings.filter((text) => text.includes("inheritTags: false"))).toHaveLength(
          inheritTags === false ? 0 : 1
        )
        yield* plain.getOrElse("b", pages.getOrElse("untagged", ann))
        expect(yield* plain.get("b")).toEqual(Option.some("Ann"))
      }
    }).pipe(Effect.provide(cluster))
  )

  it.effect("takes the version that a shared load has recorded, even if it is expired by the end", () =>
    Effect.gen(function* () {
      const { close, effect, open } = yield* counter
      const name = names.getOrElse("7", Effect.map(effect, String))
      const both = Effect.all([name, pages.getOrElse("home", name)], all)
      yield* both
      expect(yield* isCached()).toBe(true)
      yield* GhostDB.expireTags(["user:7"])
      yield* close
      const loading = yield* Effect.forkChild(pages.getOrElse("home", name))
      yield* settle
      yield* inProcess(yield* (yield* TestCluster).client())(GhostDB.expireTags(["user:7"]))
      yield* open
      yield* Fiber.join(loading)
      expect(yield* isCached()).toBe(false)
    }).pipe(Effect.provide(cluster))
  )

  it.effect("gives each load the tags of its own requests to a cached resolver", () =>
    Effect.gen(function* () {
      class NameOf extends Request.TaggedClass("NameOf")<{ readonly id: string }, string, never> {}
      const store = GhostDB.forSchema(Schema.String, { ...exact, prefix: "n:", tags: (_, id) => [`user:${id}`] })
      const source = Requests.fromFunction(({ id }: NameOf) => id)
      const resolver = yield* Resolver.cached(source, { store, key: ({ id }) => id })
      const page = (id: string) => pages.getOrElse(id, Effect.request(new NameOf({ id }), resolver))
      for (const _ of ["loaded", "found"]) {
        yield* pages.deleteMany(["1", "2"])
        yield* Effect.forEach(["1", "2"], page, { ...all, concurrency: "unbounded" })
        yield* GhostDB.expireTags(["user:2"])
        expect([yield* isCached("1"), yield* isCached("2")]).toEqual([true, false])
        yield* page("2")
      }
    }).pipe(Effect.provide(cluster))
  )

  it.effect("inherits no TTL, and nothing with false", () =>
    Effect.gen(function* () {
      const plain = GhostDB.forSchema(Schema.String, { ...exact, prefix: "plain:", inheritTags: false })
      const name = names.getOrElse("7", ann, { ttl: 1 })
      yield* Effect.all([pages.getOrElse("home", name), plain.getOrElse("home", name)])
      yield* settle
      yield* TestClock.adjust("23 hours")
      expect(yield* isCached()).toBe(true)
      yield* GhostDB.expireTags(["user:7"])
      expect(yield* plain.get("home")).toEqual(Option.some("Ann"))
    }).pipe(Effect.provide(cluster))
  )

  it.effect("caches a value that is made of another tenant's", () =>
    Effect.gen(function* () {
      yield* pages.getOrElse("home", inProcess(ofTenant(yield* GhostDB, "a"))(names.getOrElse("7", ann)))
      expect(yield* isCached()).toBe(true)
    }).pipe(Effect.provide(cluster))
  )
})

describe("dependsOn", () => {
  const find = (id: string) => Effect.as(GhostDB.dependsOn([`user:${id}`]), id)

  it.effect("does nothing outside a load, and needs no client", () =>
    Effect.map(find("7"), (id) => expect(id).toBe("7"))
  )

  it.effect("notices an expireTags during the query, whatever the clocks say", () =>
    Effect.gen(function* () {
      const writer = inProcess(yield* (yield* TestCluster).client())
      yield* TestClock.setTime(60_000)
      const slowClock = Effect.andThen(TestClock.setTime(0), writer(GhostDB.expireTags(["user:7"])))
      yield* pages.getOrElse(
        "home",
        Effect.tap(find("7"), () => slowClock)
      )
      expect(yield* isCached()).toBe(false)
      yield* pages.getOrElse("home", find("7"))
      expect(yield* isCached()).toBe(true)
    }).pipe(Effect.provide(cluster))
  )

  it.effect("reaches every entry of a batch, also if each key has a load of its own", () =>
    Effect.gen(function* () {
      const loader = (ids: ReadonlyArray<string>) =>
        Effect.forEach(ids, (id) => Effect.zip(Effect.succeed(id), find(id)))
      for (const options of [{}, { timeout: { hard: "1 hour" } }, { lock: true }] as const) {
        for (const id of ["1", "2"]) {
          yield* pages.getOrElseMany(["1", "2"], loader, options)
          expect(yield* isCached(id)).toBe(true)
          yield* GhostDB.expireTags([`user:${id}`])
          expect(yield* isCached(id)).toBe(false)
          yield* pages.deleteMany(["1", "2"])
        }
      }
    }).pipe(Effect.provide(cluster))
  )

  it.effect("leaves no old value in a store that cannot hold tags, or in a load around it", () =>
    Effect.gen(function* () {
      let row = "old"
      const inner = GhostDB.forSchema(Schema.String, { prefix: "tagless:" })
      const plain = inner.getOrElse(
        "k",
        Effect.map(GhostDB.dependsOn(["row"]), () => row)
      )
      const outer = GhostDB.store("around", Schema.String, { ttl: "1 hour" }).getOrElse("k", plain)
      expect([yield* outer, yield* plain]).toEqual(["old", "old"])
      row = "new"
      yield* GhostDB.expireTags(["row"])
      expect([yield* outer, yield* plain]).toEqual(["new", "new"])
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("warns once in a store that cannot hold tags", () =>
    Effect.gen(function* () {
      const plain = GhostDB.forSchema(Schema.String, { prefix: "plain:" })
      const warnings = yield* warningsOf(Effect.forEach(["1", "2"], (id) => plain.getOrElse(id, find(id))))
      expect(warnings).toEqual([expect.stringContaining('"plain" cannot hold tags')])
    }).pipe(Effect.provide(cluster))
  )

  it.effect("stores an entry with a thousand tags, and says why it stores none with too many", () =>
    Effect.gen(function* () {
      const rows = (length: number) => Effect.as(GhostDB.dependsOn(Array.from({ length }, (_, i) => `row:${i}`)), "")
      yield* pages.getOrElse("home", cards.getOrElse("all", rows(1000)))
      expect(yield* isCached()).toBe(true)
      yield* GhostDB.expireTags(["row:999"])
      expect(yield* isCached()).toBe(false)
      expect(yield* warningsOf(pages.getOrElse("home", rows(5001)))).toEqual([expect.stringContaining("too many tags")])
      expect(yield* isCached()).toBe(false)
    }).pipe(Effect.provide(cluster))
  )
})

describe("a load turns no invalidated value into a fresh one", () => {
  const stale = { ...exact, staleFor: "1 minute", tags: ["user:7"] } as const
  const inner = GhostDB.forSchema(Schema.String, { ...stale, prefix: "inner:" })
  const outer = GhostDB.forSchema(Schema.String, { ...stale, prefix: "outer:" })
  const plain = GhostDB.forSchema(Schema.String, { prefix: "plain:", inheritTags: false })
  const keepStale = { keepStale: true }
  const ends = {
    "a tag": GhostDB.expireTags(["user:7"], keepStale),
    "its key": Effect.andThen(inner.expire("7", keepStale), outer.expire("7", keepStale))
  }

  for (const [name, end] of Object.entries(ends)) {
    it.effect(`a value that is kept stale by ${name} is reloaded first`, () =>
      Effect.gen(function* () {
        const page = (row: string) => outer.getOrElse("7", inner.getOrElse("7", Effect.succeed(row)))
        yield* page("Ann")
        yield* end
        expect(yield* page("Bea")).toBe("Ann")
        yield* settle
        expect(yield* outer.get("7")).toEqual(Option.some("Bea"))
      }).pipe(Effect.provide(cluster))
    )

    it.effect(`if the reload after ${name} fails, the outer value is stale too, and both pause`, () =>
      Effect.gen(function* () {
        yield* outer.getOrElse("7", inner.getOrElse("7", ann))
        yield* end
        let queries = 0
        const name = inner.getOrElse(
          "7",
          Effect.suspend(() => Effect.fail(++queries))
        )
        for (let round = 0; round < 3; round++) {
          expect([yield* plain.getOrElse("7", name), yield* outer.getOrElse("7", name)]).toEqual(["Ann", "Ann"])
          yield* settle
        }
        expect([queries, yield* plain.get("7"), yield* outer.get("7")]).toEqual([1, Option.none(), Option.none()])
        yield* TestClock.adjust("1 minute")
        expect(yield* Effect.flip(outer.getOrElse("7", name))).toBe(2)
      }).pipe(Effect.provide(cluster))
    )
  }

  it.effect("a value that is stale by its age is used at once", () =>
    Effect.gen(function* () {
      yield* inner.put("7", "Ann", 1)
      yield* TestClock.adjust("2 seconds")
      yield* plain.getOrElse("7", inner.getOrElse("7", Effect.never))
      expect(yield* plain.get("7")).toEqual(Option.some("Ann"))
    }).pipe(Effect.provide(cluster))
  )

  it.effect("no read inside a load comes from a near cache, or from another caller's read of it", () =>
    Effect.gen(function* () {
      const near = yield* Layer.build(Layer.fresh(NearCache.layer({ capacity: 100, ttl: "1 hour", consistent: false })))
      const reads: ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> = [
        plain.getOrElse("7", Effect.succeed("Bea")),
        Effect.map(plain.get("7"), Option.getOrNull),
        Effect.map(plain.getSomes(["7"]), (found) => found.get("7")),
        Effect.map(plain.request("7"), Option.getOrNull),
        Effect.map(GhostDB.get("plain:7"), Option.getOrNull)
      ]
      for (const read of reads) {
        yield* Effect.provide(Effect.andThen(plain.put("7", "Ann"), read), near)
        yield* plain.put("7", "Bea")
        yield* pages.delete("home")
        const both = Effect.all([read, pages.getOrElse("home", Effect.map(read, String))], all)
        expect(yield* Effect.provide(both, near)).toEqual(["Ann", "Bea"])
      }
    }).pipe(Effect.provide(cluster))
  )
})
