/**
 * Replaced because the `KeyValueStore` of Effect 4 has other results and members. Tests what is specific to a cache;
 * effect-suites.test.ts has Effect's requirements for every store.
 */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { KeyValueStore } from "effect/persistence"
import { TestClock } from "effect/testing"
import { GhostDBTest, TestCluster } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"

const store = (options: Partial<GhostDBKeyValueStore.KeyValueStoreOptions> = {}) =>
  GhostDBKeyValueStore.layer({ prefix: "store", ...options }).pipe(Layer.provide(GhostDBTest))

describe("as a cache", () => {
  it.effect("does not list keys", () =>
    Effect.gen(function* () {
      const kv = yield* KeyValueStore.KeyValueStore
      const errors = [yield* Effect.flip(kv.size), yield* Effect.flip(kv.keys), yield* Effect.flip(kv.isEmpty)]
      errors.push(yield* Effect.flip(kv.clearPrefix("a")))
      expect(errors.map(({ _tag, method }) => [_tag, method])).toEqual(
        ["size", "keys", "isEmpty", "clearPrefix"].map((method) => ["KeyValueStoreError", method])
      )
    }).pipe(Effect.provide(store()))
  )

  it.effect("values expire after the TTL", () =>
    Effect.gen(function* () {
      const kv = yield* KeyValueStore.KeyValueStore
      yield* kv.set("a", "1")
      yield* TestClock.adjust("59 seconds")
      expect(yield* kv.get("a")).toBe("1")
      yield* TestClock.adjust("1 second")
      expect(yield* kv.get("a")).toBe(undefined)
    }).pipe(Effect.provide(store({ ttl: 60 })))
  )

  it.effect("an outage and an invalid key are errors with their cause", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const kv = yield* KeyValueStore.KeyValueStore
      expect(yield* Effect.flip(kv.set("a", "\ud800"))).toMatchObject({ method: "set", key: "a" })
      yield* Effect.forEach(cluster.nodes, (node) => cluster.stop(node))
      expect(yield* Effect.flip(kv.get("a"))).toMatchObject({
        _tag: "KeyValueStoreError",
        method: "get",
        key: "a",
        cause: { _tag: "NoMoreServers" }
      })
    }).pipe(
      Effect.provide(GhostDBKeyValueStore.layer({ prefix: "store" }).pipe(Layer.provideMerge(TestCluster.layer())))
    )
  )
})
