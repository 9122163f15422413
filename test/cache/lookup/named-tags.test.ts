/** Tags that a read names, and tags that come from its key, beyond the rows in the table of reads. */
import { expect } from "@effect/vitest"
import { Clock, Effect, Fiber, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Clocks from "../../support/Clocks.ts"
import { pass, test } from "../../support/logged.ts"
import { elsewhere, heldUp, inject, start, within } from "../table-driven/scenes.ts"

const ttl = "1 hour"
const untagged = GhostDB.store("name", Schema.String, { ttl })
const byKey = GhostDB.store("name", Schema.String, { ttl, tags: (_, id) => [`user:${id}`] })
const rows = (row: Effect.Effect<string>) => (keys: ReadonlyArray<string>) =>
  Effect.map(row, (row) => keys.map((key) => [key, row] as const))
const unused = rows(Effect.die("a needless load"))

test("a batch reads the versions of all tags that its entries lack in one more round trip", () =>
  Effect.gen(function* () {
    const keys = Array.from({ length: 50 }, (_, at) => `${at}`)
    yield* Effect.all([untagged.putMany(keys.map((key) => [key, key])), inject({ latency: "10 millis" })])
    const found = yield* start(untagged.getOrElseMany(keys, unused, { tags: (name) => [`name:${name}`] }))
    yield* pass(10)
    expect(
      yield* within(
        10,
        Effect.map(Fiber.join(found), ({ size }) => size)
      )
    ).toBe(50)
  }))

test("the tag of one key of a running batch does not keep callers from sharing the other", () =>
  Effect.gen(function* () {
    const { finish } = yield* heldUp((row) => byKey.getOrElseMany(["1", "2"], rows(row)))
    yield* GhostDB.expireTags(["user:1"])
    const later = yield* Effect.forEach(["1", "2"], (id) => start(byKey.getOrElse(id, Effect.succeed("new"))))
    expect(yield* Effect.andThen(finish, Effect.forEach(later, Fiber.join))).toEqual(["new", "old"])
  }))

test("a caller who comes after a clear does not get the load of a store that is not yet clearable", () =>
  Effect.gen(function* () {
    const clearable = GhostDB.store("name", Schema.String, { ttl, clearable: true })
    const { finish } = yield* heldUp((row) => untagged.getOrElse("1", row))
    yield* Effect.all([pass(10), clearable.clear])
    const later = yield* start(clearable.getOrElse("1", Effect.succeed("new")))
    expect(yield* Effect.andThen(finish, Fiber.join(later))).toBe("new")
  }))

test("a tag that the entry inherits later does not hide the expiry of one that it lacks", () =>
  Effect.gen(function* () {
    const parts = GhostDB.store("part", Schema.String, { ttl, tags: ["parts"] })
    const withPart = (row: Effect.Effect<string>) => Effect.tap(row, () => parts.getOrElse("1", Effect.succeed("part")))
    const { finish } = yield* heldUp((row) => untagged.getOrElse("1", withPart(row)))
    yield* Effect.all([pass(10), GhostDB.expireTags(["user:1", "parts"]), pass(10), finish])
    expect(yield* byKey.getOrElse("1", Effect.succeed("new"))).toBe("new")
  }))

test("the key's tag is foreseen beside one of the value, and after a key that has none", () =>
  Effect.gen(function* () {
    const tags = (name: string, id: string) => (id === "odd" ? [`name:${name}`] : [`user:${id}`, `name:${name}`])
    const store = GhostDB.store("name", Schema.String, { ttl, tags })
    yield* Effect.all([store.get("odd"), pass(60_000)])
    const { finish } = yield* heldUp((row) => store.getOrElse("1", row))
    const clock = yield* Clock.Clock
    const behind = Clocks.make({
      wall: () => clock.currentTimeMillisUnsafe() - 5000,
      monotonic: () => clock.monotonicTimeNanosUnsafe(),
      sleep: (duration) => clock.sleep(duration)
    })
    yield* Effect.all([elsewhere(Effect.provideService(GhostDB.expireTags(["user:1"]), Clock.Clock, behind)), finish])
    expect(yield* store.get("1")).toEqual(Option.none())
  }))

test("a tag that is foreseen wrongly ends no load and no entry", () =>
  Effect.gen(function* () {
    const tags = (name: string, id: string) => [typeof name === "string" ? `user:${id}` : "other"]
    const store = GhostDB.store("name", Schema.String, { ttl, tags })
    const { finish } = yield* heldUp((row) => store.getOrElse("1", row))
    yield* Effect.all([pass(10), GhostDB.expireTags(["other"])])
    const later = yield* start(store.getOrElse("1", Effect.succeed("needless")))
    expect(yield* Effect.andThen(finish, Fiber.join(later))).toBe("old")
    expect(yield* store.add("1", "added")).toBe("NOT_STORED")
    expect(yield* store.get("1")).toEqual(Option.some("old"))
    expect(yield* Effect.andThen(GhostDB.expireTags(["user:1"]), store.get("1"))).toEqual(Option.none())
  }))

test("a tags function that throws does not fail a hit", () =>
  Effect.gen(function* () {
    const tags = (_name: string, _id: string): Array<string> => {
      throw new Error("no tags")
    }
    yield* untagged.put("1", "Ann")
    expect(yield* untagged.getOrElse("1", Effect.succeed("loaded"), { tags })).toBe("Ann")
  }))

test("a cached failure is a miss for a read that names a tag which it lacks", () =>
  Effect.gen(function* () {
    const failure = { schema: Schema.Literal("gone"), ttl } as const
    const read = Effect.exit(byKey.getOrElse("1", Effect.succeed("Ann"), { failure }))
    yield* Effect.all([Effect.exit(untagged.getOrElse("1", Effect.fail("gone"), { failure })), pass(10)])
    expect((yield* read)._tag).toBe("Success")
  }))

test("a loaded entry does not return when the version of a tag that it lacks has ended", () =>
  Effect.gen(function* () {
    const withTags = (tags: ReadonlyArray<string>) => GhostDB.store("role", Schema.String, { ttl: "1 day", tags })
    const clearable = GhostDB.store("role", Schema.String, { ttl: "1 day", clearable: true })
    yield* Effect.forEach(["1", "2"], (id) => withTags([]).getOrElse(id, Effect.succeed("admin")))
    yield* Effect.all([pass(10), GhostDB.expireTags(["user"]), clearable.clear, pass(1_800_000)])
    expect(yield* withTags(["user"]).getOrElse("1", Effect.succeed("guest"))).toBe("guest")
    expect(yield* clearable.getOrElse("2", Effect.succeed("guest"))).toBe("guest")
  }))

test("callers that name different tags come to share one entry, which each of the tags ends", () =>
  Effect.gen(function* () {
    const read = (tag: string, row: string) => untagged.getOrElse("1", Effect.succeed(row), { tags: [tag] })
    for (const tag of ["a", "b"]) {
      const rows = Effect.all([read("a", "first"), read("b", "second"), read("a", "miss"), read("b", "miss")])
      expect(yield* rows).toEqual(["first", "second", "second", "second"])
      yield* GhostDB.expireTags([tag])
    }
  }))

test("add takes an entry for absent if get does", () =>
  Effect.gen(function* () {
    yield* Effect.all([untagged.put("1", "old"), pass(10)])
    expect(yield* byKey.add("1", "new")).toBe("NOT_STORED")
    yield* GhostDB.expireTags(["user:1"])
    expect([yield* byKey.get("1"), yield* byKey.add("1", "new")]).toEqual([Option.none(), "STORED"])
  }))

test("an entry that does not say when it was loaded ends by any expiry of a tag that it lacks, once", () =>
  Effect.gen(function* () {
    const store = GhostDB.forSchema(Schema.String, { prefix: "", ttl, expiry: "exact" })
    const read = (row: string) => store.getOrElse("1", Effect.succeed(row), { tags: ["user:1"] })
    expect(yield* Effect.andThen(store.put("1", "old"), read("loaded"))).toBe("old")
    yield* GhostDB.expireTags(["user:1"])
    expect([yield* read("new"), yield* read("loaded")]).toEqual(["new", "new"])
  }))
