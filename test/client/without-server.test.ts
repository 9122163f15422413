import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Option, Schema } from "effect"
import { KeyValueStore, RateLimiter } from "effect/persistence"
import { GhostDB, GhostDBMemory, GhostDBOff, Invalidations, NearCache } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import * as GhostDBRateLimiter from "effect-ghostdb/RateLimiter"
import { all, counter } from "../support/cache.ts"
import { defectOf } from "../support/exits.ts"
import { recorder } from "../support/recorder.ts"
import { poll } from "../support/until.ts"
import { ofTenant } from "../support/wrappers.ts"

const texts = GhostDB.store("text", Schema.String, { ttl: "1 hour" })
const text = (key: string, row: string) => texts.getOrElse(key, Effect.as(GhostDB.dependsOn(["tag"]), row))

/** How many of five calls a limit of two lets pass. */
const passed = Effect.gen(function* () {
  const call = (yield* RateLimiter.RateLimiter).consume({ key: "ada", limit: 2, window: "1 hour" })
  const exits = yield* Effect.forEach([1, 2, 3, 4, 5], () => Effect.exit(call))
  return exits.filter(({ _tag }) => _tag === "Success").length
}).pipe(Effect.provide(GhostDBRateLimiter.layer()))

describe("GhostDBMemory", () => {
  it.live("caches, invalidates, counts, and expires by the real clock", () =>
    Effect.gen(function* () {
      expect([yield* text("1", "old"), yield* text("1", "new")]).toEqual(["old", "old"])
      yield* GhostDB.expireTags(["tag"])
      expect(yield* text("1", "new")).toBe("new")
      expect(yield* passed).toBe(2)
      yield* texts.put("2", "brief", "20 millis")
      yield* poll(texts.get("2"), Option.isNone)
    }).pipe(Effect.provide(GhostDBMemory()))
  )

  it.live("keeps the latest entries within maxBytes, and a value that is too large evicts none", () =>
    Effect.gen(function* () {
      const keys = Array.from({ length: 300 }, (_, at) => `${at}`)
      for (const key of keys) yield* text(key, "x".repeat(1000))
      expect((yield* text("large", "x".repeat(200_000))).length).toBe(200_000)
      const kept = yield* texts.getSomes(keys)
      expect(kept.size).toBeLessThan(100)
      expect(keys.slice(-20).every((key) => kept.has(key))).toBe(true)
    }).pipe(Effect.provide(GhostDBMemory({ maxBytes: 100_000 })), Effect.provide(recorder().layer))
  )

  it.live("refuses a size that is no number of bytes", () =>
    Effect.gen(function* () {
      const exit = yield* Effect.exit(Effect.provide(GhostDB.ping, GhostDBMemory({ maxBytes: "64MB" as never })))
      expect(defectOf(exit)).toContain("maxBytes is a whole number")
    })
  )
})

describe("GhostDBOff", () => {
  const near = NearCache.layer({ capacity: 10, ttl: 60, invalidations: Invalidations.throughNodes, consistent: false })
  const wrapper = Layer.effect(
    GhostDB,
    Effect.map(GhostDB, (db) => ofTenant(db, "a"))
  )
  const layers: Record<string, Layer.Layer<GhostDB>> = {
    alone: GhostDBOff,
    "beneath a near cache": Layer.provide(near, GhostDBOff),
    "beneath a wrapper": Layer.provide(wrapper, GhostDBOff)
  }
  for (const [how, layer] of Object.entries(layers)) {
    it.live(`${how}: every read loads, no write fails, and a rate limit holds with a warning`, () => {
      const log = recorder()
      return Effect.gen(function* () {
        const read = texts.getOrElse("1", Effect.map((yield* counter).effect, String))
        expect(yield* texts.put("1", "put", { tags: ["tag"] })).toBe("NOT_STORED")
        expect(yield* Effect.all([read, read], all)).toEqual(["1", "2"])
        expect(yield* texts.refresh("1", Effect.succeed("new"))).toBe("new")
        yield* Effect.all([texts.delete("1"), GhostDB.expireTags(["tag"]), GhostDB.put("plain", 1), GhostDB.awaitIdle])
        expect(yield* GhostDB.get("plain")).toEqual(Option.none())
        const set = Effect.flatMap(KeyValueStore.KeyValueStore, (store) => store.set("a", "b"))
        yield* Effect.provide(set, GhostDBKeyValueStore.layer({ prefix: "app" }))
        expect(yield* passed).toBe(2)
        expect(log.lines.map(({ text }) => text)).toEqual([
          expect.stringContaining("rate limits are counted in this process")
        ])
      }).pipe(Effect.provide(layer), Effect.provide(log.layer))
    })
  }
})
