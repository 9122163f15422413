/** A write that stores nothing still removes the value that it was to replace. */
import { expect, it } from "@effect/vitest"
import { Effect, Option, Result, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import { inProcess } from "../../support/clusters.ts"
import { ofTenant } from "../../support/wrappers.ts"

const cluster = TestCluster.layer({ client: { maxRequestBytes: 2000 } })
const large = "x".repeat(3000)
const posts = GhostDB.forSchema(Schema.String, { prefix: "post:", ttl: (state) => (state === "withdrawn" ? 0 : 3600) })

for (const [why, value] of [
  ["is too large", large],
  ["has a TTL of 0", "withdrawn"]
] as const) {
  it.effect(`a value that ${why} removes the old one by put and putMany, and leaves it by add`, () =>
    Effect.gen(function* () {
      yield* posts.putMany(["1", "2", "3", "4"].map((id) => [id, "old"] as const))
      expect(yield* posts.put("1", value)).toBe("NOT_STORED")
      const results = yield* posts.putMany([
        ["2", value],
        ["3", "new"]
      ])
      expect([...results.values()]).toEqual([Result.succeed("NOT_STORED"), Result.succeed("STORED")])
      expect(yield* posts.add("4", value)).toBe("NOT_STORED")
      expect(Object.fromEntries(yield* posts.getSomes(["1", "2", "3", "4"]))).toEqual({ 3: "new", 4: "old" })
    }).pipe(Effect.provide(cluster))
  )

  it.effect(`an add of a value that ${why} leaves a stale one`, () =>
    Effect.gen(function* () {
      const ttl = (state: string) => (state === "withdrawn" ? 0 : 3600)
      const kept = GhostDB.forSchema(Schema.String, { prefix: "kept:", expiry: "exact", ttl, staleFor: "1 hour" })
      yield* kept.put("1", "stale")
      yield* kept.expire("1", { keepStale: true })
      expect(yield* kept.add("1", value)).toBe("NOT_STORED")
      expect(yield* kept.getOrElse("1", Effect.succeed("loaded"))).toBe("stale")
    }).pipe(Effect.provide(cluster))
  )
}

it.effect("a put that a wrapper declines removes the old value", () =>
  Effect.gen(function* () {
    yield* posts.put("1", "old")
    const declining = { ...(yield* GhostDB), put: () => Effect.succeed("NOT_STORED" as const) }
    expect(yield* inProcess(declining)(posts.put("1", "new"))).toBe("NOT_STORED")
    expect(yield* posts.get("1")).toEqual(Option.none())
  }).pipe(Effect.provide(cluster))
)

it.effect("a value that is too large removes the old one behind a wrapper that renames keys and fails open", () =>
  Effect.gen(function* () {
    const tenant = inProcess(ofTenant(yield* GhostDB.failOpen(GhostDB), "a"))
    yield* tenant(posts.put("1", "old"))
    expect(yield* tenant(posts.put("1", large))).toBe("NOT_STORED")
    expect(yield* tenant(posts.get("1"))).toEqual(Option.none())
  }).pipe(Effect.provide(cluster))
)

it.effect("a value that is too large for a KeyValueStore removes the old one", () =>
  Effect.gen(function* () {
    const store = yield* GhostDBKeyValueStore.make({ prefix: "replaced" })
    yield* store.set("a", "old")
    yield* Effect.exit(store.set("a", large))
    expect(yield* store.has("a")).toBe(false)
  }).pipe(Effect.provide(cluster))
)
