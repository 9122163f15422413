/** `addMany` with one key several times keeps the first value, as calls of `add` in turn do. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Option, Result, Schema } from "effect"
import { GhostDB, GhostDBMemory, GhostDBTest, NearCache, TestCluster } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { isInstalled } from "../../redis/programs.ts"
import * as Servers from "../../redis/servers.ts"
import { patient } from "../../support/patient.ts"

const options = { ttl: "1 hour", readTimeout: "1 minute" } as const
const owners = GhostDB.store("owner", Schema.String, options)
const seats = GhostDB.store("seat", Schema.String, { ...options, key: Schema.Struct({ row: Schema.Number }) })

const entries = [
  ["a", "first"],
  ["b", "other"],
  ["a", "second"],
  ["a", "third"]
] as const

const answersOf = (results: ReadonlyMap<unknown, Result.Result<string, unknown>>) =>
  Array.from(results.values(), Result.getOrNull)

const keepsTheFirst = Effect.gen(function* () {
  expect(answersOf(yield* GhostDB.addMany(entries))).toEqual(["STORED", "STORED"])
  expect(answersOf(yield* owners.addMany(entries.values()))).toEqual(["STORED", "STORED"])
  expect([yield* GhostDB.get("a"), yield* owners.get("a")]).toEqual(Array(2).fill(Option.some("first")))
  const ofTenant = Effect.andThen(owners.addMany(entries), owners.get("a"))
  expect(yield* GhostDB.withNamespace(ofTenant, "acme")).toEqual(Option.some("first"))
  // These are three objects for one key. A long value may take another way to its server.
  const values = ["first".repeat(20_000), "second", "third"]
  const results = yield* seats.addMany(values.map((value) => [{ row: 1 }, value] as const))
  expect(answersOf(results)).toEqual(["STORED", "NOT_STORED", "NOT_STORED"])
  expect(yield* seats.get({ row: 1 })).toEqual(Option.some(values[0]))
})

describe("addMany keeps the first value of a key", () => {
  const layers = {
    GhostDBTest,
    GhostDBMemory: GhostDBMemory(),
    "v1 nodes": TestCluster.layer({ dialect: "v1" }),
    "a near cache": Layer.provide(NearCache.layer({ capacity: 100, ttl: "1 hour" }), Layer.fresh(GhostDBTest))
  }
  for (const [name, layer] of Object.entries(layers)) it.live(`on ${name}`, () => Effect.provide(keepsTheFirst, layer))

  it.live.skipIf(!isInstalled)("on Redis", () =>
    Effect.gen(function* () {
      const url = Servers.urlOf(yield* Servers.start(yield* Servers.freePort))
      yield* Effect.provide(keepsTheFirst, Redis.layer({ url, ...patient }))
    })
  )
})
