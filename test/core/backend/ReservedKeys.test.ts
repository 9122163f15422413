/** Keys of users never meet those that the package adds to them. */

import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Option, Schema } from "effect"
import { KeyValueStore } from "effect/persistence"
import { GhostDB, type GhostDBService, NearCache, TestCluster } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import * as TestClock from "../../support/TestClock.ts"

const rights = GhostDB.forSchema(Schema.String, {
  prefix: "rights:",
  expiry: "exact",
  tags: ["rights"],
  clearable: true,
  lock: true
})
const notes = GhostDB.forSchema(Schema.String, { prefix: "" })

/** How a user's key reaches the cluster. */
const writes: Record<string, (key: string) => Effect.Effect<unknown, unknown, GhostDB>> = {
  "a store": (key) => notes.put(key, "x"),
  "putMany of a store": (key) =>
    notes.putMany([
      ["other", "x"],
      [key, "x"]
    ]),
  put: (key) => GhostDB.put(key, "x"),
  "delete and add": (key) => Effect.andThen(GhostDB.delete(key), GhostDB.add(key, "x")),
  "deleteMany and addMany": (key) =>
    Effect.andThen(
      GhostDB.deleteMany([key]),
      GhostDB.addMany([
        [key, "x"],
        ["b", "x"]
      ])
    ),
  failOpen: (key) => GhostDB.put(key, "x").pipe(GhostDB.failOpen)
}

const plain = (db: GhostDBService): Layer.Layer<GhostDB> => Layer.succeed(GhostDB, db)

/** A further client, as of another process. */
const asProcess = <A, E>(
  use: Effect.Effect<A, E, GhostDB>,
  decorate: (db: GhostDBService) => Layer.Layer<GhostDB> = plain
) =>
  Effect.scoped(
    Effect.flatMap(TestCluster, ({ client }) =>
      Effect.flatMap(client(), (db: GhostDBService) => Effect.provide(use, decorate(db)))
    )
  )

const near = (db: GhostDBService) =>
  Layer.provide(NearCache.layer({ capacity: 100, ttl: 60, absenceTtl: 60, consistent: false }), plain(db))

describe("a key that is the package's own", () => {
  for (const [process, decorate] of [
    ["a client", plain],
    ["a near cache", near]
  ] as const) {
    for (const [how, write] of Object.entries(writes)) {
      it.effect(`written by ${how} of ${process}, is a user's key and changes nothing of the package's`, () =>
        Effect.gen(function* () {
          const keyValues = Effect.flatMap(KeyValueStore.KeyValueStore, (store) => store.get("a")).pipe(
            Effect.map((found) => found === "kept"),
            Effect.provide(GhostDBKeyValueStore.layer({ prefix: "p" }))
          )
          const read = Effect.all([rights.get("eve"), keyValues])
          yield* asProcess(
            Effect.gen(function* () {
              yield* Effect.flatMap(KeyValueStore.KeyValueStore, (store) => store.set("a", "kept")).pipe(
                Effect.provide(GhostDBKeyValueStore.layer({ prefix: "p" }))
              )
              yield* rights.getOrElse("eve", Effect.succeed("admin"))
              yield* TestClock.adjust("5 millis")
              yield* GhostDB.expireTags(["rights"])
              yield* rights.clear
            })
          )
          const expected = [Option.none(), true]
          assert.deepStrictEqual<unknown>(yield* asProcess(read), expected)
          for (const key of [
            "\u0001tag:rights",
            "\u0001prefix:rights:",
            "\u0001KeyValueStore-generation:p",
            "\u0001KeyValueStore:p:a",
            "\u0001lock:rights:eve"
          ]) {
            const found = Effect.andThen(
              Effect.all([read, write(key)]),
              Effect.all([notes.get(key), GhostDB.getMany([key]), read])
            )
            const [stored, many, own] = yield* asProcess(found, decorate)
            assert.deepStrictEqual(stored, Option.some("x"))
            assert.deepStrictEqual([...many.keys()], [key])
            assert.deepStrictEqual<unknown>(own, expected)
            assert.deepStrictEqual<unknown>(yield* asProcess(read), expected)
          }
        }).pipe(Effect.provide(TestCluster.layer({ nodes: 1 })))
      )
    }
  }

  it.effect("keys that only resemble reserved ones reach the node unchanged", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const keys = ["\u0001", "\u0001a", "\u0001tags", "\u0001key:a", "a\u0001tag:a", "tag:a", "\u0002tag:a"]
      for (const key of keys) yield* GhostDB.put(key, 1)
      const node = yield* cluster.node("node-1")
      assert.deepStrictEqual((yield* node.entries).map(({ key }) => key).sort(), [...keys].sort())
      // Not even an escaped key is another one's.
      yield* GhostDB.put("\u0001tag:a", "one")
      yield* GhostDB.put("\u0001key:\u0001tag:a", "two")
      assert.deepStrictEqual(yield* GhostDB.get("\u0001tag:a"), Option.some("one"))
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 1 })))
  )
})
