/**
 * A process with two copies of the package on one client: that of a release, and the current sources. They are to each other as two
 * processes.
 */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import type { GhostDB } from "effect-ghostdb"
import { all, settle } from "../support/cache.js"
import { load, type Release, sources } from "./releases.js"

const storeOf = ({ GhostDB }: Release) =>
  GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60, expiry: "exact", tags: ["n"], clearable: true })

const oldest = await load("0.1.0-61ab8d7")
const released = await load("0.1.0-450521b")

describe.each([
  { name: "0.1.0-61ab8d7, on its client", before: oldest, client: oldest },
  { name: "0.1.0-450521b, on its client", before: released, client: released },
  { name: "0.1.0-450521b, on the sources' client", before: released, client: sources }
])("the sources beside $name", ({ before, client }) => {
  const [one, other] = [storeOf(before), storeOf(sources)]

  for (const [who, mine, theirs] of [
    ["what the release writes", one, other],
    ["what the sources write", other, one]
  ] as const) {
    it.effect(`${who} or end is so for both`, () =>
      Effect.gen(function* () {
        yield* mine.put("a", 1)
        expect(yield* theirs.getOrElse("a", Effect.succeed(100))).toEqual(1)
        yield* mine.put("a", 2)
        expect([yield* mine.get("a"), yield* theirs.get("a")]).toEqual([Option.some(2), Option.some(2)])
        yield* mine.delete("a")
        expect(yield* theirs.get("a")).toEqual(Option.none())
        expect(yield* theirs.getOrElse("a", Effect.succeed(3))).toEqual(3)
        yield* mine.clear
        expect([yield* mine.get("a"), yield* theirs.get("a")]).toEqual([Option.none(), Option.none()])
      }).pipe(Effect.provide(client.GhostDBTest))
    )
  }

  it.effect("both load a value at the same time", () =>
    Effect.gen(function* () {
      const lookups = [one, other, one, other].map((store) => store.getOrElse("a", Effect.as(settle, 7)))
      expect(yield* Effect.all(lookups, all)).toEqual([7, 7, 7, 7])
      const many = [one, other].map((store) =>
        store.getOrElseMany(["a", "b"], (keys) => Effect.succeed(keys.map((key) => [key, 7])))
      )
      for (const found of yield* Effect.all(many, all)) expect([...found.values()]).toEqual([7, 7])
      yield* before.GhostDB.expireTags(["n"])
      expect(yield* other.get("a")).toEqual(Option.none())
    }).pipe(Effect.provide(client.GhostDBTest))
  )
})

it.effect("a load of the sources, on their client, replaces nothing that the release writes meanwhile", () =>
  Effect.gen(function* () {
    const [one, other] = [storeOf(released), storeOf(sources)]
    yield* other.getOrElse("a", Effect.as(one.put("a", 200), 100))
    expect([yield* one.get("a"), yield* other.get("a")]).toEqual([Option.some(200), Option.some(200)])
  }).pipe(Effect.provide(sources.GhostDBTest))
)

it.effect("the release takes absences, versions and stale entries for misses, and its writes end them", () =>
  Effect.gen(function* () {
    const options = {
      prefix: "n:",
      ttl: 60,
      expiry: "exact",
      tags: ["n"],
      failure: { schema: Schema.Null, ttl: 60 }
    } as const
    const old = released.GhostDB.forSchema(Schema.Number, options)
    const own = sources.GhostDB.forSchema(Schema.Number, { ...options, absenceTtl: 60 })
    const versioned = sources.GhostDB.forSchema(Schema.String, { ...options, version: "auto" })
    const writes: ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> = [
      own.getOrElseMany(["a"], () => Effect.succeed([])),
      versioned.put("a", "new"),
      own.expire("a", { keepStale: true }),
      own.expireTags("n", { keepStale: true })
    ]
    for (const [at, write] of writes.entries()) {
      yield* write
      expect(yield* old.getOrElse("a", Effect.succeed(at))).toBe(at)
    }
    yield* versioned.getOrElse("a", Effect.succeed("new"))
    expect([yield* old.get("a"), yield* versioned.get("a")]).toEqual([Option.some(3), Option.some("new")])
    yield* old.put("a", 5)
    expect(yield* versioned.get("a")).toEqual(Option.none())
  }).pipe(Effect.provide(sources.GhostDBTest))
)
